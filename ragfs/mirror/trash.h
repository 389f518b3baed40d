// Trash: the copies that a mirror has removed or replaced, like the --backup-dir of rclone.
//
// A copy of /a/f is kept as /.ragfs-trash/2026-01-31/235959.123456789/a/f, with its stored bytes and its mode. The
// folder has the time in UTC at which its batch began.
// Thread safety: the const methods may be called concurrently.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/mirror/attribute_table.h"

namespace ragfs {

class Trash {
 public:
  // Called before each change to the storage. An error prevents the change.
  using Permission = std::function<Result<void>()>;

  // Borrows the first three. `raw` is the backup below its encryption. With 0 days, nothing is kept.
  Trash(const Context& ctx, FileSystem& raw, AttributeTable& attributes, int64_t retention_days, Permission may_change)
      : ctx_(ctx),
        raw_(raw),
        attributes_(attributes),
        retention_days_(retention_days),
        may_change_(std::move(may_change)) {
    begin_batch();
  }

  // Chooses a new folder. A batch must not discard two versions of one path.
  void begin_batch();

  // All methods below fail with the errors of the storage and of the Permission.

  Result<void> remove_file(PathView path) const;
  // Errors: directory_not_empty.
  Result<void> remove_directory(PathView path) const;
  // Keeps a file that is about to be overwritten. Returns its path in the trash; nullopt without retention.
  Result<std::optional<Path>> keep_copy(PathView path, const FileInfo& info) const;
  // Erases the days whose retention has ended, and returns their number.
  Result<size_t> expire() const;

 private:
  bool is_too_long(PathView path) const;
  // Returns the path that `path` gets in the trash, and creates the directories above it.
  Result<Path> prepare(PathView path) const;
  Result<void> copy_directory(PathView dir) const;

  const Context& ctx_;
  FileSystem& raw_;
  AttributeTable& attributes_;
  const int64_t retention_days_;
  const Permission may_change_;
  Path folder_;
};

// Returns the folder of each batch, oldest first. Errors: those of the storage.
Result<std::vector<Path>> list_trash_folders(const Context& ctx, FileSystem& raw);

// Trash::expire() for storage that no mirror is changing on behalf of the caller. 0 days erases all of the trash.
Result<size_t> expire_trash(const Context& ctx, FileSystem& raw, int64_t retention_days);

}  // namespace ragfs
