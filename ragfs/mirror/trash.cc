#include "ragfs/mirror/trash.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/tree_compare.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/stored_tree.h"
#include "ragfs/mirror/trash_calendar.h"

namespace ragfs {
namespace {

Path trash_folder_at(int64_t unix_ns) {
  std::string time = format_rfc3339(unix_ns);
  std::erase(time, ':');  // not every disk allows a colon in a name
  std::erase(time, 'Z');
  std::ranges::replace(time, 'T', '/');
  return *Path::parse(fmt::format("{}/{}", kTrashPath, time));
}

// Returns the subdirectories of `dir`, sorted by name. The result is empty if `dir` is missing.
Result<std::vector<Path>> list_subdirectories(const Context& ctx, FileSystem& raw, PathView dir) {
  std::vector<Path> found;
  const Result<std::vector<FileInfo>> entries = raw.read_dir(ctx, dir);
  if (!entries && is_absence(entries.error().code)) return found;
  RAGFS_RETURN_IF_ERROR(entries);
  for (const FileInfo& entry : *entries) {
    const Result<Path> path = Path::join(dir, entry.name);
    if (path && entry.is_dir()) found.push_back(*path);
  }
  std::ranges::sort(found);
  return found;
}

Result<void> ensure_directory(const Context& ctx, FileSystem& raw, PathView dir, uint32_t mode) {
  Result<void> created = raw.mkdir(ctx, dir, kDefaultDirMode);
  if (!created) return created.error().code == ErrorCode::already_exists ? Result<void>() : created;
  if (stores_modes(raw)) (void)raw.chmod(ctx, dir, mode);  // not every disk stores modes
  return {};
}

}  // namespace

void Trash::begin_batch() { folder_ = trash_folder_at(Clock::system().wall_ns()); }

Result<void> Trash::copy_directory(const Path& folder, PathView dir) const {
  RAGFS_ASSIGN_OR_RETURN(const Path kept, Path::concat(folder, dir));
  if (raw_.exists(ctx_, kept).value_or(false)) return {};
  if (dir.is_root()) {
    RAGFS_RETURN_IF_ERROR(raw_.ensure_parent_dirs(ctx_, folder, kDefaultDirMode));
    // The folder is private to its owner, because a file that is copied into it gets its own mode only afterwards.
    return ensure_directory(ctx_, raw_, folder, 0700);
  }
  RAGFS_RETURN_IF_ERROR(copy_directory(folder, dir.parent()));
  RAGFS_ASSIGN_OR_RETURN(const FileInfo original, raw_.stat(ctx_, dir));
  return ensure_directory(ctx_, raw_, kept, (original.mode & kCopiedModeBits) | 0700);
}

bool Trash::is_too_long(PathView path) const {
  const Result<Path> kept = Path::concat(folder_, path);
  return !kept || raw_.traits().is_unlistable(*kept);
}

Path Trash::place_of(PathView path) const {
  if (!is_too_long(path)) return Path(path);
  // The path is too long for the trash, so replace it by a hash. Keep its first component, the account's directory,
  // because decrypting the file needs the key of that account.
  const std::string_view account = path.parent().text().substr(0, path.parent().prefix_bytes(1));
  return *Path::parse(fmt::format("{}/long-path-{:016x}", account, hash64(path.text())));
}

Result<Path> Trash::prepare(const Path& folder, PathView path) const {
  const Path place = place_of(path);
  RAGFS_ASSIGN_OR_RETURN(Path kept, Path::concat(folder, place));
  RAGFS_RETURN_IF_ERROR(may_change_());
  if (!raw_.traits().has_implicit_directories()) RAGFS_RETURN_IF_ERROR(copy_directory(folder, place.view().parent()));
  for (PathView dir = place.view().parent(); !dir.is_root(); dir = dir.parent()) {
    attributes_.set(*Path::concat(folder, dir), attributes_.get(dir));
  }
  attributes_.set(kept, attributes_.get(path));
  return kept;
}

Result<void> Trash::discard(PathView path, const std::function<Result<void>(const Path& folder)>& step) const {
  Path folder = folder_;
  if (const std::optional<Path> earlier = attributes_.retry_folder(path)) {
    RAGFS_ASSIGN_OR_RETURN(const bool may_reuse, is_reusable(*earlier, path));
    if (may_reuse) folder = *earlier;
  }
  if (Result<void> done = step(folder); !done) {
    if (!is_absence(done.error().code)) attributes_.set_retry_folder(path, folder);
    return done;
  }
  attributes_.set_retry_folder(path, std::nullopt);
  // After a successful retry, move the saved copy from the first attempt's trash folder to the current one, so that its
  // retention period starts now. An error is ignored, because the earlier folder then still has the copy.
  if (folder != folder_) (void)move_to_current_folder(folder, path);
  return {};
}

Result<bool> Trash::is_reusable(const Path& folder, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const Path kept, Path::concat(folder, place_of(path)));
  const Result<FileInfo> old = raw_.stat(ctx_, kept);
  if (!old && is_absence(old.error().code)) return old.error().code == ErrorCode::not_found;
  // Do not reuse a folder that another user's process has created, because we cannot access it.
  if (!old && old.error().code == ErrorCode::permission_denied) return false;
  RAGFS_RETURN_IF_ERROR(old);
  RAGFS_ASSIGN_OR_RETURN(const FileInfo current, raw_.stat(ctx_, path));
  if (old->is_dir() || current.is_dir()) return old->kind == current.kind;
  if (old->size != current.size) return false;
  // If the storage sets all modification times itself, as an object store does, they show the order of the writes. A
  // copy in the trash that is newer than the current object was then made from that object, so the two are equal.
  // Relying on this saves downloading both at each retry.
  if (!raw_.traits().guarantees.stores_attributes && current.mtime_ns < old->mtime_ns) return true;
  DigestCache digests;
  const ComparedTree tree(raw_, digests, "backup");
  return have_same_bytes(tree.open(ctx_, kept), tree.open(ctx_, path));
}

