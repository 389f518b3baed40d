#include "ragfs/backends/s3/bucket.h"

#include <fmt/format.h>

#include <charconv>

namespace ragfs::s3 {
namespace {

ObjectMeta meta_from(const HttpResponse& response, uint64_t size) {
  return {.size = size,
          .mtime_ns = parse_http_time(response.header("last-modified")),
          .etag = std::string(without_quotes(response.header("etag"))),
          .write_ids = std::string(response.header(kWriteIdHeader))};
}

}  // namespace

FileMeta ObjectMeta::file_meta() const {
  FileMeta meta{.size = size, .mtime_ns = mtime_ns, .cacheable = exact};
  // The ETag is required: size and a time in seconds do not identify the content.
  if (exact && !etag.empty()) meta.version = fmt::format("{}-{}-{}", etag, size, mtime_ns / 1'000'000'000);
  return meta;
}

S3Request Bucket::head_request(std::string key) { return {.method = "HEAD", .key = std::move(key)}; }

S3Request Bucket::get_request(std::string key, uint64_t offset, uint64_t size) {
  S3Request request{.method = "GET", .key = std::move(key)};
  if (offset == 0 && size == 0) return request;
  const std::string last = size == 0 || offset + size - 1 < offset ? "" : fmt::format("{}", offset + size - 1);
  request.headers.emplace_back("range", fmt::format("bytes={}-{}", offset, last));
  return request;
}

S3Request Bucket::list_request(std::string prefix, bool by_directory, std::string token, int max_keys) {
  S3Request request{.method = "GET"};
  request.query = {{"list-type", "2"}, {"encoding-type", "url"}, {"prefix", std::move(prefix)}};
  if (by_directory) request.query.emplace_back("delimiter", "/");
  if (!token.empty()) request.query.emplace_back("continuation-token", std::move(token));
  if (max_keys < 1000) request.query.emplace_back("max-keys", std::to_string(max_keys));
  return request;
}

Result<std::optional<ObjectMeta>> Bucket::parse_head(Result<S3Response> response) const {
  if (!response) return std::unexpected(std::move(response.error()));
  if (response->status == 404) return std::nullopt;
  if (!response->ok()) return std::unexpected(error_of(*response, "HEAD", config()));
  const std::string_view length = response->http.header("content-length");
  uint64_t size = 0;
  const auto [end, error] = std::from_chars(length.data(), length.data() + length.size(), size);
  if (error != std::errc()) return fail(ErrorCode::invalid_data, "s3 HEAD: the response has no valid Content-Length");
  return meta_from(response->http, size);
}

Result<std::optional<Bucket::Content>> Bucket::parse_get(Result<S3Response> response) const {
  if (!response) return std::unexpected(std::move(response.error()));
  // Unlike HEAD, GET distinguishes a missing bucket from a missing object.
  const bool absent = response->status == 404 && !(response->error && response->error->code == "NoSuchBucket");
  if (absent) return std::nullopt;
  if (response->status == 416) return Content{.meta = meta_from(response->http, 0)};  // the range is past the end
  if (!response->ok()) return std::unexpected(error_of(*response, "GET", config()));
  Content content;
  content.meta = meta_from(response->http, response->http.body.size());
  content.data = Bytes::from_string(std::move(response->http.body));
  return content;
}

Result<ListingPage> Bucket::parse_list(Result<S3Response> response) const {
  if (!response) return std::unexpected(std::move(response.error()));
  // An empty listing has status 200, so 404 means that the bucket does not exist.
  if (!response->ok()) {
    Error error = error_of(*response, "listing", config());
    if (error.code == ErrorCode::not_found) error.code = ErrorCode::config;
    return std::unexpected(std::move(error));
  }
  return parse_listing(response->http.body);
}

Result<S3Response> Bucket::send(const Context& ctx, S3Request request) const {
  Result<RequestGroup> group = RequestGroup::begin(*endpoint_, ctx);
  if (!group) return std::unexpected(std::move(group.error()));
  return group->run(std::move(request));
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

Result<std::optional<ObjectMeta>> Bucket::head(const Context& ctx, std::string key) const {
  return parse_head(send(ctx, head_request(std::move(key))));
}

Result<void> Bucket::list(const Context& ctx, const std::string& prefix, bool by_directory,
                          const std::function<bool(ListingPage&&)>& on_page, const std::string& after) const {
  Result<RequestGroup> group = RequestGroup::begin(*endpoint_, ctx);
  if (!group) return std::unexpected(std::move(group.error()));
  std::string token;
  do {
    S3Request request = list_request(prefix, by_directory, token);
    if (token.empty() && !after.empty()) request.query.emplace_back("start-after", after);
    Result<ListingPage> page = parse_list(group->run(std::move(request)));
    if (!page) return std::unexpected(std::move(page.error()));
    if (!page->next.empty() && page->next == token) {
      return fail(ErrorCode::invalid_data, "s3 listing: the store repeated a continuation token");
    }
    token = page->next;
    if (!on_page(*std::move(page))) return {};
    // Other callers may be waiting for a single-directory listing, so it ignores this caller's cancellation.
    const bool must_stop = by_directory ? ctx.deadline.expired() : ctx.should_stop();
    if (!token.empty() && must_stop) return fail(ErrorCode::timeout, "s3 listing: " + prefix);
  } while (!token.empty());
  return {};
}

}  // namespace ragfs::s3
