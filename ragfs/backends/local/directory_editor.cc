#include "ragfs/backends/local/directory_editor.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <strings.h>

#include <algorithm>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/stepwise_move.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr int kMaxRaceAttempts = 16;  // other processes may fill or remove a directory during an operation

std::unexpected<Error> fail_removal_deadline(PathView path) {
  return fail(ErrorCode::timeout, fmt::format("{}: deadline exceeded during a recursive removal", path.text()));
}

std::unexpected<Error> fail_rename(int negated_errno, PathView from, PathView to) {
  switch (-negated_errno) {
    case EEXIST:
    case ENOTEMPTY: return fail(ErrorCode::directory_not_empty, std::string(to.text()), -negated_errno);
    case EISDIR: return fail(ErrorCode::is_a_directory, std::string(to.text()), EISDIR);
    case ENOTDIR: return fail(ErrorCode::not_a_directory, std::string(to.text()), ENOTDIR);
    case EINVAL:
      return fail(ErrorCode::invalid_operation,
                  fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()), EINVAL);
    case EBUSY:
      return fail(ErrorCode::invalid_operation, fmt::format("{} or {} is a mount point", from.text(), to.text()),
                  EBUSY);
    case ENOSYS:
    case EOPNOTSUPP:
      return fail_client_safe(
          ErrorCode::not_supported,
          fmt::format("{}: this file system cannot rename; copy it and remove the original", from.text()));
    default: return fail_errno(negated_errno, from);
  }
}

// Returns `path` with the symlinks among its ancestors resolved. `entry` is its directory entry.
Result<Path> resolve_ancestors(const LocalPaths& paths, const Context& ctx, PathView path, const NamedEntry& entry) {
  if (!entry.via_symlink) return Path(path);
  RAGFS_ASSIGN_OR_RETURN(const Path parent, paths.real_path(ctx, path.parent()));
  return Path::join(parent, entry.name);
}

// Unlinks the entries of the directory `dir_fd`, and calls `on_directory` for each subdirectory. Returns the number of
// entries or a negated errno.
int64_t unlink_each(PosixFiles& files, int dir_fd, const std::function<int(const char*)>& on_directory) {
  int64_t count = 0;
  DirReader reader(files, dir_fd);
  for (; const char* const name = reader.next(); ++count) {
    int result = retry_interrupted([&] { return files.unlinkat(dir_fd, name, 0); });
    if (result == -EISDIR) result = on_directory(name);
    if (result < 0 && result != -ENOENT && result != -ENOTEMPTY) return result;
  }
  return reader.error() < 0 ? reader.error() : count;
}

// Removes a directory whose path is too long to be named, as renames can make it. Each pass moves its grandchildren up
// by one level, so any depth needs two descriptors. Returns 0 or a negated errno.
int remove_by_flattening(PosixFiles& files, TempNames& names, Deadline deadline, int parent_fd, const char* name) {
  for (int64_t count = 1; count != 0;) {
    const OwnedFd top = open_subdirectory(files, parent_fd, name);
    if (!top) return top.get();
    count = unlink_each(files, top.get(), [&](const char* child) {
      if (deadline.expired()) return -ETIMEDOUT;
      const OwnedFd dir = open_subdirectory(files, top.get(), child);
      if (!dir) return dir.get();
      const int64_t moved = unlink_each(files, dir.get(), [&](const char* grandchild) {
        return files.renameat2(dir.get(), grandchild, top.get(), names.next().c_str(), 0);
      });
      return moved < 0 ? static_cast<int>(moved) : files.unlinkat(top.get(), child, AT_REMOVEDIR);
    });
    if (count < 0) return static_cast<int>(count);
  }
  return files.unlinkat(parent_fd, name, AT_REMOVEDIR);
}

// Returns whether `a` and `b` may be the same directory entry, allowing for case-insensitive file systems.
bool may_be_same_entry(PosixFiles& files, const NamedEntry& a, const NamedEntry& b) {
  struct stat dir_a = {};
  struct stat dir_b = {};
  if (::strcasecmp(a.name.c_str(), b.name.c_str()) != 0) return false;
  if (files.fstat(a.dir_fd, &dir_a) < 0 || files.fstat(b.dir_fd, &dir_b) < 0) return true;
  return dir_a.st_ino == dir_b.st_ino && dir_a.st_dev == dir_b.st_dev;
}

}  // namespace

