#include "ragfs/backends/s3/bucket.h"

#include <fmt/format.h>

#include <charconv>

namespace ragfs::s3 {
namespace {

ObjectMeta meta_from(const HttpResponse& answer, uint64_t size) {
  ObjectMeta meta;
  meta.size = size;
  meta.mtime_ns = parse_http_time(answer.header("last-modified"));
  meta.etag = without_quotes(answer.header("etag"));
  meta.write_ids = answer.header(kWriteIdHeader);
  return meta;
}

}  // namespace

FileMeta ObjectMeta::file_meta() const {
  FileMeta meta;
  meta.size = size;
  meta.mtime_ns = mtime_ns;
  // Size and whole seconds alone would not tell two contents apart.
  if (exact && !etag.empty()) meta.version = fmt::format("{}-{}-{}", etag, size, mtime_ns / 1'000'000'000);
  meta.cacheable = exact;
  return meta;
}

S3Request Bucket::request_head(std::string key) { return {.method = "HEAD", .key = std::move(key)}; }

S3Request Bucket::request_get(std::string key, uint64_t offset, uint64_t size) {
  S3Request request{.method = "GET", .key = std::move(key)};
  if (offset == 0 && size == 0) return request;
  const std::string last = size == 0 || offset + size - 1 < offset ? "" : fmt::format("{}", offset + size - 1);
  request.headers.emplace_back("range", fmt::format("bytes={}-{}", offset, last));
  return request;
}

S3Request Bucket::request_list(std::string prefix, bool by_directory, std::string token, int most) {
  S3Request request{.method = "GET"};
  request.query = {{"list-type", "2"}, {"encoding-type", "url"}, {"prefix", std::move(prefix)}};
  if (by_directory) request.query.emplace_back("delimiter", "/");
  if (!token.empty()) request.query.emplace_back("continuation-token", std::move(token));
  if (most < 1000) request.query.emplace_back("max-keys", std::to_string(most));
  return request;
}

Result<std::optional<ObjectMeta>> Bucket::meta_of(Result<S3Answer> answer) const {
  if (!answer) return std::unexpected(std::move(answer.error()));
  if (answer->status == 404) return std::nullopt;
  if (!answer->ok()) return std::unexpected(error_of(*answer, "HEAD", config()));
  const std::string_view length = answer->http.header("content-length");
  uint64_t size = 0;
  const auto [end, error] = std::from_chars(length.data(), length.data() + length.size(), size);
  if (error != std::errc()) return fail(ErrorCode::invalid_data, "s3 HEAD: an answer without the object's size");
  return meta_from(answer->http, size);
}

Result<std::optional<Bucket::Content>> Bucket::content_of(Result<S3Answer> answer) const {
  if (!answer) return std::unexpected(std::move(answer.error()));
  // A HEAD cannot say so, a GET can: there is no such bucket, which is not "no such object".
  const bool absent = answer->status == 404 && !(answer->error && answer->error->code == "NoSuchBucket");
  if (absent) return std::nullopt;
  Content content;
  if (answer->status == 416) {
    content.meta = meta_from(answer->http, 0);
    return content;
  }
  if (!answer->ok()) return std::unexpected(error_of(*answer, "GET", config()));
  content.meta = meta_from(answer->http, answer->http.body.size());
  content.data = Bytes::from_string(std::move(answer->http.body));
  return content;
}

Result<ListingPage> Bucket::page_of(Result<S3Answer> answer) const {
  if (!answer) return std::unexpected(std::move(answer.error()));
  // Whatever a listing answers with 404, it is no "there is nothing": the bucket itself is not found.
  if (!answer->ok()) {
    Error error = error_of(*answer, "listing", config());
    if (error.code == ErrorCode::not_found) error.code = ErrorCode::config;
    return std::unexpected(std::move(error));
  }
  return parse_listing(answer->http.body);
}

Result<std::optional<ObjectMeta>> Bucket::head(const Context& ctx, std::string key) const {
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, ctx);
  if (!calls) return std::unexpected(std::move(calls.error()));
  return meta_of(calls->wait(calls->start(request_head(std::move(key)))));
}

Result<void> Bucket::list(const Context& ctx, const std::string& prefix, bool by_directory,
                          const std::function<bool(ListingPage&&)>& take, const std::string& after) const {
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, ctx);
  if (!calls) return std::unexpected(std::move(calls.error()));
  std::string token;
  do {
    S3Request request = request_list(prefix, by_directory, token);
    if (token.empty() && !after.empty()) request.query.emplace_back("start-after", after);
    Result<ListingPage> page = page_of(calls->wait(calls->start(std::move(request))));
    if (!page) return std::unexpected(std::move(page.error()));
    if (!page->next.empty() && page->next == token) {
      return fail(ErrorCode::invalid_data, "s3 listing: the same page is given again and again");
    }
    token = page->next;
    if (!take(*std::move(page))) return {};
    // A listing of one directory may be waited for by others, too.
    const bool must_stop = by_directory ? ctx.deadline.expired() : ctx.should_stop();
    if (!token.empty() && must_stop) return fail(ErrorCode::timeout, "s3 listing: " + prefix);
  } while (!token.empty());
  return {};
}

}  // namespace ragfs::s3
