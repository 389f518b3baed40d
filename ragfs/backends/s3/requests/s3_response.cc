// The meaning of a single response: whether it proves success, whether a retry can help, and its error.
#include <fmt/format.h>

#include <cerrno>
#include <charconv>

#include "ragfs/backends/s3/requests/endpoint_advice.h"
#include "ragfs/backends/s3/requests/request_group.h"
#include "ragfs/base/secret_text.h"

namespace ragfs::s3 {
namespace {

struct ErrorDiagnosis {
  ErrorCode code;
  std::string advice = {};  // for the operator
  int sys_errno = 0;
};

// Empty unless the error code says why the authentication has failed.
std::string_view authentication_advice(std::string_view code) {
  if (code == "SignatureDoesNotMatch") {
    return "check the secret access key, and that no proxy changes the path or a header such as Host";
  }
  if (code == "InvalidAccessKeyId" || code == "XAdminUserNotFound") return "check the access key ID";
  if (is_token_error(code)) return "renew the session token";
  if (code == "RequestTimeTooSkewed") return "synchronize this machine's clock";
  return "";
}

// The variable that ov.conf names for a key, if that was not set. Some stores accept any key, so it is no error itself.
std::string unset_key_variable(const S3Config& config) {
  const std::string_view variable = unexpanded_variable(config.access_key_id);
  return std::string(variable.empty() ? unexpanded_variable(config.secret_access_key.value()) : variable);
}

std::string region_advice(const S3Response& response) {
  std::string region(response.http.header("x-amz-bucket-region"));
  if (region.empty() && response.error) region = response.error->region;
  if (region.empty()) return "check region and endpoint";
  return fmt::format("the bucket is in region {}; set region to it", region);
}

std::optional<ErrorDiagnosis> diagnose_address(const S3Response& response, std::string_view operation,
                                               const S3Config& config) {
  const std::string_view code = response.error ? std::string_view(response.error->code) : "";
  std::string advice = address_advice(response.http, code, /*is_listing=*/operation == "listing", config);
  if (advice.empty()) return std::nullopt;
  return ErrorDiagnosis{ErrorCode::config, std::move(advice)};
}

// Recognizes the errors that an operator must fix. Error codes come first, because many share the status 403 or 404.
std::optional<ErrorDiagnosis> diagnose_setup(const S3Response& response, std::string_view code,
                                             const S3Config& config) {
  const int status = response.status;
  // The errno shows that one object is at fault, and not the store.
  if (is_archived(response)) {
    return ErrorDiagnosis{ErrorCode::io,
                          "the object is archived; restore it, for example with `aws s3api restore-object`", ENODATA};
  }
  if (code == "NoSuchBucket") {
    return ErrorDiagnosis{ErrorCode::config, fmt::format("bucket {} does not exist at this endpoint", config.bucket)};
  }
  // Ceph reports an exceeded quota with the status 403.
  if (code.ends_with("QuotaExceeded") || code == "EDQUOT") {
    return ErrorDiagnosis{ErrorCode::full, "delete files or raise the quota", EDQUOT};
  }
  if (const std::string variable = status == 403 ? unset_key_variable(config) : ""; !variable.empty()) {
    return ErrorDiagnosis{ErrorCode::permission_denied, fmt::format("set the environment variable {}", variable)};
  }
  if (const std::string_view advice = authentication_advice(code); !advice.empty()) {
    return ErrorDiagnosis{ErrorCode::permission_denied, std::string(advice)};
  }
  if (code == "AuthorizationHeaderMalformed" || status == 301 || status == 307) {
    return ErrorDiagnosis{ErrorCode::config, region_advice(response)};
  }
  if (status == 401 || status == 403) {
    return ErrorDiagnosis{ErrorCode::permission_denied,
                          fmt::format("check the credentials and their permissions on bucket {}", config.bucket),
                          code == "AccessDenied" ? EACCES : 0};
  }
  if (status == 407) return ErrorDiagnosis{ErrorCode::config, "add the proxy's credentials to http_proxy"};
  if (status == 413) {
    return ErrorDiagnosis{
        ErrorCode::full,
        fmt::format("raise the request size limit of the proxy or store to part_bytes ({})", config.part_bytes)};
  }
  return std::nullopt;
}

// Classifies all other errors.
ErrorDiagnosis diagnose_request(const S3Response& response, std::string_view code, std::string_view operation) {
  if (response.is_unproven_absence()) {
    return {ErrorCode::io, "this is not the store's reply for a missing object; check the endpoint and its proxies"};
  }
  if (response.status == 404) return {ErrorCode::not_found};
  if (code == "KeyTooLongError" || code == "XMinioInvalidObjectName" || code == "XMinioInvalidResourceName") {
    return {ErrorCode::invalid_path};
  }
  if (code == "EntityTooLarge" || response.status == 507) return {ErrorCode::full};
  if (response.is_not_implemented()) return {ErrorCode::not_supported};
  // A HEAD of an invalid name gives no reason. Any client can cause this, so it must not count as a failing store.
  if (response.status == 400 && operation == "HEAD") return {.code = ErrorCode::io, .sys_errno = EINVAL};
  return {ErrorCode::io};
}

}  // namespace

bool S3Response::is_bad_request() const {
  return status == 400 && !(error && (is_token_error(error->code) || error->code == "AuthorizationHeaderMalformed"));
}

bool S3Response::is_unproven_absence() const {
  if (status != 404 || http.status != 404) return false;  // they differ if another request has proved the absence
  // Stores differ in the code: NoSuchKey, NotFound or 404. RequestGroup::wait() turns NoSuchBucket into an error.
  return !error || error->code.empty();
}

std::optional<uint64_t> S3Response::object_bytes() const {
  const std::string_view range = http.header("content-range");  // "bytes FIRST-LAST/SIZE", where SIZE may be "*"
  const std::string_view text = status == 206 ? range.substr(range.rfind('/') + 1) : http.header("content-length");
  uint64_t bytes = 0;
  if (std::from_chars(text.data(), text.data() + text.size(), bytes).ec != std::errc()) return std::nullopt;
  return bytes;
}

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

bool is_transient_code(std::string_view code) {
  return code == "InternalError" || code == "ServiceUnavailable" || code.starts_with("SlowDown") ||
         is_transient(/*status=*/200, S3Error{.code = std::string(code)});
}

// The second code is that of a copy.
bool is_archived(const S3Response& response) {
  return response.error &&
         (response.error->code == "InvalidObjectState" || response.error->code == "ObjectNotInActiveTierError");
}

// InvalidTokenId is MinIO's code.
bool is_token_error(std::string_view code) {
  return code == "ExpiredToken" || code == "InvalidToken" || code == "InvalidTokenId" || code == "TokenRefreshRequired";
}

std::optional<ErrorCode> file_directory_conflict(const S3Response& response) {
  const std::string code = response.error ? response.error->code : "";
  if (code == "ObjectParentIsFile" || code == "XMinioParentIsObject") return ErrorCode::not_a_directory;
  if (code == "ExistingObjectIsDirectory" || code == "XMinioObjectExistsAsDirectory") return ErrorCode::is_a_directory;
  return std::nullopt;
}

bool proves_success(const S3Request& request, const S3Response& response) {
  // The page of a proxy must not be taken for the content, which an append would then store.
  if (request.method == "GET") {
    return !response.http.header("etag").empty() || !response.http.header("last-modified").empty();
  }
  if (request.method == "DELETE") return response.status == 204;
  if (request.key.empty()) return parse_deleted(response.http.body).has_value();
  const std::string_view etag = without_quotes(response.http.header("etag"));
  if (!request.is_slow) return !etag.empty();
  // A store that cannot copy stores the empty body of the request instead; see Bucket::parse_copy().
  if (request.method == "PUT" && response.http.body.empty()) return lower_case_etag(etag) == md5_hex("");
  return parse_stored(response.http.body).has_value();
}

Error error_of(const S3Response& response, std::string_view operation, const S3Config& config) {
  const std::string code = response.error ? response.error->code : fmt::format("status {}", response.status);
  std::string detail = response.error ? response.error->message : std::string();
  while (detail.ends_with('.')) detail.pop_back();
  std::optional<ErrorDiagnosis> diagnosis = diagnose_address(response, operation, config);
  if (!diagnosis) diagnosis = diagnose_setup(response, code, config);
  if (!diagnosis) diagnosis = diagnose_request(response, code, operation);

  std::string text = fmt::format("s3 {}: {}", operation, code);
  if (!detail.empty()) text += ": " + detail;
  if (!diagnosis->advice.empty()) text += "; " + diagnosis->advice;
  return Error{diagnosis->code, std::move(text), diagnosis->sys_errno};
}

}  // namespace ragfs::s3