int DirectoryEditor::make_directory(const NamedEntry& entry, uint32_t mode) const {
  // Clients send the default when they have no preference; the umask or the parent's default ACL decides then.
  const bool is_default = mode == kDefaultDirMode;
  const char* const name = entry.name.c_str();
  mode &= kPermissionBits;
  int result = retry_interrupted([&] { return files_.mkdirat(entry.dir_fd, name, is_default ? kNewDirMode : mode); });
  if (result == 0) paths_.root().note_new_directory();
  if (result < 0 || is_default) return result;
  struct stat status = {};
  result = stat_entry(files_, entry, status);
  mode |= status.st_mode & S_ISGID;  // inherited from the parent
  if (result < 0 || (status.st_mode & kPermissionBits) == mode) return result;
  // Set the mode through a descriptor, so that a file renamed into its place cannot receive set-ID bits.
  const OwnedFd created = open_subdirectory(files_, entry.dir_fd, name);
  if (!created) return created.get();
  result = retry_interrupted([&] { return files_.fchmod(created.get(), mode); });
  if (result < 0 || syncer_.durability() != Durability::sync) return result;
  return retry_interrupted([&] { return files_.fsync(created.get()); });
}

FlaggedResult<void> DirectoryEditor::mkdir(TrackedCall& call, PathView path, uint32_t mode) {
  if (path.is_root()) return fail(ErrorCode::already_exists, "/");
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent(call, path));
  RAGFS_RETURN_IF_ERROR(check_directory_mode(call.ctx, path, mode, /*is_root=*/false));
  const int created = make_directory(entry, mode);
  if (created == -ENOENT) return std::unexpected(paths_.lookup_error(created, path));
  if (created < 0) return fail_errno(created, path);
  return syncer_.sync_parent(path, entry.dir_fd);
}

Result<void> DirectoryEditor::make_parents(TrackedCall& call, PathView path, uint32_t mode,
                                           DirectorySyncs& directories) {
  const PathView parent = path.parent();
  if (parent.is_root()) return {};
  if (TempNames::in_path(path)) {
    return fail(ErrorCode::invalid_path, fmt::format("{}: this name is reserved for temporary files", path.text()));
  }
  RAGFS_RETURN_IF_ERROR(check_directory_mode(call.ctx, parent, mode, /*is_root=*/false));
  // Find the deepest existing ancestor and create the missing ones below it. Retry after concurrent changes.
  for (int attempt = 0; attempt < kMaxRaceAttempts; ++attempt) {
    PathView current = parent;
    std::vector<PathView> missing;
    while (!current.is_root()) {
      auto found = paths_.open(call, current, O_PATH | O_DIRECTORY);
      if (found) break;
      if (found.error().code != ErrorCode::not_found) return std::unexpected(std::move(found.error()));
      missing.push_back(current);
      current = current.parent();
    }
    int result = 0;
    for (; !missing.empty() && result == 0; missing.pop_back()) {
      auto entry = paths_.open_parent(call, missing.back());
      if (!entry) {
        if (entry.error().code != ErrorCode::not_found) return std::unexpected(std::move(entry.error()));
        result = -ENOENT;
        break;
      }
      result = make_directory(*entry, mode);
      // Sync the parent also after EEXIST: a concurrent call may have created the directory and not synced it yet.
      if (syncer_.durability() == Durability::sync) directories.add(entry->dir_fd);
      // EEXIST means a concurrent mkdir, a file or a dangling symlink. The next attempt distinguishes them.
      if (result < 0 && result != -EEXIST && result != -ENOENT) return fail_errno(result, missing.back());
    }
    if (result == 0) return {};
  }
  auto found = paths_.open(call, parent, O_PATH | O_DIRECTORY);
  if (!found && found.error().code == ErrorCode::not_found) {
    return fail(
        ErrorCode::io,
        fmt::format("{}: cannot create the directory: it is a dangling symlink or keeps being removed", parent.text()));
  }
  return drop_value(found);
}

