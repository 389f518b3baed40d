#include "ragfs/backends/local/directory_editor.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/backends/local/stepwise_move.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr int kMaxRaceAttempts = 16;  // other processes may fill or remove a directory during an operation
constexpr int64_t kMaxCloseWaitMs = 3'000;
constexpr int64_t kClosePollMs = 5;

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

// Returns whether the two entries are different names of one file. `source` is the status of `old_entry`.
bool are_hard_links(PosixFiles& files, const NamedEntry& old_entry, const struct stat& source,
                    const NamedEntry& new_entry) {
  if (source.st_nlink <= 1 || S_ISDIR(source.st_mode)) return false;
  struct stat target = {};
  if (files.fstatat(new_entry.dir_fd, new_entry.name.c_str(), &target, AT_SYMLINK_NOFOLLOW) != 0) return false;
  if (target.st_ino != source.st_ino || target.st_dev != source.st_dev) return false;
  return !may_be_same_entry(files, old_entry, new_entry);
}

// Returns 0 or a negated errno.
int unlink_entry(PosixFiles& files, const NamedEntry& entry) {
  return unlink_file(files, entry.file_system, entry.dir_fd, entry.name.c_str());
}

// POSIX allows both errors for a directory that is not empty.
bool means_not_empty(int negated_errno) { return negated_errno == -ENOTEMPTY || negated_errno == -EEXIST; }

// A non-local file system lists a removed file until its last close. Returns whether the directory has other entries.
bool has_live_entries(PosixFiles& files, const NamedEntry& entry) {
  const OwnedFd dir = open_subdirectory(files, entry.dir_fd, entry.name.c_str());
  if (!dir) return false;
  DirReader reader(files, dir.get());
  while (const char* const name = reader.next()) {
    if (is_silly_rename(name)) continue;
    if (revalidate_attributes(files, entry.file_system, dir.get(), name) != -ENOENT) return true;
  }
  return false;
}

// A host that has crashed never removes them.
void unlink_silly_renames(PosixFiles& files, const NamedEntry& entry) {
  const OwnedFd dir = open_subdirectory(files, entry.dir_fd, entry.name.c_str());
  if (!dir) return;
  DirReader reader(files, dir.get());
  while (const char* const name = reader.next()) {
    if (is_silly_rename(name)) (void)files.unlinkat(dir.get(), name, 0);
  }
}

// Returns 0 or a negated errno, which is -EBUSY if a program keeps a removed file of the directory open.
int rmdir_entry(PosixFiles& files, const NamedEntry& entry) {
  const Deadline deadline = Deadline::in_ms(kMaxCloseWaitMs);
  while (true) {
    const int result =
        retry_interrupted([&] { return files.unlinkat(entry.dir_fd, entry.name.c_str(), AT_REMOVEDIR); });
    if (!means_not_empty(result) || entry.is_local() || has_live_entries(files, entry)) return result;
    if (deadline.expired()) return -EBUSY;
    unlink_silly_renames(files, entry);
    sleep_until(Deadline::in_ms(kClosePollMs));
  }
}

// If a rename replaces a directory on SMB, Linux keeps its inode as a dead one. Nothing can then be created in the next
// directory that gets the same number.
// Returns whether it has removed the target.
bool remove_empty_target(PosixFiles& files, const struct stat& source, const NamedEntry& target) {
  struct stat status = {};
  if (stat_entry(files, target, status) < 0 || !S_ISDIR(status.st_mode)) return false;
  return status.st_ino != source.st_ino && rmdir_entry(files, target) == 0;  // the rename reports a failure
}

// Returns `dir` and its ancestors as far as they are missing, the deepest first.
Result<std::vector<PathView>> find_missing_directories(const LocalPaths& paths, TrackedCall& call, PathView dir) {
  std::vector<PathView> missing;
  for (; !dir.is_root(); dir = dir.parent()) {
    auto found = paths.open(call, dir, O_PATH | O_DIRECTORY);
    if (found) break;
    if (found.error().code != ErrorCode::not_found) return std::unexpected(std::move(found.error()));
    missing.push_back(dir);
  }
  return missing;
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
  if (!entry.is_local()) return is_unsupported(result) ? 0 : result;  // FAT has no modes
  if (result < 0 || syncer_.durability() != Durability::sync) return result;
  return retry_interrupted([&] { return files_.fsync(created.get()); });
}

