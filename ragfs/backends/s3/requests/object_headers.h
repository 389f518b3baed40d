// The headers of server-side encryption (SSE), and the others that an object must keep when it is copied or rewritten.
// Thread-safety: pure functions.
#pragma once

#include <algorithm>
#include <string_view>

#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/clients/s3/http_message.h"

namespace ragfs::s3 {

inline constexpr std::string_view kEncryptionHeader = "x-amz-server-side-encryption";

// A server-side copy inherits these headers, unlike the encryption and the storage class.
inline bool is_metadata_header(std::string_view name) {
  return name.starts_with("x-amz-meta-") || name == "content-type" || name == "cache-control" ||
         name == "content-disposition" || name == "content-encoding" || name == "content-language" || name == "expires";
}

inline bool has_tags(const HttpResponse& response) {
  const std::string_view count = response.header("x-amz-tagging-count");
  return !count.empty() && count != "0";
}

// Returns the headers of a GET or HEAD that a copy or partial rewrite of the object must repeat. A configured
// encryption replaces the object's, but only a configured key replaces a KMS key.
inline Pairs headers_to_keep(const HttpResponse& response, const S3Config& config) {
  const bool has_key = response.header(kEncryptionHeader).starts_with("aws:kms");
  const bool keeps_encryption = has_key ? config.sse_kms_key_id.empty() : config.server_side_encryption.empty();
  Pairs kept;
  for (const auto& [name, value] : response.headers) {
    const bool is_class = name == "x-amz-storage-class" && value != "STANDARD";
    const bool is_metadata = is_metadata_header(name) || name == "x-amz-website-redirect-location";
    const bool is_encryption = keeps_encryption && name.starts_with(kEncryptionHeader);
    // A proxy may repeat a header, such as Cache-Control, but a signed request has each name once.
    const bool is_repeated = std::ranges::count(kept, name, &Pairs::value_type::first) > 0;
    if ((is_class || is_metadata || is_encryption) && !is_repeated) kept.emplace_back(name, value);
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
