// AttributeTable: stores the properties of the primary's files that their copies cannot carry, such as a mode in S3.
//
// The table is one file in the backup (docs/internals/formats.md). It has entries only for the copies that need one.
// Its keys are paths in the backup, including paths in the trash.
// Thread safety: all methods may be called from any thread, but load() and save() must not overlap a call of set().
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"

namespace ragfs {

inline constexpr uint32_t kCopiedModeBits = 0777;

struct CopyAttributes {
  // The permission bits of the primary's file. Set only if they differ from AttributeTable::implied_mode().
  std::optional<uint32_t> mode = {};
  bool is_plaintext = false;  // the original is unencrypted, although its mount is encrypted
  friend bool operator==(const CopyAttributes&, const CopyAttributes&) = default;
};

// The contents of the file in which an AttributeTable is stored. A value type.
struct AttributeFile {
  // Errors: invalid_data.
  static Result<AttributeFile> decode(std::string_view bytes);
  std::string encode() const;

  uint32_t default_file_mode = kDefaultFileMode;
  std::map<std::string, CopyAttributes, std::less<>> by_path = {};
};

class AttributeTable {
 public:
  // Borrows `ctx` and `raw`. `raw` accesses the backup's stored bytes, without encryption or decryption.
  AttributeTable(const Context& ctx, FileSystem& raw) : ctx_(ctx), raw_(raw) {}

  enum class Loaded : uint8_t { from_file, no_file };
  // Errors: invalid_data; those of the storage.
  Result<Loaded> load();
  // Creates the table's file unless it exists. `file_mode` becomes the table's default permission bits, so a file that
  // has these bits needs no entry in the table.
  Result<void> create(uint32_t file_mode);
  // Merges the unsaved changes of this object into the stored table. Errors: those of update_file().
  Result<void> save();
  bool has_changes() const;

  CopyAttributes get(PathView path) const;
  void set(PathView path, const CopyAttributes& attributes);
  void erase_subtree(PathView root);

  // Returns the trash folder that a failed attempt to remove or overwrite `path` has used, so that the retry can use
  // the same folder. Calling erase_subtree() for that folder also deletes this information.
  std::optional<Path> retry_folder(PathView path) const;
  void set_retry_folder(PathView path, const std::optional<Path>& folder);
  bool has_retry_folders() const;

  // Returns the default permission bits for `copy`. If the table has no entry for a copy, the primary's file is assumed
  // to have these bits.
  uint32_t implied_mode(const FileInfo& copy) const;
  // Returns the permission bits that the primary's file had. `copy` is its copy, which the backup stores at `path`.
  uint32_t mode_of(PathView path, const FileInfo& copy) const { return get(path).mode.value_or(implied_mode(copy)); }

 private:
  Result<void> update(uint32_t default_file_mode);

  const Context& ctx_;
  FileSystem& raw_;
  mutable Mutex mutex_;
  AttributeFile file_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, CopyAttributes> changes_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
