// StoredTree: uncached access to the storage of a primary or a backup, both to the stored bytes and to their plaintext.
//
// Thread safety: that of the file systems.
#pragma once

#include <memory>

#include "ragfs/base/result_macros.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {

struct StoredTree {
  // Whether the file at `path` is stored unencrypted although the tree is encrypted. `plain_bytes` is the size of the
  // contents that `plain` has returned. An encrypted file is stored with a different size.
  // Errors: those of stat().
  Result<bool> lacks_encryption(const Context& ctx, PathView path, uint64_t plain_bytes) const {
    if (!is_encrypted) return false;
    RAGFS_ASSIGN_OR_RETURN(const FileInfo stored, raw->stat(ctx, path));
    return stored.size == plain_bytes;
  }

  std::shared_ptr<FileSystem> raw;    // reads and writes the bytes as they are stored
  std::shared_ptr<FileSystem> plain;  // reads and writes the same files as plaintext
  bool is_encrypted = false;
};

// Whether `content` is UTF-8 text. This is false for what typically remains of a damaged encrypted file: ciphertext,
// zeros, or a prefix of the magic number.
inline bool is_plain_text(std::string_view content) {
  return !std::string_view("OVE1").starts_with(content) && !content.contains('\0') && is_valid_utf8(content);
}

inline bool stores_modes(const FileSystem& files) { return files.traits().guarantees.stores_attributes; }

}  // namespace ragfs