FlaggedResult<void> DirectoryEditor::remove(TrackedCall& call, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent_of_existing(call, path));
  const char* const name = entry.name.c_str();
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::acquire(files_, call, path, entry));
  int result = lock->exists() ? retry_interrupted([&] { return files_.unlinkat(entry.dir_fd, name, 0); }) : -ENOENT;
  if (result == -EISDIR) {
    const auto remove_dir = [&] { return files_.unlinkat(entry.dir_fd, name, AT_REMOVEDIR); };
    result = retry_interrupted(remove_dir);
    if ((result == -ENOTEMPTY || result == -EEXIST) && temp_cleaner_.clean(entry.dir_fd, name)) {
      result = retry_interrupted(remove_dir);
    }
    if (result == -EEXIST) result = -ENOTEMPTY;
  }
  if (result == -ENOENT) return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
  if (result == -ENOTEMPTY) return fail(ErrorCode::directory_not_empty, std::string(path.text()), ENOTEMPTY);
  if (result < 0) return fail_errno(result, path);
  lock.reset();
  return syncer_.sync_parent(path, entry.dir_fd);
}

FlaggedResult<void> DirectoryEditor::remove_all(TrackedCall& call, PathView path) {
  // Only the parent of `path` is synced: once `path` is durably removed, everything below it is unreachable.
  if (path.is_root()) {
    RAGFS_RETURN_IF_ERROR(remove_children(call, path));
    return syncer_.sync_parent(path, paths_.root_fd());
  }
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent_of_existing(call, path));
  const char* const name = entry.name.c_str();
  for (int attempt = 0; attempt < kMaxRaceAttempts; ++attempt) {
    // Files below a directory need no lock. If a compare-and-swap brings one back, it is removed again.
    RAGFS_ASSIGN_OR_RETURN(const auto lock, EntryLock::acquire(files_, call, path, entry));
    int result = lock->exists() ? retry_interrupted([&] { return files_.unlinkat(entry.dir_fd, name, 0); }) : -ENOENT;
    if (result == -EISDIR) {
      RAGFS_ASSIGN_OR_RETURN(const Path real, resolve_ancestors(paths_, call.ctx, path, entry));
      if (auto emptied = remove_children(call, real); !emptied && emptied.error().code != ErrorCode::not_found)
        return emptied;
      result = retry_interrupted([&] { return files_.unlinkat(entry.dir_fd, name, AT_REMOVEDIR); });
    }
    if (result == -ENOENT && attempt == 0) return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
    if (result == 0 || result == -ENOENT) return syncer_.sync_parent(path, entry.dir_fd);
    // Retry if an entry was added (ENOTEMPTY, EEXIST) or a file has replaced the directory (ENOTDIR).
    if (result != -ENOTEMPTY && result != -EEXIST && result != -ENOTDIR) return fail_errno(result, path);
  }
  return fail(ErrorCode::directory_not_empty,
              fmt::format("{}: new entries keep appearing during the removal", path.text()), ENOTEMPTY);
}

// Processes one directory at a time and opens it by path, so a tree of any depth or size needs only one descriptor.
// Symlinks are unlinked like files, not descended into. `path` contains none, so a symlink in the path of a directory
// has replaced it concurrently and may lead out of the tree. Such a directory counts as removed.
Result<void> DirectoryEditor::remove_children(TrackedCall& call, PathView path) {
  std::vector<Path> pending{Path(path)};  // a stack; a directory is removed after its subdirectories
  while (!pending.empty()) {
    const Path dir_path = pending.back();
    std::vector<Path> subdirs;
    if (auto emptied = unlink_files(call, dir_path, subdirs); !emptied) {
      if (emptied.error().code != ErrorCode::not_found || pending.size() == 1) return emptied;
      pending.pop_back();  // removed concurrently
      continue;
    }
    if (!subdirs.empty()) {
      pending.insert(pending.end(), std::make_move_iterator(subdirs.begin()), std::make_move_iterator(subdirs.end()));
      continue;
    }
    pending.pop_back();
    if (pending.empty()) return {};
    auto entry = paths_.open_parent_of_existing(call, dir_path);
    if (!entry && entry.error().code != ErrorCode::not_found) return std::unexpected(std::move(entry.error()));
    if (!entry || entry->via_symlink) continue;
    const int result =
        retry_interrupted([&] { return files_.unlinkat(entry->dir_fd, entry->name.c_str(), AT_REMOVEDIR); });
    if (result == 0 || result == -ENOENT || result == -ENOTDIR) continue;
    if (result != -ENOTEMPTY && result != -EEXIST) return fail_errno(result, dir_path);
    pending.push_back(dir_path);  // an entry was added concurrently; retry
    if (call.ctx.deadline.expired()) return fail_removal_deadline(dir_path);
  }
  return {};
}

