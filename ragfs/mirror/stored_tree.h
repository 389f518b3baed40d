// StoredTree: the storage of a primary or a backup without a cache, both below and above its encryption.
//
// Thread safety: that of the file systems.
#pragma once

#include <memory>

#include "ragfs/base/result_macros.h"
#include "ragfs/file_system.h"

namespace ragfs {

struct StoredTree {
  // Whether a file that `plain` has returned with `plain_bytes` is stored unencrypted, although the tree is encrypted.
  // Errors: those of stat().
  Result<bool> lacks_encryption(const Context& ctx, PathView path, uint64_t plain_bytes) const {
    if (!is_encrypted) return false;
    RAGFS_ASSIGN_OR_RETURN(const FileInfo stored, raw->stat(ctx, path));
    return stored.size == plain_bytes;
  }

  std::shared_ptr<FileSystem> raw;    // the stored bytes
  std::shared_ptr<FileSystem> plain;  // their plaintext
  bool is_encrypted = false;
};

inline bool stores_modes(const FileSystem& files) { return !files.traits().object_store; }

}  // namespace ragfs
