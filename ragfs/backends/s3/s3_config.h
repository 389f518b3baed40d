// S3Config: one s3fs: which bucket, how it is reached, how paths become keys.
//
// Secrets are values here; where they come from is s3_credentials.h. Not for: anything that changes while it runs.
// Thread-safety: a value.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::s3 {

// What mkdir() leaves in the bucket, so that an empty directory exists.
enum class MarkerMode : uint8_t {
  none,      // nothing: a directory exists while something is below it
  empty,     // an object "dir/" without bytes
  nonempty,  // the same with a line end in it, for stores that drop empty objects
};

struct S3Config {
  std::string bucket;  // required
  std::string region;  // "" = that of the environment or the profile, else us-east-1
  // "" = that of AWS for the region; else "host[:port]" or with http:// or https:// before it.
  std::string endpoint;
  bool disable_tls = false;    // of an endpoint without a scheme
  bool use_path_style = true;  // endpoint/bucket/key; false: bucket.endpoint/key
  std::string prefix;          // keys of this mount begin with "prefix/"; "" = the whole bucket
  std::string ca_file;         // authorities in PEM; "" = the system's

  // Both or neither; without them the environment and the profile files are asked.
  std::string access_key_id;
  std::string secret_access_key;
  std::string session_token;
  std::string profile;  // of the profile files; "" = $AWS_PROFILE or "default"

  // Characters of names that are written as "!HH" in keys. "" turns the encoding off.
  std::string encoded_chars = "?#%+@";
  MarkerMode markers = MarkerMode::empty;
  bool batch_delete = true;          // false: one request a key, for stores without DeleteObjects
  bool detect_content_type = false;  // by the name's ending; else application/octet-stream
  // Ask for an object's time after it was written, which a PUT does not tell. Off: one request less a write, and what
  // was written is not put into the cache.
  bool confirm_writes = true;

  int64_t connect_timeout_ms = 3'000;
  int64_t stall_timeout_ms = 20'000;      // without a byte in either direction an attempt ends
  int64_t attempts = 5;                   // of one request, the first included
  int64_t max_parallel = 16;              // requests that one call has under way
  int64_t max_calls = 64;                 // calls that talk to the store at once; others wait
  uint64_t part_bytes = 16ULL << 20;      // objects above it are sent in parts of this size
  uint64_t most_copy_bytes = 5ULL << 30;  // larger ones are copied in parts
  uint64_t copy_part_bytes = 512ULL << 20;

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

// Errors: config `invalid directory_marker_mode: X (valid: none, empty, nonempty)`.
Result<MarkerMode> parse_marker_mode(std::string_view text);

// Names the objects that a mount shows: "s3:ENDPOINT|BUCKET/PREFIX/". `base` is what their keys begin with.
std::string identity_of(const S3Config& config, std::string_view base);
// Those of mounts that show them too, below a path: of the parts of the bucket around it.
std::vector<std::string> identities_around(std::string_view identity);

}  // namespace ragfs::s3
