// AttributeTable: the properties of originals that their copies cannot show, such as a mode in S3.
//
// It is one file in the backup, and lists only the exceptions (docs/internals/formats.md). Its keys are paths of the
// backup, including those in the trash.
// Thread safety: all methods may be called from any thread, but load() and save() not during set().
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
  std::optional<uint32_t> mode = {};  // set if it is not AttributeTable::implied_mode()
  bool is_plaintext = false;          // the original is unencrypted, although its mount is encrypted
  friend bool operator==(const CopyAttributes&, const CopyAttributes&) = default;
};

// The stored form of the table. A value type.
struct AttributeFile {
  // Errors: invalid_data.
  static Result<AttributeFile> decode(std::string_view bytes);
  std::string encode() const;

  uint32_t default_file_mode = kDefaultFileMode;
  std::map<std::string, CopyAttributes, std::less<>> by_path = {};
};

class AttributeTable {
 public:
  // Borrows both. `raw` is the backup below its encryption.
  AttributeTable(const Context& ctx, FileSystem& raw) : ctx_(ctx), raw_(raw) {}

  enum class Loaded : uint8_t { from_file, no_file };
  // Errors: invalid_data; those of the storage.
  Result<Loaded> load();
  // Creates the file unless it exists. `file_mode` is the mode of most files, which then need no entry.
  Result<void> create(uint32_t file_mode);
  // Adds the changes since the last call to the stored file. Errors: as update_file().
  Result<void> save();
  bool has_changes() const;

  CopyAttributes get(PathView path) const;
  void set(PathView path, const CopyAttributes& attributes);
  void erase_subtree(PathView root);

  // The folder of the trash that a failed attempt to discard `path` has used. erase_subtree() of it ends the entry.
  std::optional<Path> retry_folder(PathView path) const;
  void set_retry_folder(PathView path, const std::optional<Path>& folder);
  bool has_retry_folders() const;

  // The mode that `copy` stands for if it has no entry.
  uint32_t implied_mode(const FileInfo& copy) const;
  // The mode of the original.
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
