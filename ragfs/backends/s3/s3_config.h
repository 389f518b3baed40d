// S3Config: the configuration section of one s3fs mount, with its secrets loaded.
//
// Secrets are held as plain values. The standard AWS sources are in clients/s3/aws_profile.h.
// Thread-safety: a plain value, not synchronized.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/secret_file.h"
#include "ragfs/config.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"

namespace ragfs::s3 {

// Returns for each path the number of its first names that are not inside OpenViking's storage. A path that is in no
// storage gets its depth. May be called from any thread.
using PlainNameCounter = std::function<Result<std::vector<size_t>>(const Context&, std::span<const PathView>)>;

struct S3Config : S3Section {
  // The backend uses these values, not the section's fields that say where to find them.
  Secret secret_access_key;
  std::string session_token;

  uint64_t max_single_copy_bytes = 5ULL << 30;  // larger objects are copied in parts of copy_part_bytes
  uint64_t copy_part_bytes = 512ULL << 20;
  bool confirm_writes = true;     // fetch the modification time after a write, so that the cache can store the file
  bool waits_for_outages = true;  // see MountConfig
  PlainNameCounter count_plain_names = {};  // set if S3Section::writes_plain_keys is

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

// Returns the backend identity of a mount, "s3:ENDPOINT|BUCKET/PREFIX/ENCODED_CHARS". `base` is KeyCodec::base(). The
// characters are included because they decide which object a path names.
std::string identity_of(const S3Config& config, std::string_view base);
// Returns the stored locations that contain the objects of `identity`, from the whole bucket to its own prefix.
// "s3:host|bucket/a/#?" gives "s3:host|bucket/" and "s3:host|bucket/a/".
std::vector<std::string> storage_prefixes(std::string_view identity);

}  // namespace ragfs::s3
