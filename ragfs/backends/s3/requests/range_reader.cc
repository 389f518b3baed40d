#include "ragfs/backends/s3/requests/range_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "ragfs/backends/s3/requests/s3_xml.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

using RangeResult = Result<std::optional<Bucket::Content>>;

constexpr int kRangeAttempts = 4;

// The inverse of ObjectMeta::file_meta(), whose versions are "ETAG-SIZE-TIME". Empty if there is no strong ETag.
std::string_view etag_of_version(std::string_view version) {
  for (int field = 0; field < 2; ++field) version = version.substr(0, version.contains('-') ? version.rfind('-') : 0);
  return version.find_first_of("\"\r\n") == std::string_view::npos ? version : std::string_view();
}

// If-Match only saves the transfer of another version; the caller compares the reply's ETag anyway. Some stores reject
// the header although it matches, so a HEAD confirms a rejection.
Result<S3Response> send_get(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range) {
  if (const std::string_view etag = etag_of_version(range.expected_version); !etag.empty()) {
    S3Request request = Bucket::get_request(key, range.offset, range.size);
    request.headers.emplace_back("if-match", fmt::format("\"{}\"", etag));
    Result<S3Response> response = bucket.send(ctx, std::move(request));
    if (!response || (response->status != 412 && response->status != 400 && response->status != 501)) return response;
    const Result<std::optional<ObjectMeta>> meta = bucket.head(ctx, key);
    if (meta && *meta && (*meta)->etag != etag) {
      return fail(ErrorCode::stale_handle,
                  fmt::format("s3 GET {}: changed while it was being read; read it again", key));
    }
  }
  return bucket.send(ctx, Bucket::get_request(key, range.offset, range.size));
}

// What a response says about the place of its body in the object.
struct BodyPlace {
  std::optional<uint64_t> first;
  std::optional<uint64_t> last;
  std::optional<uint64_t> object_bytes;
};

std::optional<uint64_t> number_after(std::string_view text, char separator) {
  if (!text.contains(separator)) return std::nullopt;
  text.remove_prefix(text.find(separator) + 1);
  uint64_t number = 0;
  if (std::from_chars(text.data(), text.data() + text.size(), number).ec != std::errc()) return std::nullopt;
  return number;
}

BodyPlace place_of_body(const S3Response& response, const ReadRange& range) {
  // "bytes FIRST-LAST/SIZE", where SIZE may be "*". Some stores send it with the status 200.
  if (const std::string_view header = response.http.header("content-range"); !header.empty()) {
    return {number_after(header, ' '), number_after(header, '-'), number_after(header, '/')};
  }
  if (response.status != 200) return {};
  // Others apply the range without saying so. The body is certainly the whole object only in these two cases.
  const uint64_t bytes = response.http.body.size();
  const bool exceeds_range = range.size != 0 && bytes > range.size;
  const bool ends_within_range = range.offset == 0 && bytes < range.size;
  if (exceeds_range || ends_within_range) return {.first = 0, .object_bytes = bytes};
  return {};
}

uint64_t bytes_in_range(const ReadRange& range, uint64_t object_bytes) {
  const uint64_t rest = object_bytes - std::min(range.offset, object_bytes);
  return range.size == 0 ? rest : std::min(range.size, rest);
}

// Reduces a body to `range`. Returns nullopt if it does not hold all of it. `body.meta` describes the whole object.
std::optional<Bucket::Content> cut_range(Bucket::Content body, const BodyPlace& place, const ReadRange& range) {
  const uint64_t received = body.data.size();
  const uint64_t wanted = bytes_in_range(range, body.meta.size);
  const bool is_whole = received == body.meta.size;
  if (!place.first && !is_whole && received != wanted) return std::nullopt;
  const uint64_t first = place.first.value_or(is_whole ? 0 : range.offset);
  if (received != 0 && place.last && *place.last - first + 1 != received) return std::nullopt;
  if (received != 0 && first + received > body.meta.size) return std::nullopt;
  if (wanted != 0 && (first > range.offset || first + received < range.offset + wanted)) return std::nullopt;
  if (received == wanted) return body;
  // A copy, so that a few bytes do not keep the whole body alive.
  body.data = wanted == 0 ? Bytes() : Bytes::copy(body.data.view().substr(range.offset - first, wanted));
  body.range_ignored = is_whole;
  return body;
}

// Returns the range from an earlier download of the whole object, if a HEAD shows that it is still current.
RangeResult reuse_whole_object(const Bucket& bucket, const Context& ctx, const std::string& key,
                               const ReadRange& range) {
  const std::optional<WholeObjects::Object> kept = bucket.whole_objects().find(key);
  if (!kept) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> meta, bucket.head(ctx, key));
  if (meta && meta->is_readable && meta->file_meta().version == kept->version) {
    return cut_range({kept->data, *meta}, {.first = 0}, range);
  }
  bucket.whole_objects().remove(key);
  return std::nullopt;
}

// The result of one GET of a range.
struct RangeAttempt {
  enum class State : uint8_t {
    found,
    missing,   // the object does not exist
    unusable,  // the response lacks a part of the range, or the object has changed meanwhile
  };
  State state;
  Bucket::Content content = {};  // if found
};

// Takes the range from a body. A body that is the whole object is kept, so that the next range needs no download.
RangeAttempt take_range(const Bucket& bucket, const std::string& key, const Bucket::Content& body,
                        const BodyPlace& place, const ReadRange& range) {
  std::optional<Bucket::Content> content = cut_range(body, place, range);
  if (!content) return {RangeAttempt::State::unusable};
  if (content->range_ignored) bucket.whole_objects().add({key, body.meta.file_meta().version, body.data});
  return {RangeAttempt::State::found, *std::move(content)};
}