Result<void> DirectoryEditor::unlink_files(TrackedCall& call, PathView dir_path, std::vector<Path>& subdirs) {
  RAGFS_ASSIGN_OR_RETURN(auto opened, paths_.open(call, dir_path, O_RDONLY | O_DIRECTORY));
  if (opened.via_symlink) return fail(ErrorCode::not_found, std::string(dir_path.text()), ENOENT);
  const int dir_fd = opened.fd.get();
  // The directory's lock file goes last, because upstream's module sees no other sign of the lock.
  bool keeps_lock_file = true;
  // A file system may skip entries if the directory changes while it is read. Repeat until a pass removes nothing.
  while (true) {
    bool removed_any = false;
    bool has_lock_file = false;
    DirReader reader(files_, dir_fd);
    while (const char* const name = reader.next()) {
      if (call.ctx.deadline.expired()) return fail_removal_deadline(dir_path);
      RAGFS_RETURN_IF_ERROR(check_lock(call.ctx));
      if (keeps_lock_file && std::string_view(name) == kDirectoryLock) {
        has_lock_file = true;
        continue;
      }
      const int result = retry_interrupted([&] { return files_.unlinkat(dir_fd, name, 0); });
      if (result == 0) removed_any = true;
      if (result == 0 || result == -ENOENT) continue;
      auto child = Path::join(dir_path, name);
      if (result == -EISDIR && (!child || TempNames::is_temp(name))) {
        const int removed = remove_by_flattening(files_, temp_names_, call.ctx.deadline, dir_fd, name);
        if (removed < 0 && removed != -ENOENT) return fail_errno(removed, dir_path);
        removed_any = true;
        continue;
      }
      if (!child) return fail_errno(result, dir_path);
      if (result != -EISDIR) return fail_errno(result, *child);
      subdirs.push_back(std::move(*child));
    }
    if (reader.error() < 0) return fail_errno(reader.error(), dir_path);
    if (!removed_any) {
      if (!has_lock_file || !subdirs.empty()) return {};
      keeps_lock_file = false;
    }
    subdirs.clear();
    const int rewound = retry_interrupted([&] { return files_.rewind(dir_fd); });
    if (rewound < 0) return fail_errno(rewound, dir_path);
  }
}

FlaggedResult<void> DirectoryEditor::rename(TrackedCall& call, PathView from, PathView to, RenameSource allowed) {
  struct stat source = {};
  NamedEntry old_entry;
  if (!from.is_root()) {
    RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.find_entry(call, from, source));
    old_entry = std::move(entry);
  }
  if (allowed == RenameSource::file && (from.is_root() || S_ISDIR(source.st_mode))) {
    return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory; replace moves files", from.text()));
  }
  if (from == to) return {};
  if (from.is_root() || (S_ISDIR(source.st_mode) && to.is_within(from))) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
  }
  // An ancestor of the source cannot be replaced, because it still contains the source.
  if (from.is_within(to)) return fail(ErrorCode::directory_not_empty, std::string(to.text()), ENOTEMPTY);
  RAGFS_ASSIGN_OR_RETURN(auto new_entry, paths_.open_parent(call, to));
  return rename_entry(call, from, old_entry, source, to, new_entry);
}

