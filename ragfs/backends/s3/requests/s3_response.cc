// The meaning of a single response: whether it proves success, whether a retry can help, and its error.
#include <fmt/format.h>

#include <cerrno>

#include "ragfs/backends/s3/requests/request_group.h"

namespace ragfs::s3 {

bool S3Response::is_not_implemented() const {
  const std::string_view code = error ? std::string_view(error->code) : "";
  return status == 501 || status == 405 || code == "NotImplemented" || code == "NotSupported";
}

bool is_transient(int status, const std::optional<S3Error>& error) {
  if (status == 408 || status == 429 || status >= 500) return status != 501 && status != 507;
  if (!error) return false;
  // Concurrent conditional writes (409), or a request body that was sent too slowly (400).
  return error->code == "ConditionalRequestConflict" || error->code == "OperationAborted" ||
         error->code == "RequestTimeout";
}

// InvalidTokenId is MinIO's code.
bool is_token_error(std::string_view code) {
  return code == "ExpiredToken" || code == "InvalidToken" || code == "InvalidTokenId" || code == "TokenRefreshRequired";
}

bool proves_success(const S3Request& request, const S3Response& response) {
  // The page of a proxy must not be taken for the content, which an append would then store.
  if (request.method == "GET")
    return !response.http.header("etag").empty() || !response.http.header("last-modified").empty();
  if (request.method == "DELETE") return response.status == 204;
  if (request.key.empty()) return parse_deleted(response.http.body).has_value();
  const std::string_view etag = without_quotes(response.http.header("etag"));
  if (!request.is_slow) return !etag.empty();
  // A store that cannot copy stores the empty body of the request instead; see Bucket::parse_copy().
  if (request.method == "PUT" && response.http.body.empty()) return etag == md5_hex("");
  return parse_stored(response.http.body).has_value();
}

Error error_of(const S3Response& response, std::string_view operation, const S3Config& config) {
  const std::string code = response.error ? response.error->code : fmt::format("status {}", response.status);
  std::string detail = response.error ? response.error->message : std::string();
  while (detail.ends_with('.')) detail.pop_back();
  const auto make_error = [&](ErrorCode kind, std::string_view advice) {
    std::string text = fmt::format("s3 {}: {}{}{}", operation, code, detail.empty() ? "" : ": ", detail);
    if (!advice.empty()) text += fmt::format("; {}", advice);
    return Error{kind, std::move(text)};
  };
  if (code == "NoSuchBucket") {
    return make_error(ErrorCode::config, fmt::format("bucket {} does not exist at this endpoint", config.bucket));
  }
  if (code == "SignatureDoesNotMatch") {
    return make_error(ErrorCode::permission_denied,
                      "check the secret access key, and that no proxy changes the path or a header such as Host");
  }
  if (code == "InvalidAccessKeyId" || code == "XAdminUserNotFound")
    return make_error(ErrorCode::permission_denied, "check the access key ID");
  if (is_token_error(code)) return make_error(ErrorCode::permission_denied, "renew the session token");
  if (code == "RequestTimeTooSkewed")
    return make_error(ErrorCode::permission_denied, "synchronize this machine's clock");
  std::string region(response.http.header("x-amz-bucket-region"));
  if (region.empty() && response.error) region = response.error->region;
  const bool misdirected = response.status == 301 || code == "AuthorizationHeaderMalformed" || response.status == 307;
  if (misdirected) {
    return make_error(ErrorCode::config, region.empty()
                                             ? "check region and endpoint"
                                             : fmt::format("the bucket is in region {}; set region to it", region));
  }
  if (response.status == 401 || response.status == 403) {
    Error error = make_error(ErrorCode::permission_denied,
                             fmt::format("check the credentials and their permissions on bucket {}", config.bucket));
    if (code == "AccessDenied") error.sys_errno = EACCES;
    return error;
  }
  if (response.status == 407) return make_error(ErrorCode::config, "add the proxy's credentials to http_proxy");
  if (response.status == 413) {
    return make_error(
        ErrorCode::full,
        fmt::format("raise the request size limit of the proxy or store to part_bytes ({})", config.part_bytes));
  }
  if (response.status == 404) return make_error(ErrorCode::not_found, "");
  if (code == "KeyTooLongError" || code == "XMinioInvalidObjectName" || code == "XMinioInvalidResourceName")
    return make_error(ErrorCode::invalid_path, "");
  if (code == "EntityTooLarge" || code.ends_with("QuotaExceeded") || response.status == 507) {
    return make_error(ErrorCode::full, "");
  }
  if (response.is_not_implemented()) return make_error(ErrorCode::not_supported, "");
  Error error = make_error(ErrorCode::io, "");
  // A HEAD of an invalid name gives no reason. Any client can cause this, so it must not count as a failing store.
  if (response.status == 400 && operation == "HEAD") error.sys_errno = EINVAL;
  return error;
}

}  // namespace ragfs::s3
