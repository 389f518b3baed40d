// The names of all files that the disk tier keeps in a cache directory (docs/internals/formats.md).
//
// When you add a new kind of file, also add it to is_cache_file_name(). If the file OWNER has been deleted,
// OwnedDirectory accepts a directory only if that function knows every name in it. A directory with the new file would
// otherwise be rejected.
//
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace ragfs {

inline constexpr const char* kLockFileName = "LOCK";
inline constexpr const char* kOwnerFileName = "OWNER";
inline constexpr const char* kOwnerTemporaryName = "OWNER.tmp";
inline constexpr const char* kTombstoneFileName = "TOMBSTONES";
inline constexpr const char* kTombstoneTemporaryName = "TOMBSTONES.tmp";
inline constexpr const char* kProbeFileName = "PROBE";

std::string bucket_data_name(uint32_t id);
std::string bucket_meta_name(uint32_t id);
std::string bucket_temporary_name(uint32_t id);  // the meta file while it is being written

// True only if the disk tier can create a file with exactly this name. That includes the file DRAIN and damaged files
// that were renamed to `*.bad`.
bool is_cache_file_name(std::string_view name);

}  // namespace ragfs