FlaggedResult<void> DirectoryEditor::mkdir(TrackedCall& call, PathView path, uint32_t mode) {
  if (path.is_root()) return fail(ErrorCode::already_exists, "/");
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent(call, path));
  RAGFS_RETURN_IF_ERROR(check_directory_mode(call.ctx, path, mode, /*is_root=*/false));
  const int created = make_directory(entry, mode);
  if (created == -ENOENT) return std::unexpected(paths_.lookup_error(created, path));
  struct stat status = {};
  const bool lacks_mode = created < 0 && created != -EEXIST && stat_entry(files_, entry, status) == 0;
  if (lacks_mode) call.effect = Effect::unknown;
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
  for (int attempt = 0; attempt < kMaxRaceAttempts; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const Attempt creation, try_make_directories(call, parent, mode, directories));
    if (creation == Attempt::done) return {};
  }
  // The last attempt may have lost to a process that created the same directory.
  auto found = paths_.open(call, parent, O_PATH | O_DIRECTORY);
  if (!found && found.error().code == ErrorCode::not_found) {
    return fail(
        ErrorCode::io,
        fmt::format("{}: cannot create the directory: it is a dangling symlink or keeps being removed", parent.text()));
  }
  return drop_value(found);
}

Result<DirectoryEditor::Attempt> DirectoryEditor::try_make_directories(TrackedCall& call, PathView dir, uint32_t mode,
                                                                       DirectorySyncs& directories) {
  RAGFS_ASSIGN_OR_RETURN(std::vector<PathView> missing, find_missing_directories(paths_, call, dir));
  for (; !missing.empty(); missing.pop_back()) {
    const auto entry = paths_.open_parent(call, missing.back());
    if (!entry && entry.error().code == ErrorCode::not_found) return Attempt::must_repeat;  // removed concurrently
    RAGFS_RETURN_IF_ERROR(entry);
    const int result = make_directory(*entry, mode);
    // Sync the parent also after EEXIST: a concurrent call may have created the directory and not synced it yet.
    if (syncer_.durability() == Durability::sync) directories.add(entry->dir_fd);
    // EEXIST means a concurrent mkdir, a file or a dangling symlink. The next attempt distinguishes them.
    if (result == -EEXIST || result == -ENOENT) return Attempt::must_repeat;
    if (result < 0) return fail_errno(result, missing.back());
  }
  return Attempt::done;
}

FlaggedResult<void> DirectoryEditor::remove(TrackedCall& call, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent_of_existing(call, path));
  const char* const name = entry.name.c_str();
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::acquire(files_, call, path, entry, EntryLock::Change::name));
  int result = lock->exists() ? unlink_entry(files_, entry) : -ENOENT;
  if (result == -EISDIR) {
    result = rmdir_entry(files_, entry);
    // A directory that contains only stale temporary files looks empty to users.
    if (means_not_empty(result) && temp_cleaner_.clean(entry.dir_fd, name)) result = rmdir_entry(files_, entry);
    if (result == -EEXIST) result = -ENOTEMPTY;
  }
  if (result == -ENOENT) return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
  if (result == -ENOTEMPTY) return fail(ErrorCode::directory_not_empty, std::string(path.text()), ENOTEMPTY);
  if (result < 0) return fail_errno(result, path);
  lock->close_unlinked(closer_);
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
  for (int attempt = 0; attempt < kMaxRaceAttempts; ++attempt) {
    // Files below a directory need no lock. If a compare-and-swap brings one back, it is removed again.
    RAGFS_ASSIGN_OR_RETURN(const auto lock, EntryLock::acquire(files_, call, path, entry, EntryLock::Change::name));
    int result = lock->exists() ? unlink_entry(files_, entry) : -ENOENT;
    if (result == -EISDIR) {
      RAGFS_RETURN_IF_ERROR(make_empty(call, path, entry));
      result = rmdir_entry(files_, entry);
    }
    // In a later attempt, ENOENT means that another process has finished the removal.
    if (result == -ENOENT && attempt == 0) return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
    if (result == 0 || result == -ENOENT) return syncer_.sync_parent(path, entry.dir_fd);
    // Retry if an entry was added, or if a file has replaced the directory (ENOTDIR).
    if (!means_not_empty(result) && result != -ENOTDIR) return fail_errno(result, path);
  }
  return fail(ErrorCode::directory_not_empty,
              fmt::format("{}: new entries keep appearing during the removal", path.text()), ENOTEMPTY);
}

