#include "ragfs/backends/s3/s3_config.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/clients/s3/aws_profile.h"

namespace ragfs::s3 {
namespace {

std::unexpected<Error> invalid_setting(std::string_view field, const auto& value, std::string_view expected) {
  return fail(ErrorCode::config, fmt::format("s3fs {}: {} is not allowed; it must be {}", field, value, expected));
}

// Less strict than AWS's current rules: legacy buckets may have upper-case letters, '_' and up to 255 characters.
bool is_bucket_name(std::string_view name) {
  const auto allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '-' ||
           c == '_';
  };
  return name.size() >= 3 && name.size() <= 255 && std::ranges::all_of(name, allowed);
}

// `variable` is the environment variable that has supplied the secret, or "".
Result<void> check_secret_line(std::string_view field, const std::string& variable, std::string_view value) {
  return check_no_line_break(variable.empty() ? fmt::format("s3fs {}", field) : variable, value);
}

}  // namespace

Result<void> S3Config::validate() const {
  constexpr uint64_t kMinPartBytes = 5ULL << 20;  // S3's minimum part size
  if (directory_marker_mode != "none" && directory_marker_mode != "empty" && directory_marker_mode != "nonempty") {
    return fail(ErrorCode::config,
                fmt::format("invalid directory_marker_mode: {} (valid: none, empty, nonempty)", directory_marker_mode));
  }
  if (bucket.empty()) return fail(ErrorCode::config, "'bucket' is required for S3FS");
  if (!is_bucket_name(bucket)) {
    return invalid_setting("bucket", address_has_credentials(bucket) ? "***" : bucket,
                           "a bucket name (3 to 255 letters, digits, '.', '-', '_')");
  }
  if (access_key_id.empty() != secret_access_key.empty()) {
    return fail(ErrorCode::config, "s3fs access_key_id and secret_access_key must be set together");
  }
  RAGFS_RETURN_IF_ERROR(check_no_line_break("s3fs access_key_id", access_key_id));
  RAGFS_RETURN_IF_ERROR(check_secret_line("secret_access_key", secret_access_key_env, secret_access_key.value()));
  RAGFS_RETURN_IF_ERROR(check_secret_line("session_token", session_token_env, session_token));
  const bool uses_kms = server_side_encryption == "aws:kms" || server_side_encryption == "aws:kms:dsse";
  if (!uses_kms && !server_side_encryption.empty() && server_side_encryption != "AES256") {
    return invalid_setting("server_side_encryption", server_side_encryption, "AES256, aws:kms or aws:kms:dsse");
  }
  if (!uses_kms && !sse_kms_key_id.empty()) {
    return fail(ErrorCode::config, "s3fs sse_kms_key_id requires server_side_encryption: aws:kms");
  }
  if (std::ranges::any_of(sse_kms_key_id, [](unsigned char c) { return c <= ' '; })) {
    return invalid_setting("sse_kms_key_id", sse_kms_key_id, "free of white space");
  }
  if (connect_timeout_ms < 1) return invalid_setting("connect_timeout_ms", connect_timeout_ms, "at least 1");
  if (stall_timeout_ms < 1) return invalid_setting("stall_timeout_ms", stall_timeout_ms, "at least 1");
  if (attempts < 1 || attempts > 20) return invalid_setting("attempts", attempts, "1 to 20");
  if (max_parallel < 1 || max_parallel > 256) return invalid_setting("max_parallel", max_parallel, "1 to 256");
  if (max_calls < 1 || max_calls > 4096) return invalid_setting("max_calls", max_calls, "1 to 4096");
  if (part_bytes < kMinPartBytes) return invalid_setting("part_bytes", part_bytes, "at least 5 MiB");
  if (copy_part_bytes < kMinPartBytes) return invalid_setting("copy_part_bytes", copy_part_bytes, "at least 5 MiB");
  return {};
}

std::string identity_of(const S3Config& config, std::string_view base) {
  // The scheme and trailing slashes do not affect which objects a mount sees, so they are not part of the identity.
  std::string_view endpoint = config.endpoint;
  if (const size_t at = endpoint.find("://"); at != std::string_view::npos) endpoint.remove_prefix(at + 3);
  while (endpoint.ends_with('/')) endpoint.remove_suffix(1);
  const std::set<char> encoded(config.normalize_encoding_chars.begin(),
                               config.normalize_encoding_chars.end());  // never contains '/'
  return fmt::format("s3:{}|{}/{}{}", endpoint, config.bucket, base, std::string(encoded.begin(), encoded.end()));
}

std::vector<std::string> storage_prefixes(std::string_view identity) {
  std::vector<std::string> prefixes;
  // Start at the slash after the bucket name.
  for (size_t end = identity.find('/', identity.find('|')); end != std::string_view::npos;
       end = identity.find('/', end + 1)) {
    prefixes.emplace_back(identity.substr(0, end + 1));
  }
  return prefixes;
}

}  // namespace ragfs::s3
