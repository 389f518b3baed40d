// Reads and writes single files of a local directory in the form in which a mount at /local stores them.
//
// The Python package uses these functions to compare our stored formats with those of an unknown OpenViking. A Client
// would not suit that purpose, because it applies RAGFS_CONFIG, starts a cache and logs its mounts.
// Thread-safety: the functions keep no state.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs::openviking {

struct StoredFile {
  std::string directory;  // of the mount
  std::string root_key;   // 32 bytes, or "" for a mount without encryption
  std::string path;       // within the mount, such as "/account/f"
};

// Errors: invalid_argument for a key of another length; those of with_encryption() and of the backend.
Result<std::string> read_stored_file(const StoredFile& file);
Result<void> write_stored_file(const StoredFile& file, std::string_view data);

}  // namespace ragfs::openviking
