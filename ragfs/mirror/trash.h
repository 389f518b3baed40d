// Trash: the copies that a mirror has removed or replaced, like the --backup-dir of rclone.
//
// A copy of /a/f is kept as /.ragfs-trash/2026-01-31/235959.123456789/a/f, with its stored bytes and its mode. The
// folder has the time in UTC at which its batch began. A step that has failed is retried in the folder of its first
// attempt, by any process, so that retries add nothing to the trash.
// Thread safety: the const methods may be called concurrently.
#pragma once

#include <cstdint>
#include <functional>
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
  const Path& folder() const { return folder_; }

  // All methods below fail with the errors of the storage and of the Permission.

  Result<void> remove_file(PathView path) const;
  // Errors: directory_not_empty.
  Result<void> remove_directory(PathView path) const;
  // Keeps the file `path`, which has the state `info`, and then calls `write`. Errors: also those of `write`.
  Result<void> overwrite_file(PathView path, const FileInfo& info, const std::function<Result<void>()>& write) const;
  // Whether `folder`, which is one of list_trash_folders(), has a copy of `path`.
  Result<bool> has_copy(const Path& folder, PathView path) const;
  // Erases the days whose retention has ended, and returns their number.
  Result<size_t> expire() const;

 private:
  // Passes `step` the folder in which to keep `path`, and remembers that folder if it fails.
  Result<void> discard(PathView path, const std::function<Result<void>(const Path& folder)>& step) const;
  // Records today's date in the TrashCalendar, and returns those of `days` whose retention has ended.
  Result<std::vector<Path>> select_expired(std::vector<Path> days) const;
  // False if `folder` has another version of `path`.
  Result<bool> is_reusable(const Path& folder, PathView path) const;
  Result<void> move_to_current_folder(const Path& folder, PathView path) const;
  Result<void> move_file(const Path& folder, PathView path) const;
  // Returns the path of the copy.
  Result<Path> keep_copy(const Path& folder, PathView path, uint32_t mode) const;
  Result<void> keep_directory(const Path& folder, PathView path) const;
  Result<void> erase(PathView path) const;
  // Whether a write that has failed with `error` has certainly left the file in the state `before`.
  bool is_intact(PathView path, const FileInfo& before, const Error& error) const;

  bool is_too_long(PathView path) const;
  // The path that `path` gets within a folder.
  Path place_of(PathView path) const;
  // Returns the path that `path` gets in the trash, and creates the directories above it.
  Result<Path> prepare(const Path& folder, PathView path) const;
  Result<void> copy_directory(const Path& folder, PathView dir) const;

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