Result<void> DirectoryEditor::make_empty(TrackedCall& call, PathView path, const NamedEntry& entry) {
  RAGFS_ASSIGN_OR_RETURN(const Path real, resolve_ancestors(paths_, call.ctx, path, entry));
  Result<void> emptied = remove_children(call, real);
  if (!emptied && emptied.error().code == ErrorCode::not_found) return {};  // removed concurrently
  return emptied;
}

// Processes one directory at a time and opens it by path, so a tree of any depth or size needs only one descriptor.
// Symlinks are unlinked like files, not descended into. `path` contains none, so a symlink in the path of a directory
// has replaced it concurrently and may lead out of the tree. Such a directory counts as removed.
Result<void> DirectoryEditor::remove_children(TrackedCall& call, PathView path) {
  std::vector<Path> pending{Path(path)};  // a stack; a directory is removed after its subdirectories
  while (true) {
    const Path dir_path = pending.back();
    const bool is_top = pending.size() == 1;
    auto subdirs = unlink_files(call, dir_path);
    if (!subdirs && subdirs.error().code == ErrorCode::not_found && !is_top) {
      pending.pop_back();  // removed concurrently
      continue;
    }
    RAGFS_RETURN_IF_ERROR(subdirs);
    if (!subdirs->empty()) {
      std::ranges::move(*subdirs, std::back_inserter(pending));
      continue;
    }
    if (is_top) return {};
    RAGFS_ASSIGN_OR_RETURN(const Attempt removal, remove_if_empty(call, dir_path));
    if (removal == Attempt::done) pending.pop_back();
  }
}

Result<DirectoryEditor::Attempt> DirectoryEditor::remove_if_empty(TrackedCall& call, PathView dir_path) {
  const auto entry = paths_.open_parent_of_existing(call, dir_path);
  if (!entry && entry.error().code == ErrorCode::not_found) return Attempt::done;
  RAGFS_RETURN_IF_ERROR(entry);
  if (entry->via_symlink) return Attempt::done;  // see remove_children()
  const int result = rmdir_entry(files_, *entry);
  if (result == 0) call.effect = Effect::partial;
  // After ENOTDIR, the next pass over the parent unlinks the file that has replaced the directory.
  if (result == 0 || result == -ENOENT || result == -ENOTDIR) return Attempt::done;
  if (!means_not_empty(result)) return fail_errno(result, dir_path);
  if (call.ctx.deadline.expired()) return fail_removal_deadline(dir_path);
  return Attempt::must_repeat;
}

Result<std::vector<Path>> DirectoryEditor::unlink_files(TrackedCall& call, PathView dir_path) {
  // The directory's lock file goes last, because upstream's module sees no other sign of the lock.
  bool keeps_lock_file = true;
  // A file system may skip entries if the directory changes while it is read. Repeat until a pass removes nothing.
  while (true) {
    // Opens it for each pass, because sshfs cannot rewind a directory.
    RAGFS_ASSIGN_OR_RETURN(auto opened, paths_.open(call, dir_path, O_RDONLY | O_DIRECTORY));
    if (opened.via_symlink) return fail(ErrorCode::not_found, std::string(dir_path.text()), ENOENT);
    const int dir_fd = opened.fd.get();
    RAGFS_ASSIGN_OR_RETURN(UnlinkPass pass, run_unlink_pass(call, dir_path, dir_fd, keeps_lock_file));
    if (!pass.removed_any) {
      const bool only_lock_file_remains = pass.kept_lock_file && pass.subdirs.empty();
      if (!only_lock_file_remains) return std::move(pass.subdirs);
      keeps_lock_file = false;
    }
  }
}

