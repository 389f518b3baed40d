#include "ragfs/backends/s3/requests/bucket.h"

#include <fmt/format.h>

#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/requests/late_requests.h"
#include "ragfs/backends/s3/requests/object_headers.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

ObjectMeta meta_from(const HttpResponse& response, uint64_t size, const S3Config& config) {
  return {.size = size,
          .mtime_ns = parse_http_time(response.header("last-modified")),
          .etag = std::string(without_quotes(response.header("etag"))),
          .write_ids = std::string(response.header(kWriteIdHeader)),
          .kept_headers = headers_to_keep(response, config),
          .has_tags = has_tags(response)};
}

}  // namespace

FileMeta ObjectMeta::file_meta() const {
  FileMeta meta{.size = size, .mtime_ns = mtime_ns, .is_exact = exact};
  // The ETag is required: size and a time in seconds do not identify the content. The time is included so that a
  // rewrite with the same content gets a new version. It is truncated to seconds, the resolution of Last-Modified, so
  // that every kind of response gives the same version.
  if (exact && !etag.empty()) meta.version = fmt::format("{}-{}-{}", etag, size, mtime_ns / 1'000'000'000);
  return meta;
}

std::string_view ObjectMeta::etag_in(std::string_view version) {
  const size_t before_time = version.rfind('-');
  if (before_time == std::string_view::npos) return "";
  const size_t before_size = version.substr(0, before_time).rfind('-');
  return before_size == std::string_view::npos ? "" : version.substr(0, before_size);
}

S3Request Bucket::head_request(std::string key) { return {.method = "HEAD", .key = std::move(key)}; }

S3Request Bucket::lookup_request(std::string key) {
  S3Request request = get_request(std::move(key), /*offset=*/0, /*size=*/1);
  request.is_lookup = true;
  return request;
}

S3Request Bucket::get_request(std::string key, uint64_t offset, uint64_t size) {
  S3Request request{.method = "GET", .key = std::move(key)};
  if (offset == 0 && size == 0) return request;
  const std::string last = size == 0 || offset + size - 1 < offset ? "" : fmt::format("{}", offset + size - 1);
  request.headers.emplace_back("range", fmt::format("bytes={}-{}", offset, last));
  return request;
}

Result<std::optional<ObjectMeta>> Bucket::parse_head(Result<S3Response> response) const {
  RAGFS_RETURN_IF_ERROR(response);
  if (response->status == 404) return std::nullopt;
  if (!response->ok()) return std::unexpected(error_of(*response, "HEAD", config()));
  // The HEAD was denied, and RequestGroup found the object with a listing instead. There are no headers to parse.
  if (const std::optional<ListedObject>& listed = response->listed) {
    return ObjectMeta{.size = listed->size, .mtime_ns = listed->mtime_ns, .etag = listed->etag, .is_readable = false};
  }
  const std::optional<uint64_t> size = response->object_bytes();
  if (!size) return fail(ErrorCode::invalid_data, "s3 HEAD: the response has no valid Content-Length");
  return meta_from(response->http, *size, config());
}

Result<std::optional<Bucket::Content>> Bucket::parse_body(Result<S3Response> response) const {
  RAGFS_RETURN_IF_ERROR(response);
  // A hierarchical store answers the GET of a directory's name with status 200, although no object has that key.
  if (response->status == 404 || response->is_stored_directory()) return std::nullopt;
  if (!response->ok()) return std::unexpected(error_of(*response, "GET", config()));
  const ObjectMeta meta = meta_from(response->http, response->http.body.size(), config());
  return Content{Bytes::from_string(std::move(response->http.body)), meta};
}

Result<std::optional<Bucket::Content>> Bucket::parse_get(Result<S3Response> response) const {
  if (response && response->ok()) {
    const std::string_view range = response->http.header("content-range");
    const size_t size = response->http.body.size();
    const bool is_whole =
        range.empty() ? response->status != 206 : range == fmt::format("bytes 0-{}/{}", size - 1, size);
    const bool is_empty_object = size == 0 && range.ends_with("/0");
    if (!is_whole && !is_empty_object) {
      return fail(ErrorCode::io, "s3 GET: the response holds only a part of the object; check the store's proxies");
    }
  }
  return parse_body(std::move(response));
}

Result<S3Response> Bucket::send(const Context& ctx, S3Request request) const {
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(*endpoint_, ctx));
  return group.run(std::move(request));
}

void Bucket::send_all(const Context& ctx, size_t count, const std::function<S3Request(size_t)>& make_request,
                      const std::function<void(size_t, Result<S3Response>)>& on_response) const {
  if (count == 0) return;
  size_t answered = 0;
  const auto answer = [&](size_t i, Result<S3Response> response) -> Result<void> {
    // A timeout ends the batch. Otherwise a silent server would cost one timeout per request.
    Result<void> status;
    if (!response && response.error().code == ErrorCode::timeout) status = std::unexpected(response.error());
    on_response(i, std::move(response));
    ++answered;
    return status;
  };
  Result<RequestGroup> group = RequestGroup::begin(*endpoint_, ctx);
  const Result<void> sent = group ? run_requests(*group, count, make_request, answer) : std::unexpected(group.error());
  for (size_t i = answered; i < count; ++i) on_response(i, std::unexpected(sent.error()));
}

std::vector<Result<void>> Bucket::prepare_copies(TrackedCall& call, std::vector<Copy>& copies) const {
  std::vector<std::string> targets;
  std::vector<size_t> unknown;
  for (size_t i = 0; i < copies.size(); ++i) {
    targets.push_back(copies[i].to);
    if (!copies[i].kept_headers) unknown.push_back(i);
  }
  std::vector<Result<void>> results = prepare_keys(*this, call, targets);
  for (size_t i = 0; i < copies.size(); ++i) {
    if (results[i]) results[i] = wait_for_late_replacement(call.ctx, targets[i], /*content=*/std::nullopt);
  }
  const auto on_head = [&](size_t n, Result<S3Response> response) {
    Copy& item = copies[unknown[n]];
    const Result<std::optional<ObjectMeta>> source = parse_head(std::move(response));
    if (source && *source) {
      item.kept_headers = (*source)->kept_headers.value_or(Pairs());
    } else {
      results[unknown[n]] = source ? fail(ErrorCode::not_found, item.from) : std::unexpected(source.error());
    }
  };
  send_all(call.ctx, unknown.size(), [&](size_t n) { return head_request(copies[unknown[n]].from); }, on_head);
  return results;
}

Result<std::optional<ObjectMeta>> Bucket::head(const Context& ctx, std::string key) const {
  return parse_head(send(ctx, head_request(std::move(key))));
}

Result<std::optional<ObjectMeta>> Bucket::look_up(const Context& ctx, std::string key) const {
  return parse_head(send(ctx, lookup_request(std::move(key))));
}

Result<void> Bucket::keep_metadata(const Context& ctx, const std::string& key, const ObjectMeta& object,
                                   PutOptions& options) const {
  options.kept_headers = object.kept_headers.value_or(Pairs());
  if (!object.has_tags) return {};
  RAGFS_ASSIGN_OR_RETURN(const S3Response response, send(ctx, {.key = key, .query = {{"tagging", ""}}}));
  if (!response.ok()) return std::unexpected(error_of(response, "GetObjectTagging " + key, config()));
  RAGFS_ASSIGN_OR_RETURN(const Pairs tags, parse_tags(response.http.body));
  options.kept_headers.emplace_back("x-amz-tagging", canonical_query(tags));
  return {};
}

}  // namespace ragfs::s3