Result<void> Trash::move_to_current_folder(const Path& folder, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const Path from, Path::concat(folder, place_of(path)));
  RAGFS_ASSIGN_OR_RETURN(const FileInfo info, raw_.stat(ctx_, from));
  if (info.is_dir()) return {};
  RAGFS_ASSIGN_OR_RETURN(const Path to, prepare(folder_, path));
  return raw_.replace(ctx_, from, to);
}

Result<Path> Trash::keep_copy(const Path& folder, PathView path, uint32_t mode) const {
  RAGFS_ASSIGN_OR_RETURN(Path kept, prepare(folder, path));
  // Do not copy the file again if an earlier attempt has already saved it in this trash folder. In a bucket with
  // versioning, each copy takes more space, even if it goes to the same key.
  if (folder != folder_ && raw_.exists(ctx_, kept).value_or(false)) return kept;
  RAGFS_RETURN_IF_ERROR(raw_.copy(ctx_, path, kept));
  if (stores_modes(raw_)) (void)raw_.chmod(ctx_, kept, mode & kCopiedModeBits);
  return kept;
}

Result<void> Trash::keep_directory(const Path& folder, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const Path kept, prepare(folder, path));
  if (raw_.traits().has_implicit_directories()) return ensure_directory(ctx_, raw_, kept, kDefaultDirMode);
  return copy_directory(folder, path);
}

Result<void> Trash::erase(PathView path) const {
  RAGFS_RETURN_IF_ERROR(may_change_());
  return raw_.remove(ctx_, path);
}

bool Trash::is_intact(PathView path, const FileInfo& before, const Error& error) const {
  const bool may_be_applied_later =
      error.flags.may_apply_late || error.code == ErrorCode::timeout || error.code == ErrorCode::network;
  if (may_be_applied_later) return false;
  const Result<FileInfo> after = raw_.stat(ctx_, path);
  return after && after->mtime_ns == before.mtime_ns && after->version_hash == before.version_hash;
}

Result<void> Trash::overwrite_file(PathView path, const FileInfo& info,
                                   const std::function<Result<void>()>& write) const {
  if (retention_days_ == 0) return write();
  return discard(path, [&](const Path& folder) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const Path kept, Path::concat(folder, place_of(path)));
    const bool was_kept = attributes_.retry_folder(path).has_value() && raw_.exists(ctx_, kept).value_or(true);
    RAGFS_RETURN_IF_ERROR(keep_copy(folder, path, info.mode));
    Result<void> written = write();
    // If an earlier attempt has saved the old contents in the trash, keep them there even if our write has failed. The
    // earlier attempt's write may still arrive at the storage and overwrite the file.
    if (was_kept) return written;
    // If the write has certainly changed nothing, erase the copy in the trash, because the backup may be out of space.
    if (!written && is_intact(path, info, written.error())) (void)erase(kept);
    return written;
  });
}

Result<void> Trash::move_file(const Path& folder, PathView path) const {
  if (!raw_.traits().guarantees.atomic_mutations) {
    // Move the file by copying and then erasing it, so that the mirror's lease is checked again between the two steps.
    // An object store needs both steps for a move anyway, and the copy can take longer than the lease lasts.
    RAGFS_RETURN_IF_ERROR(keep_copy(folder, path, kDefaultFileMode));
    return erase(path);
  }
  RAGFS_ASSIGN_OR_RETURN(const Path kept, prepare(folder, path));
  RAGFS_RETURN_IF_ERROR(may_change_());
  return raw_.replace(ctx_, path, kept);
}

Result<void> Trash::remove_file(PathView path) const {
  const auto move = [&](const Path& folder) { return move_file(folder, path); };
  RAGFS_RETURN_IF_ERROR(retention_days_ > 0 ? discard(path, move) : erase(path));
  attributes_.set(path, {});
  return {};
}