bool DirectoryEditor::is_unfinished_move(const Context& ctx, PathView from, PathView to) const {
  TrackedCall call{ctx};
  const auto target = paths_.open_parent(call, to);
  return target && StepwiseMove::was_interrupted(files_, from, *target);
}

Result<void> DirectoryEditor::sync_before_replacing(PathView from, const NamedEntry& entry, const struct stat& source) {
  const OwnedFd fd = open_entry(files_, entry, O_RDONLY);
  // A file that cannot be opened cannot be synced on its own, so sync its whole file system.
  if (fd.get() == -EACCES) return check_synced(syncer_.sync_device(source.st_dev), from);
  if (!fd) return fail_errno(fd.get(), from);
  return check_synced(syncer_.sync_file(fd.get()), from);
}

Result<void> DirectoryEditor::rename_entry(const TrackedCall& call, PathView from, const NamedEntry& old_entry,
                                           const struct stat& source, PathView to, const NamedEntry& new_entry) {
  const char* const old_name = old_entry.name.c_str();
  const char* const new_name = new_entry.name.c_str();
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::acquire(files_, call, from, old_entry, &new_entry));
  struct stat target = {};
  if (source.st_nlink > 1 && !S_ISDIR(source.st_mode) &&
      files_.fstatat(new_entry.dir_fd, new_name, &target, AT_SYMLINK_NOFOLLOW) == 0 && target.st_ino == source.st_ino &&
      target.st_dev == source.st_dev && !may_be_same_entry(files_, old_entry, new_entry)) {
    // Both names are hard links to the same file, so rename(2) would succeed without removing either.
    const int result = retry_interrupted([&] { return files_.unlinkat(old_entry.dir_fd, old_name, 0); });
    return result < 0 ? fail_errno(result, from) : syncer_.sync_parent(from, old_entry.dir_fd);
  }
  // The source's contents may not be on disk yet. If it replaces a file, sync it first: otherwise a power cut could
  // lose both the old and the new contents. A rename to a new name destroys no data and skips this sync.
  // The two durabilities differ only if one name is that of a lock file, which needs no sync. The stricter one applies.
  const Durability durability = std::max(syncer_.durability_of(from), syncer_.durability_of(to));
  if (durability != Durability::none && S_ISREG(source.st_mode)) {
    const int found = stat_entry(files_, new_entry, target);
    if (found < 0 && found != -ENOENT) return fail_errno(found, to);
    RAGFS_RETURN_IF_ERROR(found == 0 ? sync_before_replacing(from, old_entry, source) : Result<void>());
  }
  const auto move = [&] { return files_.renameat2(old_entry.dir_fd, old_name, new_entry.dir_fd, new_name, 0); };
  int result = retry_interrupted(move);
  if (S_ISDIR(source.st_mode)) paths_.root().note_new_directory();
  // Three failures are recoverable:
  // - The target is the partial result of an interrupted StepwiseMove: continue that move. This is tested first,
  //   because the move's marker is a temporary file that the TempCleaner could delete.
  // - The target directory contains only stale temporary files, so it looks empty to users: delete them and retry.
  // - The kernel cannot rename between the two locations (EXDEV): move the files one by one.
  if (result == -ENOTEMPTY || result == -EEXIST || result == -EXDEV) {
    const bool resumes = S_ISDIR(source.st_mode) && StepwiseMove::was_interrupted(files_, from, new_entry);
    if (!resumes && temp_cleaner_.clean(new_entry.dir_fd, new_name)) result = retry_interrupted(move);
    if (resumes || result == -EXDEV) {
      StepwiseMove stepwise(files_, temp_names_, durability == Durability::none ? nullptr : &syncer_, call.ctx, from,
                            to);
      RAGFS_RETURN_IF_ERROR(stepwise.run(old_entry, source, new_entry));
      result = 0;
    }
  }
  lock.reset();
  if (result < 0) return fail_rename(result, from, to);
  if (durability != Durability::sync) return {};
  DirectorySyncs directories(syncer_);
  directories.add(new_entry.dir_fd);
  directories.add(old_entry.dir_fd);
  return check_synced(directories.flush(), to);
}

}  // namespace ragfs