Result<DirectoryEditor::UnlinkPass> DirectoryEditor::run_unlink_pass(TrackedCall& call, PathView dir_path, int dir_fd,
                                                                     bool keeps_lock_file) {
  const FileSystemKind kind = paths_.root().file_system_of(dir_fd);
  UnlinkPass pass;
  DirReader reader(files_, dir_fd);
  while (const char* const name = reader.next()) {
    if (call.ctx.deadline.expired()) return fail_removal_deadline(dir_path);
    RAGFS_RETURN_IF_ERROR(check_lock(call.ctx));
    if (kind != FileSystemKind::local && is_silly_rename(name)) continue;  // left to rmdir_entry()
    if (keeps_lock_file && std::string_view(name) == kDirectoryLock) {
      pass.kept_lock_file = true;
      continue;
    }
    RAGFS_RETURN_IF_ERROR(unlink_child(call, dir_path, dir_fd, name, pass));
  }
  if (reader.error() < 0) return fail_errno(reader.error(), dir_path);
  return pass;
}

Result<void> DirectoryEditor::unlink_child(TrackedCall& call, PathView dir_path, int dir_fd, const char* name,
                                           UnlinkPass& pass) {
  const int result = unlink_file(files_, paths_.root().file_system_of(dir_fd), dir_fd, name);
  if (result == 0) {
    pass.removed_any = true;
    call.effect = Effect::partial;
    return {};
  }
  if (result == -ENOENT) return {};  // removed concurrently
  auto child = Path::join(dir_path, name);
  if (result != -EISDIR) return fail_errno(result, child ? child->view() : dir_path);
  if (child && !TempNames::is_temp(name)) {
    pass.subdirs.push_back(std::move(*child));
    return {};
  }
  // This subdirectory cannot be reached by its path, which is too long or has a reserved name.
  call.effect = Effect::partial;
  const int removed = remove_by_flattening(files_, temp_names_, call.ctx.deadline, dir_fd, name);
  if (removed < 0 && removed != -ENOENT) return fail_errno(removed, dir_path);
  pass.removed_any = true;
  return {};
}

FlaggedResult<void> DirectoryEditor::rename(TrackedCall& call, PathView from, PathView to, RenameSource allowed) {
  struct stat source = {};
  NamedEntry old_entry;
  if (!from.is_root()) {
    RAGFS_ASSIGN_OR_RETURN(old_entry, paths_.find_entry(call, from, source));
  }
  if (allowed == RenameSource::file && (from.is_root() || S_ISDIR(source.st_mode))) {
    return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory; replace moves files", from.text()));
  }
  if (from == to) return {};
  if (from.is_root() || (S_ISDIR(source.st_mode) && to.is_within(from))) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()), EINVAL);
  }
  // An ancestor of the source cannot be replaced, because it still contains the source.
  if (from.is_within(to)) return fail(ErrorCode::directory_not_empty, std::string(to.text()), ENOTEMPTY);
  RAGFS_ASSIGN_OR_RETURN(auto new_entry, paths_.open_parent(call, to));
  // The two durabilities differ only if one name is that of a lock file, which needs no sync. The stricter one applies.
  const Durability durability = std::max(syncer_.durability_of(from), syncer_.durability_of(to));
  return rename_entry(call, {from, old_entry, source, to, new_entry, durability});
}

bool DirectoryEditor::is_unfinished_move(const Context& ctx, PathView from, PathView to) const {
  TrackedCall call{ctx};
  const auto target = paths_.open_parent(call, to);
  return target && StepwiseMove::was_interrupted(files_, from, *target);
}

