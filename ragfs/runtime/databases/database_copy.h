// DatabaseCopy: the file in which a backup holds one of OpenViking's databases (docs/internals/formats.md).
//
// Thread safety: value types and functions without state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/encryption/key_ring.h"
#include "ragfs/file_system.h"
#include "ragfs/runtime/databases/database_image.h"

namespace ragfs {

struct DatabaseCopy {
  // `keys` is nullptr unless the backup is encrypted. Errors: invalid_data, whose message lacks a subject; io.
  static Result<DatabaseCopy> decode(std::string_view stored, const KeyRing* keys);
  // Errors: those of KeyRing::seal().
  Result<std::string> encode(const KeyRing* keys) const;

  // The mark that the database got after `image` was taken. The marks within `image` are therefore older.
  uint64_t copy_id = 0;
  uint64_t generation = 0;
  int64_t copied_at_ns = 0;
  DatabaseImage image = {};
  bool has_old_key = false;  // it was encrypted with a root key that no longer encrypts new files
};

// What a backup has at the path of a copy.
struct StoredDatabase {
  std::optional<Bytes> bytes = {};        // nullopt if there is no file
  std::optional<DatabaseCopy> copy = {};  // nullopt also if the file is damaged
  std::string damage = {};
};

// Returns the path of the copy `name`. `folder` is the backup's root, or a folder of its trash.
Path database_copy_path(std::string_view name, PathView folder = {});

// `raw` accesses the backup's stored bytes. Errors: those of the storage.
Result<StoredDatabase> read_stored_database(const Context& ctx, FileSystem& raw, const KeyRing* keys, PathView path);

}  // namespace ragfs