Result<void> Trash::remove_directory(PathView path) const {
  const Result<std::vector<FileInfo>> entries = raw_.read_dir(ctx_, path);
  // In an object store, a directory can disappear with its last file. Its attributes must then still be dropped.
  if (!entries && entries.error().code == ErrorCode::not_found) attributes_.set(path, {});
  RAGFS_RETURN_IF_ERROR(entries);
  if (!std::ranges::all_of(*entries, is_internal_name, &FileInfo::name)) {
    return fail_at(ErrorCode::directory_not_empty, path);
  }
  // Only internal files are left, such as the lock files of a former primary. Walks omit them, so remove them here.
  for (const FileInfo& entry : *entries) {
    RAGFS_ASSIGN_OR_RETURN(const Path file, Path::join(path, entry.name));
    RAGFS_RETURN_IF_ERROR(remove_file(file));
  }
  const auto move = [&](const Path& folder) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(keep_directory(folder, path));
    return erase(path);
  };
  const bool is_kept = retention_days_ > 0 && !is_too_long(path);
  RAGFS_RETURN_IF_ERROR(is_kept ? discard(path, move) : erase(path));
  attributes_.set(path, {});
  return {};
}

Result<bool> Trash::has_copy(const Path& folder, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const Path kept, Path::concat(folder, place_of(path)));
  return raw_.exists(ctx_, kept);
}

Result<std::vector<Path>> Trash::select_expired(std::vector<Path> days) const {
  if (retention_days_ == 0 || days.empty()) return days;
  const Path file = *Path::join(PathView::from_normal(kMirrorStatePath), "calendar");
  const std::string today(folder_.view().parent().name());
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> stored, read_if_present(ctx_, raw_, file));
  TrashCalendar calendar = TrashCalendar::decode(stored ? stored->view() : "");
  const auto is_kept = [&](const Path& day) { return calendar.age_days(day, today) <= retention_days_; };
  if (calendar.has_date(today) && std::ranges::all_of(days, is_kept)) return std::vector<Path>();

  // The trash has one directory for each date. Count the folders in each, so that a new folder resets that directory's
  // age. A host whose clock is behind adds new folders under an old date, and those must not expire early.
  std::vector<TrashCalendar::Day> seen;
  for (const Path& day : days) {
    const Result<std::vector<Path>> folders = list_subdirectories(ctx_, raw_, day);
    if (!folders && folders.error().code == ErrorCode::permission_denied) continue;  // another user owns it
    RAGFS_RETURN_IF_ERROR(folders);
    seen.push_back({day, folders->size()});
  }
  const auto observe = [&](const std::optional<Bytes>& current) -> Result<std::string> {
    RAGFS_RETURN_IF_ERROR(may_change_());
    calendar = TrashCalendar::decode(current ? current->view() : "");
    calendar.observe(seen, today);
    return calendar.encode();
  };
  const Result<void> saved = update_file(ctx_, raw_, file, observe);
  if (!saved && saved.error().code != ErrorCode::full) return std::unexpected(saved.error());
  std::erase_if(days, is_kept);
  return days;
}

Result<size_t> Trash::expire() const {
  RAGFS_ASSIGN_OR_RETURN(auto days, list_subdirectories(ctx_, raw_, PathView::from_normal(kTrashPath)));
  RAGFS_ASSIGN_OR_RETURN(days, select_expired(std::move(days)));
  size_t erased = 0;
  Result<void> failure;
  for (const Path& day : days) {
    RAGFS_RETURN_IF_ERROR(may_change_());
    const Result<void> removed = raw_.remove_all(ctx_, day);
    if (!removed && !is_absence(removed.error().code)) {
      // Continue with the later dates, so that they expire even if one date's directory, such as another user's, cannot
      // be erased.
      failure = removed;
      continue;
    }
    attributes_.erase_subtree(day);
    ++erased;
  }
  RAGFS_RETURN_IF_ERROR(failure);
  return erased;
}

Result<std::vector<Path>> list_trash_folders(const Context& ctx, FileSystem& raw) {
  RAGFS_ASSIGN_OR_RETURN(const auto days, list_subdirectories(ctx, raw, PathView::from_normal(kTrashPath)));
  std::vector<Path> folders;
  for (const Path& day : days) {
    RAGFS_ASSIGN_OR_RETURN(const auto of_day, list_subdirectories(ctx, raw, day));
    folders.insert(folders.end(), of_day.begin(), of_day.end());
  }
  return folders;
}

Result<void> erase_from_trash(const Context& ctx, FileSystem& raw, std::span<const Path> paths) {
  AttributeTable attributes(ctx, raw);
  RAGFS_RETURN_IF_ERROR(attributes.load());
  for (const Path& path : paths) {
    RAGFS_DCHECK(path.view().is_within(PathView::from_normal(kTrashPath)));
    const Result<void> removed = raw.remove_all(ctx, path);
    if (!removed && !is_absence(removed.error().code)) return removed;
    attributes.erase_subtree(path);  // the table has the names of files too
  }
  return attributes.save();
}

Result<size_t> expire_trash(const Context& ctx, FileSystem& raw, int64_t retention_days) {
  AttributeTable attributes(ctx, raw);
  RAGFS_RETURN_IF_ERROR(attributes.load());
  const Trash trash(ctx, raw, attributes, retention_days, [] { return Result<void>(); });
  RAGFS_ASSIGN_OR_RETURN(const size_t erased, trash.expire());
  RAGFS_RETURN_IF_ERROR(attributes.save());
  return erased;
}

}  // namespace ragfs
