// Trash: the copies that a mirror has removed or replaced, like the --backup-dir of rclone.
//
// A copy of /a/f is kept as /.ragfs-trash/2026-01-31/235959.123456789/a/f, with its stored bytes and its mode. Each
// batch of the mirror has its own *folder*, named after the time in UTC at which the batch began. The directory of one
// date is called a *day*. If a removal or overwrite fails, every retry in any process reuses the folder of the first
// attempt, so that retries do not add more copies to the trash.
// Thread safety: the const methods may be called concurrently.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/mirror/attribute_table.h"

namespace ragfs {

class Trash {
 public:
  // A check that the Trash calls before each change to the backup. If it returns an error, the change is not made.
  using Permission = std::function<Result<void>()>;

  // Borrows `ctx`, `raw` and `attributes`. `raw` accesses the backup's stored bytes, without decryption.
  // If `retention_days` is 0, copies are erased instead of kept.
  Trash(const Context& ctx, FileSystem& raw, AttributeTable& attributes, int64_t retention_days, Permission may_change)
      : ctx_(ctx),
        raw_(raw),
        attributes_(attributes),
        retention_days_(retention_days),
        may_change_(std::move(may_change)) {
    begin_batch();
  }

  // Chooses a new trash folder for the mirror's next batch of changes. A folder has room for only one version of each
  // path, so a batch must not remove or overwrite the same path twice.
  void begin_batch();
  const Path& folder() const { return folder_; }

  // All methods below pass on the errors of the backup's storage and of the `may_change` callback.

  Result<void> remove_file(PathView path) const;
  // Errors: directory_not_empty.
  Result<void> remove_directory(PathView path) const;
  // Copies the file `path`, whose current attributes are `info`, to the trash, and then calls `write` to overwrite it.
  // Errors: also those of `write`.
  Result<void> overwrite_file(PathView path, const FileInfo& info, const std::function<Result<void>()>& write) const;
  // Whether `folder`, which is one of list_trash_folders(), has a copy of `path`.
  Result<bool> has_copy(const Path& folder, PathView path) const;
  // Erases the trash's date directories whose retention period has ended, and returns their number.
  Result<size_t> expire() const;

 private:
  // Calls `step` with the trash folder in which to keep `path`. If `step` fails, records that folder for the retry.
  Result<void> discard(PathView path, const std::function<Result<void>(const Path& folder)>& step) const;
  // Returns those of the trash's date directories `days` whose retention period has ended. Also records today's date in
  // the TrashCalendar, which measures their age.
  Result<std::vector<Path>> select_expired(std::vector<Path> days) const;
  // Whether a retry may use `folder` again. It may not if `folder` already holds a different version of `path`.
  Result<bool> is_reusable(const Path& folder, PathView path) const;
  Result<void> move_to_current_folder(const Path& folder, PathView path) const;
  Result<void> move_file(const Path& folder, PathView path) const;
  // Copies the file `path` into the trash folder `folder`, and returns its path there.
  Result<Path> keep_copy(const Path& folder, PathView path, uint32_t mode) const;
  Result<void> keep_directory(const Path& folder, PathView path) const;
  Result<void> erase(PathView path) const;
  // Whether a write that has failed with `error` has certainly left the file in the state `before`.
  bool is_intact(PathView path, const FileInfo& before, const Error& error) const;

  bool is_too_long(PathView path) const;
  // Returns the path that `path` gets within a trash folder: `path` itself, or a short substitute if it is too long.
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

// Returns all folders of the trash, oldest first. Each holds the copies that one batch of the mirror has removed or
// replaced. Errors: those of the storage.
Result<std::vector<Path>> list_trash_folders(const Context& ctx, FileSystem& raw);

// Erases `paths`, which are below folders of the trash, with everything below them. Missing paths are no error.
// Errors: those of the storage.
Result<void> erase_from_trash(const Context& ctx, FileSystem& raw, std::span<const Path> paths);

// Runs Trash::expire() on storage for which the caller holds no BackupLease. If `retention_days` is 0, it erases all of
// the trash.
Result<size_t> expire_trash(const Context& ctx, FileSystem& raw, int64_t retention_days);

}  // namespace ragfs