Result<void> DirectoryEditor::rename_entry(const TrackedCall& call, const Move& move) {
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::acquire_both(files_, call, move.from, move.old_entry, move.new_entry));
  if (are_hard_links(files_, move.old_entry, move.source, move.new_entry)) {
    // rename(2) would succeed without removing either name.
    const int result = unlink_entry(files_, move.old_entry);
    if (result < 0) return fail_errno(result, move.from);
    return syncer_.sync_parent(move.from, move.old_entry.dir_fd);
  }
  RAGFS_RETURN_IF_ERROR(with_effect(Effect::none, sync_before_replacing(move)));
  RAGFS_RETURN_IF_ERROR(rename_or_move_stepwise(call.ctx, move));
  lock.reset();

  if (move.durability != Durability::sync) return {};
  DirectorySyncs directories(syncer_);
  directories.add(move.new_entry.dir_fd);
  directories.add(move.old_entry.dir_fd);
  return check_synced(directories.flush(), move.to);
}

Result<void> DirectoryEditor::sync_before_replacing(const Move& move) {
  if (move.durability == Durability::none || !S_ISREG(move.source.st_mode)) return {};
  struct stat target = {};
  const int found = stat_entry(files_, move.new_entry, target);
  if (found == -ENOENT) return {};  // a rename to a new name destroys no data
  if (found < 0) return fail_errno(found, move.to);

  const OwnedFd fd = open_entry(files_, move.old_entry, O_RDONLY);
  // A file that cannot be opened cannot be synced on its own, so sync its whole file system.
  if (fd.get() == -EACCES) return check_synced(syncer_.sync_device(move.source.st_dev), move.from);
  if (!fd) return fail_errno(fd.get(), move.from);
  return check_synced(syncer_.sync_file(fd.get()), move.from);
}

bool DirectoryEditor::endangers_target(const Move& move) {
  if (move.new_entry.is_local() || S_ISDIR(move.source.st_mode)) return false;
  struct stat target = {};
  if (stat_entry(files_, move.new_entry, target) == -ENOENT) return false;
  if (target.st_ino == move.source.st_ino) return false;  // only the case of the name changes
  return !rename_probe_.may_replace(move.to, move.new_entry).value_or(false);
}

Result<void> DirectoryEditor::rename_or_move_stepwise(const Context& ctx, const Move& move) {
  const NamedEntry& target = move.new_entry;
  const bool is_directory = S_ISDIR(move.source.st_mode);
  const auto rename_once = [&] {
    return files_.renameat2(move.old_entry.dir_fd, move.old_entry.name.c_str(), target.dir_fd, target.name.c_str(), 0);
  };
  const bool was_target_removed =
      is_directory && target.file_system == FileSystemKind::smb && remove_empty_target(files_, move.source, target);
  const bool takes_steps = endangers_target(move);
  int result = takes_steps ? replace_in_steps(files_, target.dir_fd, target.name.c_str(), rename_once)
                           : retry_interrupted(rename_once);
  if (is_directory) paths_.root().note_new_directory();
  if (result == 0) return {};
  // SFTP and SMB have no separate error for a target directory that is not empty.
  const bool is_refused = is_directory && !target.is_local() && (result == -EPERM || result == -EACCES);
  if (is_refused && has_live_entries(files_, target)) result = -ENOTEMPTY;
  if (!means_not_empty(result) && result != -EXDEV) {
    struct stat status = {};
    const bool is_target_gone = was_target_removed || (takes_steps && stat_entry(files_, target, status) < 0);
    return with_effect(is_target_gone ? Effect::partial : Effect::none, fail_rename(result, move.from, move.to));
  }

  // Continue an interrupted move. This comes first, because the TempCleaner could delete the move's marker.
  if (is_directory && StepwiseMove::was_interrupted(files_, move.from, target)) return move_stepwise(ctx, move);
  // A target directory that contains only stale temporary files looks empty to users.
  if (temp_cleaner_.clean(target.dir_fd, target.name.c_str())) result = retry_interrupted(rename_once);
  if (result == -EXDEV) return move_stepwise(ctx, move);  // the kernel cannot rename between the two locations
  if (result < 0) return fail_rename(result, move.from, move.to);
  return {};
}

Result<void> DirectoryEditor::move_stepwise(const Context& ctx, const Move& move) {
  StepwiseMove stepwise(files_, temp_names_, syncer_, move.durability, ctx, move.from, move.to);
  return stepwise.run(move.old_entry, move.source, move.new_entry);
}

}  // namespace ragfs
