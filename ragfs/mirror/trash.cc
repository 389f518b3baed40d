#include "ragfs/mirror/trash.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/stored_tree.h"

namespace ragfs {
namespace {

Path trash_folder_at(int64_t unix_ns) {
  std::string time = format_rfc3339(unix_ns);
  std::erase(time, ':');  // not every disk allows it in a name
  std::erase(time, 'Z');
  std::ranges::replace(time, 'T', '/');
  return *Path::parse(fmt::format("{}/{}", kTrashPath, time));
}

// Sorted by name. Returns none if `dir` is missing.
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

Result<void> Trash::copy_directory(PathView dir) const {
  RAGFS_ASSIGN_OR_RETURN(const Path kept, Path::concat(folder_, dir));
  if (raw_.exists(ctx_, kept).value_or(false)) return {};
  if (dir.is_root()) {
    RAGFS_RETURN_IF_ERROR(raw_.ensure_parent_dirs(ctx_, folder_, kDefaultDirMode));
    return ensure_directory(ctx_, raw_, folder_, 0700);  // hides each file until it has its own mode
  }
  RAGFS_RETURN_IF_ERROR(copy_directory(dir.parent()));
  RAGFS_ASSIGN_OR_RETURN(const FileInfo original, raw_.stat(ctx_, dir));
  return ensure_directory(ctx_, raw_, kept, (original.mode & kCopiedModeBits) | 0700);
}

bool Trash::is_too_long(PathView path) const {
  const Result<Path> kept = Path::concat(folder_, path);
  return !kept || (raw_.traits().is_unlistable && raw_.traits().is_unlistable(*kept));
}

Result<Path> Trash::prepare(PathView path) const {
  Path place(path);
  if (is_too_long(path)) {  // it stays in its account, whose key it needs
    const std::string_view account = path.parent().text().substr(0, path.parent().prefix_bytes(1));
    place = *Path::parse(fmt::format("{}/long-path-{:016x}", account, hash64(path.text())));
  }
  RAGFS_RETURN_IF_ERROR(may_change_());
  if (!raw_.traits().implicit_directories) RAGFS_RETURN_IF_ERROR(copy_directory(place.view().parent()));
  for (PathView dir = place.view().parent(); !dir.is_root(); dir = dir.parent()) {
    attributes_.set(*Path::concat(folder_, dir), attributes_.get(dir));
  }
  Path kept = *Path::concat(folder_, place);
  attributes_.set(kept, attributes_.get(path));
  return kept;
}

Result<std::optional<Path>> Trash::keep_copy(PathView path, const FileInfo& info) const {
  if (retention_days_ == 0) return std::optional<Path>();
  RAGFS_ASSIGN_OR_RETURN(const Path kept, prepare(path));
  RAGFS_RETURN_IF_ERROR(raw_.copy(ctx_, path, kept));
  if (stores_modes(raw_)) (void)raw_.chmod(ctx_, kept, info.mode & kCopiedModeBits);
  return std::optional(kept);
}

Result<void> Trash::remove_file(PathView path) const {
  if (retention_days_ > 0 && !raw_.traits().rename_copies) {
    RAGFS_ASSIGN_OR_RETURN(const Path kept, prepare(path));
    RAGFS_RETURN_IF_ERROR(may_change_());
    RAGFS_RETURN_IF_ERROR(raw_.replace(ctx_, path, kept));
  } else {
    // An object store moves a file in these two steps anyway, and the first can outlast the permission.
    RAGFS_RETURN_IF_ERROR(keep_copy(path, {}));
    RAGFS_RETURN_IF_ERROR(may_change_());
    RAGFS_RETURN_IF_ERROR(raw_.remove(ctx_, path));
  }
  attributes_.set(path, {});
  return {};
}

Result<void> Trash::remove_directory(PathView path) const {
  const Result<std::vector<FileInfo>> entries = raw_.read_dir(ctx_, path);
  // In an object store, a directory can disappear with its last file.
  if (!entries && entries.error().code == ErrorCode::not_found) attributes_.set(path, {});
  RAGFS_RETURN_IF_ERROR(entries);
  if (!std::ranges::all_of(*entries, is_internal_name, &FileInfo::name)) {
    return fail_at(ErrorCode::directory_not_empty, path);
  }
  for (const FileInfo& entry : *entries) {  // walks omit these, such as the lock files of a former primary
    RAGFS_ASSIGN_OR_RETURN(const Path file, Path::join(path, entry.name));
    RAGFS_RETURN_IF_ERROR(remove_file(file));
  }
  if (retention_days_ > 0 && !is_too_long(path)) {
    RAGFS_ASSIGN_OR_RETURN(const Path kept, prepare(path));
    const bool needs_parents = !raw_.traits().implicit_directories;
    RAGFS_RETURN_IF_ERROR(needs_parents ? copy_directory(path) : ensure_directory(ctx_, raw_, kept, kDefaultDirMode));
  }
  RAGFS_RETURN_IF_ERROR(may_change_());
  RAGFS_RETURN_IF_ERROR(raw_.remove(ctx_, path));
  attributes_.set(path, {});
  return {};
}

Result<size_t> Trash::expire() const {
  constexpr int64_t kDayNs = 86'400'000 * kNsPerMs;
  const Path oldest_kept = trash_folder_at(Clock::system().wall_ns() - retention_days_ * kDayNs);
  RAGFS_ASSIGN_OR_RETURN(const auto days, list_subdirectories(ctx_, raw_, PathView::from_normal(kTrashPath)));
  size_t erased = 0;
  Result<void> failure;
  for (const Path& day : days) {
    if (retention_days_ > 0 && day.view() >= oldest_kept.view().parent()) break;
    RAGFS_RETURN_IF_ERROR(may_change_());
    const Result<void> removed = raw_.remove_all(ctx_, day);
    if (!removed && !is_absence(removed.error().code)) {
      failure = removed;  // such as the folder of another user, which must not keep the later days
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

Result<size_t> expire_trash(const Context& ctx, FileSystem& raw, int64_t retention_days) {
  AttributeTable attributes(ctx, raw);
  RAGFS_RETURN_IF_ERROR(attributes.load());
  const Trash trash(ctx, raw, attributes, retention_days, [] { return Result<void>(); });
  RAGFS_ASSIGN_OR_RETURN(const size_t erased, trash.expire());
  RAGFS_RETURN_IF_ERROR(attributes.save());
  return erased;
}

}  // namespace ragfs