// After the status 416: the range starts at or after the end of the object. Only a HEAD can supply the metadata.
Result<RangeAttempt> read_past_end(const Bucket& bucket, const Context& ctx, const std::string& key,
                                   const ReadRange& range) {
  const bool needs_meta = !range.data_only || !range.expected_version.empty();
  if (!needs_meta) return RangeAttempt{RangeAttempt::State::found, {.meta = {.exact = false}}};
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> meta, bucket.head(ctx, key));
  if (!meta) return RangeAttempt{RangeAttempt::State::missing};
  return take_range(bucket, key, {.meta = *meta}, BodyPlace(), range);  // unusable if the object has grown since
}

// Interprets the `response` to a GET of `range`.
Result<RangeAttempt> parse_range(const Bucket& bucket, const Context& ctx, const std::string& key,
                                 const ReadRange& range, S3Response response) {
  if (response.status == 416) return read_past_end(bucket, ctx, key, range);
  const BodyPlace place = place_of_body(response, range);
  RAGFS_ASSIGN_OR_RETURN(std::optional<Bucket::Content> body, bucket.parse_body(std::move(response)));
  if (!body) return RangeAttempt{RangeAttempt::State::missing};

  if (place.object_bytes) {
    body->meta.size = *place.object_bytes;
  } else {
    // The response does not describe the object. A HEAD does, if it finds the same version.
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> meta, bucket.head(ctx, key));
    if (!meta) return RangeAttempt{RangeAttempt::State::missing};
    if (meta->etag != body->meta.etag) return RangeAttempt{RangeAttempt::State::unusable};
    body->meta = *meta;
  }
  return take_range(bucket, key, *body, place, range);
}

RangeResult download_range(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range) {
  if (range.is_whole()) return bucket.parse_get(send_get(bucket, ctx, key, range));
  RAGFS_ASSIGN_OR_RETURN(std::optional<Bucket::Content> reused, reuse_whole_object(bucket, ctx, key, range));
  if (reused) return reused;

  for (int i = 0; i < kRangeAttempts; ++i) {
    RAGFS_ASSIGN_OR_RETURN(S3Response response, send_get(bucket, ctx, key, range));
    RAGFS_ASSIGN_OR_RETURN(RangeAttempt attempt, parse_range(bucket, ctx, key, range, std::move(response)));
    if (attempt.state == RangeAttempt::State::found) return std::move(attempt.content);
    if (attempt.state == RangeAttempt::State::missing) return std::nullopt;
  }
  return fail(ErrorCode::io, fmt::format("s3 GET {}: no response held the requested range of one version; retry later, "
                                         "and check that no proxy changes ranges",
                                         key));
}

// For a store without a usable conditional GET. A changed object then costs a second request.
RangeResult compare_by_head(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range) {
  const S3Request head{.method = "HEAD", .key = key, .caller_proves_absence = true};
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> meta, bucket.parse_head(bucket.send(ctx, head)));
  // Only the reply to a GET tells a missing object from a missing bucket, or names the reason for a denial.
  if (!meta || !meta->is_readable || meta->file_meta().version != range.cached_version) {
    return download_range(bucket, ctx, key, range);
  }
  return Bucket::Content{.meta = *meta, .is_unchanged = true};
}

// Interprets the `response` to a conditional GET that has any other status than 304.
RangeResult parse_changed(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range,
                          S3Response response) {
  if (range.is_whole()) return bucket.parse_get(std::move(response));
  RAGFS_ASSIGN_OR_RETURN(RangeAttempt attempt, parse_range(bucket, ctx, key, range, std::move(response)));
  if (attempt.state == RangeAttempt::State::missing) return std::nullopt;
  if (attempt.state == RangeAttempt::State::unusable) return download_range(bucket, ctx, key, range);
  return std::move(attempt.content);
}

RangeResult get_if_changed(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range) {
  std::atomic<bool>& lacks_condition = bucket.endpoint().features.lacks_conditional_get;
  const std::string_view etag = etag_of_version(range.cached_version);
  if (etag.empty() || lacks_condition) return compare_by_head(bucket, ctx, key, range);
  S3Request request = Bucket::get_request(key, range.offset, range.size);
  request.headers.emplace_back("if-none-match", fmt::format("\"{}\"", etag));
  RAGFS_ASSIGN_OR_RETURN(S3Response response, bucket.send(ctx, std::move(request)));
  const int status = response.status;

  // A version also has the modification time, which HTTP allows a reply with the status 304 to omit.
  if (const int64_t mtime_ns = parse_http_time(response.http.header("last-modified")); status == 304 && mtime_ns != 0) {
    const uint64_t size = number_after(range.cached_version.substr(etag.size()), '-').value_or(0);
    return Bucket::Content{.meta = {.size = size, .mtime_ns = mtime_ns, .etag = std::string(etag)},
                           .is_unchanged = true};
  }
  if (status == 304 || status == 400 || status == 412 || status == 501) {
    // Blame the condition only if the store answers without it, because an expired token also causes the status 400.
    RangeResult compared = compare_by_head(bucket, ctx, key, range);
    if (compared) lacks_condition = true;
    return compared;
  }
  RangeResult content = parse_changed(bucket, ctx, key, range, std::move(response));
  if (status != 416 && content && *content && (*content)->meta.etag == etag) lacks_condition = true;
  return content;
}

}  // namespace

RangeResult get_range(const Bucket& bucket, const Context& ctx, const std::string& key, const ReadRange& range) {
  if (range.cached_version.empty()) return download_range(bucket, ctx, key, range);
  return get_if_changed(bucket, ctx, key, range);
}

}  // namespace ragfs::s3
