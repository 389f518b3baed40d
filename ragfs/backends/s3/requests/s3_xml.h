// Parses and builds the XML bodies of the S3 API: listings, errors, batch deletes and multipart uploads.
//
// Thread-safety: pure functions.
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
  std::string region;  // the bucket's region, if the request went to the wrong one
};
// Returns nullopt if `body` is not an error document.
std::optional<S3Error> parse_error(std::string_view body);

struct ListedObject {
  std::string key;
  uint64_t size = 0;
  int64_t mtime_ns = 0;           // truncated to seconds, the precision of HEAD and GET
  std::string etag;               // without quotes
  int64_t mtime_fraction_ns = 0;  // the rest of the time, if the store lists it
};

// One page of ListObjectsV2 or ListObjects.
struct ListingPage {
  std::vector<ListedObject> objects;
  std::vector<std::string> prefixes;  // CommonPrefixes; each ends with the delimiter
  std::string next;                   // continuation token; empty on the last page
  bool next_is_marker = false;        // the response is of ListObjects (version 1), so `next` is a key
  bool by_directory = false;          // the response has a delimiter, so subdirectories are in `prefixes`
};
// Errors: invalid_data.
Result<ListingPage> parse_listing(std::string_view body);
// Returns the key after which a page of ListObjectVersions continues, or "" for the last page. Errors: invalid_data.
Result<std::string> parse_next_key_marker(std::string_view body);

// Builds a DeleteObjects body. With `only_unchanged`, each delete is conditional on the object's ETag.
std::string make_delete_body(std::span<const ListedObject> objects, bool only_unchanged);
struct FailedKey {
  std::string key;
  std::string code;
  std::string message;
};
// Returns the keys that DeleteObjects failed to delete. Errors: invalid_data.
Result<std::vector<FailedKey>> parse_deleted(std::string_view body);

// Parses the response to CreateMultipartUpload. Errors: invalid_data.
Result<std::string> parse_upload_id(std::string_view body);

// Returns the keys and values in the response to GetObjectTagging. Errors: invalid_data.
Result<std::vector<std::pair<std::string, std::string>>> parse_tags(std::string_view body);
std::string make_complete_body(const std::vector<std::string>& etags);
// The result of a copy or a completed upload. mtime_ns is 0 if the response has no time.
struct StoredObject {
  std::string etag;  // Ceph 16 leaves it empty for an upload
  int64_t mtime_ns = 0;
};
// Errors: invalid_data.
Result<StoredObject> parse_stored(std::string_view body);

// Parses "Fri, 24 May 2013 00:00:00 GMT". Returns nanoseconds since the epoch, or 0 for invalid input.
int64_t parse_http_time(std::string_view text);
// Removes the quotes of an ETag, and the prefix "W/" that marks a weak ETag in HTTP.
std::string_view without_quotes(std::string_view etag);
// Returns the form in which an ETag is compared with an MD5 that was computed here. Alibaba OSS writes its digits in
// upper case. An ETag that is sent back to the store must keep its case.
std::string lower_case_etag(std::string_view etag);

}  // namespace ragfs::s3
