// S3Config: the settings of one s3fs mount: bucket, endpoint, key encoding and limits.
//
// Secrets are held as plain values. The standard AWS sources are in clients/s3/aws_profile.h.
// Thread-safety: a plain value, not synchronized.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/secret_file.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

// The marker object that mkdir() creates to represent an empty directory.
enum class MarkerMode : uint8_t {
  none,      // no marker; a directory exists only while it has children
  empty,     // an empty object "dir/"
  nonempty,  // "dir/" containing a newline, for stores that drop empty objects
};

struct S3Config {
  std::string bucket;  // required
  std::string region;  // empty: taken from the environment or profile, else us-east-1
  // "host[:port]", optionally preceded by http:// or https://. Empty: the profile's endpoint, else the region's at AWS.
  std::string endpoint;
  bool disable_tls = false;    // applies only if the endpoint has no scheme
  bool use_path_style = true;  // endpoint/bucket/key; false: bucket.endpoint/key
  std::string prefix;          // keys start with "prefix/"; empty for the whole bucket
  std::string ca_file;         // CA certificates in PEM format; empty: from the environment, else the system's

  // Set both keys or neither. Without them, credentials come from the standard AWS sources.
  std::string access_key_id;
  Secret secret_access_key;
  std::string session_token;
  std::string profile;  // AWS profile; empty for $AWS_PROFILE or "default"

  // Characters that are escaped as "!HH" in keys. An empty string disables escaping.
  std::string encoded_chars = "?#%+@";
  MarkerMode markers = MarkerMode::empty;
  bool batch_delete = true;          // false: one request per key, for stores without DeleteObjects
  bool detect_content_type = false;  // from the file extension; otherwise application/octet-stream
  // Send a HEAD after each PUT, because the PUT response lacks the modification time. Disabling this saves one request
  // per write, but the written data is then not cached.
  bool confirm_writes = true;
  // The values of x-amz-server-side-encryption and its key ID for every new object. Empty: the bucket's default.
  std::string server_side_encryption;
  std::string sse_kms_key_id;

  int64_t connect_timeout_ms = 3'000;
  int64_t stall_timeout_ms = 20'000;            // an attempt fails after this long without any data transfer
  int64_t attempts = 5;                         // per request, including the first
  int64_t max_parallel = 16;                    // concurrent requests per file system call
  int64_t max_calls = 64;                       // concurrent file system calls; further calls wait
  uint64_t part_bytes = 16ULL << 20;            // larger objects are uploaded in parts of this size
  uint64_t max_single_copy_bytes = 5ULL << 30;  // larger objects are copied in parts of copy_part_bytes
  uint64_t copy_part_bytes = 512ULL << 20;

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

// Errors: config `invalid directory_marker_mode: X (valid: none, empty, nonempty)`.
Result<MarkerMode> parse_marker_mode(std::string_view text);

// Returns the backend identity of a mount, "s3:ENDPOINT|BUCKET/PREFIX/ENCODED_CHARS". `base` is KeyCodec::base(). The
// characters are included because they decide which object a path names.
std::string identity_of(const S3Config& config, std::string_view base);
// Returns the stored locations that contain the objects of `identity`, from the whole bucket to its own prefix.
// "s3:host|bucket/a/#?" gives "s3:host|bucket/" and "s3:host|bucket/a/".
std::vector<std::string> storage_prefixes(std::string_view identity);

}  // namespace ragfs::s3
