// The XML that S3 answers with and is sent: listings, errors, batch deletions, multipart uploads.
//
// Not for: names as paths (key_codec.h). Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::s3 {

struct S3Error {
  std::string code;  // "NoSuchKey"
  std::string message;
  std::string request_id;
  std::string region;  // where the bucket is, when that was the error
};
// Nothing where `body` is no error document.
std::optional<S3Error> parse_error(std::string_view body);

struct ListedObject {
  std::string key;
  uint64_t size = 0;
  int64_t mtime_ns = 0;  // in whole seconds: what HEAD and GET tell is no finer
  std::string etag;      // without quotes
};

// One page of ListObjectsV2.
struct ListingPage {
  std::vector<ListedObject> objects;
  std::vector<std::string> prefixes;  // of a listing with a delimiter; each ends with it
  std::string next;                   // "" on the last page
};
// Errors: invalid_data.
Result<ListingPage> parse_listing(std::string_view body);

// `only_unchanged`: objects that have another ETag by then stay.
std::string make_delete_body(std::span<const ListedObject> objects, bool only_unchanged);
struct FailedKey {
  std::string key;
  std::string code;
  std::string message;
};
// The keys that a batch deletion left. Errors: invalid_data.
Result<std::vector<FailedKey>> parse_deleted(std::string_view body);

// UploadId. Errors: invalid_data.
Result<std::string> parse_upload_id(std::string_view body);
std::string make_complete_body(const std::vector<std::string>& etags);
// ETag and time that a copy or a completed upload answers with; mtime_ns 0 where it tells none. Errors: invalid_data.
struct Stored {
  std::string etag;
  int64_t mtime_ns = 0;
};
Result<Stored> parse_stored(std::string_view body);

// "2013-05-24T00:00:00.000Z" and "Fri, 24 May 2013 00:00:00 GMT", as nanoseconds of whole seconds; 0 for another text.
int64_t parse_iso_time(std::string_view text);
int64_t parse_http_time(std::string_view text);
std::string_view without_quotes(std::string_view etag);

}  // namespace ragfs::s3
