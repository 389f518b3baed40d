// The headers of server-side encryption (SSE). S3 copies neither them nor the storage class with an object.
// Thread-safety: pure functions.
#pragma once

#include <algorithm>
#include <string_view>

#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/clients/s3/http_session.h"

namespace ragfs::s3 {

inline constexpr std::string_view kEncryptionHeader = "x-amz-server-side-encryption";

// Returns the headers of a GET or HEAD that a copy or partial rewrite of the object must repeat. A configured
// encryption replaces the object's, but only a configured key replaces a KMS key.
inline Pairs headers_to_keep(const HttpResponse& response, const S3Config& config) {
  const bool has_key = response.header(kEncryptionHeader).starts_with("aws:kms");
  const bool keeps_encryption = has_key ? config.sse_kms_key_id.empty() : config.server_side_encryption.empty();
  Pairs kept;
  for (const auto& [name, value] : response.headers) {
    const bool is_class = name == "x-amz-storage-class" && value != "STANDARD";
    if (is_class || (keeps_encryption && name.starts_with(kEncryptionHeader))) kept.emplace_back(name, value);
  }
  return kept;
}

// Adds the configured encryption to a request that creates an object, unless it already has one.
inline void add_encryption(const S3Config& config, Pairs& headers) {
  if (config.server_side_encryption.empty()) return;
  if (std::ranges::count(headers, kEncryptionHeader, &Pairs::value_type::first) > 0) return;
  headers.emplace_back(kEncryptionHeader, config.server_side_encryption);
  if (config.sse_kms_key_id.empty()) return;
  headers.emplace_back("x-amz-server-side-encryption-aws-kms-key-id", config.sse_kms_key_id);
}

}  // namespace ragfs::s3
