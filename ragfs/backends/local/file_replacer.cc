#include "ragfs/backends/local/file_replacer.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>

#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr size_t kMaxStagedFiles = 64;   // each holds two descriptors
constexpr int kMaxPublishAttempts = 64;  // another process may keep creating and removing the target

// Returns whether a failure to create, prepare or rename a temporary file leaves a rewrite in place possible.
bool allows_rewrite(int negated_errno) {
  switch (-negated_errno) {
    case EACCES:      // unwritable directory, unreadable file
    case EPERM:       // another user's file, sticky directory, privileged attribute
    case EINVAL:      // owner or ACL entry outside this user namespace
    case EOPNOTSUPP:  // attribute that cannot be set
    case ENOSYS:      // a FUSE file system without this operation
    case E2BIG:       // more attributes than the kernel can list
    case EBUSY:       // bind-mounted file
    case EROFS:       // the same, in a read-only directory
      return true;
    default: return false;
  }
}

std::unexpected<Error> fail_copy_deadline(PathView path) {
  return fail(ErrorCode::timeout, fmt::format("{}: deadline exceeded during a copy", path.text()));
}

// Gives `temp` a name that was free. `was_rechecked`: it was still free after `temp` had been written.
// Returns 0, -EEXIST if the caller must look at the name again, or another negated errno.
int rename_to_free_name(TempFile& temp, const NamedEntry& entry, bool was_rechecked) {
  const char* const name = entry.name.c_str();
  // A missing file cannot be locked, so the rename must not replace one that has appeared since.
  int result = temp.try_rename(name, /*exclusive=*/true);
  if (!is_unsupported(result)) return result;
  // Without an exclusive rename, look for such a file once more, and then use a plain rename.
  if (!was_rechecked) return -EEXIST;
  result = temp.try_rename(name, /*exclusive=*/false);
  if (!is_unsupported(result)) return result;
  return temp.rename_exclusively(name, entry.file_system);  // falls back to a link or a copy
}

}  // namespace

mode_t mode_of_copy(mode_t original) {
  const mode_t withheld = ((original & S_IRGRP) == 0 ? S_IRWXG : 0) | ((original & S_IROTH) == 0 ? S_IRWXO : 0);
  return kNewFileMode & ~withheld;
}

Result<void> FileReplacer::check_writable(PathView path, const Target& target) const {
  RAGFS_RETURN_IF_ERROR(check_regular_file(path, target.status));
  if (::geteuid() == 0) return {};
  // A rename needs only write permission on the directory, but a read-only file must not be replaced.
  const int result = retry_interrupted(
      [&] { return files_.faccessat(target.entry.dir_fd, target.entry.name.c_str(), W_OK, AT_EACCESS); });
  if (result < 0 && result != -ENOENT) return fail_errno(result, path);
  return {};
}

Result<std::unique_ptr<TempFile>> FileReplacer::make_temp(PathView path, const Target& target, mode_t new_mode) const {
  if (target.exists) {
    RAGFS_RETURN_IF_ERROR(check_writable(path, target));
    // A rename would separate the file from its hard links. A lock file must not change any other file.
    if (target.status.st_nlink > 1 && !is_lock_file_name(path.name())) return nullptr;
    RAGFS_ASSIGN_OR_RETURN(const bool may_replace, rename_probe_.may_replace(path, target.entry));
    if (!may_replace) return nullptr;
  }
  auto temp = std::make_unique<TempFile>(files_, temp_names_, target.entry.dir_fd,
                                         target.exists ? mode_t{S_IRUSR | S_IWUSR} : new_mode);
  if (temp->fd() == -ENOENT) {
    Error error = paths_.lookup_error(-ENOENT, path);  // reports a removed root
    if (error.code == ErrorCode::not_found) error.message = paths_.host_path(path.parent());
    return std::unexpected(std::move(error));
  }
  int result = std::min(temp->fd(), 0);
  if (result == 0 && target.exists) result = copy_metadata(files_, target, temp->fd());
  if (result == 0) return temp;
  if (target.exists && allows_rewrite(result)) return nullptr;
  return fail_errno(result, path);
}

Result<FileReplacer::Staged> FileReplacer::stage(TrackedCall& call, PathView path, Target target,
                                                 const DataSource& data, mode_t new_mode, bool compared) {
  RAGFS_ASSIGN_OR_RETURN(auto temp, make_temp(path, target, new_mode));
  Staged staged{.path = path, .target = std::move(target), .temp = std::move(temp), .compared = compared, .result = {}};
  if (staged.temp == nullptr) {
    // The source may be another file of the volume. Reading it under the lock could deadlock with an opposite copy.
    // A copy has already read its first part.
    const bool reads_first = !staged.target.entry.is_local() && data.size > kLocalWritePartBytes;
    Spool spool;
    if (reads_first) RAGFS_RETURN_IF_ERROR(append_to_spool(data, spool));
    EntryLock::Held lock;
    if (!compared) {  // a compare-and-swap already holds it
      RAGFS_ASSIGN_OR_RETURN(lock,
                             EntryLock::acquire(files_, call, path, staged.target.entry, EntryLock::Change::contents));
    }
    RAGFS_ASSIGN_OR_RETURN(staged.result,
                           in_place_.rewrite(call, path, staged.target, reads_first ? source_of(spool) : data));
    return staged;
  }
  for (uint64_t offset = 0; offset < data.size; offset += kLocalWritePartBytes) {
    if (offset > 0 && call.ctx.should_stop()) return fail_at(ErrorCode::timeout, path);
    RAGFS_ASSIGN_OR_RETURN(const Bytes part, data.read(offset, std::min(kLocalWritePartBytes, data.size - offset)));
    const int error = write_fully(files_, staged.temp->fd(), part.view()).error;
    if (error != 0) return fail_errno(error, path);
  }
  staged.result.bytes = data.size;
  if (is_lock_file_name(path.name())) return staged;  // compared by its content, never by its version
  // The mtime that the kernel sets is too coarse to give every write a different version.
  const int result = advance_mtime(files_, staged.target.entry.file_system, staged.temp->fd(), staged.target.status);
  if (result < 0) return fail_errno(result, path);
  return staged;
}

Result<FileReplacer::Staged> FileReplacer::stage_write(TrackedCall& call, PathView path, const DataSource& data,
                                                       WriteFlag flag, mode_t new_mode) {
  if (flag == WriteFlag::create_new) return stage_new_file(call, path, data, new_mode);
  auto target = paths_.find_target(call, path);
  if (!target) {
    // WriteFlag::truncate needs an existing file, and no file exists below another file.
    if (flag == WriteFlag::truncate && target.error().code == ErrorCode::not_a_directory) {
      return fail(ErrorCode::not_found, std::string(path.text()), ENOTDIR);
    }
    return std::unexpected(std::move(target.error()));
  }
  if (!target->exists && flag == WriteFlag::truncate) {
    return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
  }
  return stage(call, path, std::move(*target), data, new_mode);
}

Result<FileReplacer::Staged> FileReplacer::stage_new_file(TrackedCall& call, PathView path, const DataSource& data,
                                                          mode_t new_mode) {
  if (path.is_root()) return fail(ErrorCode::already_exists, "/");
  RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent(call, path));
  revalidate_in_daemon(files_, entry);
  struct stat status = {};
  int found = stat_entry(files_, entry, status);
  if (found == 0 && is_lock_file_name(path.name()) && !may_be_lock_file(status)) found = clear_lock_name(entry);
  if (found == 0) return fail(ErrorCode::already_exists, std::string(path.text()), EEXIST);
  if (found != -ENOENT) return std::unexpected(paths_.lookup_error(found, path));
  auto staged = stage(call, path, Target{.entry = std::move(entry), .exists = false, .status = {}}, data, new_mode);
  if (staged) staged->exclusive = true;
  return staged;
}

// First step of a copy: creates the parents of `to` and copies `from` to a temporary file, which
// commit() renames. Starts again if the source changes meanwhile. Staged::temp is null if nothing is left to rename:
// `from` equals `to`, or the target was rewritten in place.
Result<FileReplacer::Staged> FileReplacer::stage_copy(TrackedCall& call, PathView from, PathView to,
                                                      DirectorySyncs& directories) {
  RAGFS_ASSIGN_OR_RETURN(auto source, paths_.open_file(call, from, O_RDONLY));
  Staged staged{.path = to, .target = {}, .temp = nullptr, .result = {}};
  if (from == to) {
    staged.result = result_of_write(static_cast<uint64_t>(source.status.st_size), source.status, source.via_symlink);
    return staged;
  }
  if (call.ctx.deadline.expired()) return fail_copy_deadline(from);
  RAGFS_RETURN_IF_ERROR(editor_.make_parents(call, to, kDefaultDirMode, directories));
  RAGFS_ASSIGN_OR_RETURN(staged.target, paths_.find_target(call, to));

  for (int attempt = 0; attempt < reader_.snapshot_attempts(); ++attempt) {
    if (call.ctx.deadline.expired()) return fail_copy_deadline(from);
    RAGFS_ASSIGN_OR_RETURN(auto temp, make_temp(to, staged.target, mode_of_copy(source.status.st_mode)));
    if (temp == nullptr) {
      // The target must be overwritten in place instead of through a temporary file. That cannot be undone if the
      // source changes during the copy, so read the whole source first.
      RAGFS_ASSIGN_OR_RETURN(const auto content, reader_.read_snapshot(call, from, {}));
      return stage(call, to, std::move(staged.target), source_of(content.data.view()));
    }
    // The first attempt takes no lock, because the source rarely changes and has_changed() detects it if it does.
    // A retry holds the source's RewriteLock, so that in-place rewrites cannot make it fail again. block_rewrites()
    // also refreshes `source.status`, which provides the size to copy and the state that has_changed() compares with.
    std::unique_ptr<RewriteLock> lock;
    if (attempt > 0) {
      RAGFS_ASSIGN_OR_RETURN(lock, reader_.block_rewrites(call.ctx, from, source));
    }
    RAGFS_ASSIGN_OR_RETURN(const Copied copied, try_copy(from, source, to, *temp));
    if (copied == Copied::source_changed) continue;
    staged.result.bytes = static_cast<uint64_t>(source.status.st_size);
    staged.temp = std::move(temp);
    return staged;
  }
  return fail(ErrorCode::io,
              fmt::format("{}: changed while it was copied, {} times; retry when no other program is writing to it",
                          from.text(), reader_.snapshot_attempts()));
}

Result<FileReplacer::Copied> FileReplacer::try_copy(PathView from, const OpenFile& source, PathView to,
                                                    TempFile& temp) {
  const int copied = copy_bytes(files_, source.fd.get(), temp.fd(), static_cast<uint64_t>(source.status.st_size));
  const bool has_shrunk = copied == -ENODATA;
  if (copied < 0 && !has_shrunk) return fail_errno(copied, to);
  RAGFS_PAUSE_POINT("localfs.copied");
  RAGFS_ASSIGN_OR_RETURN(const bool changed, reader_.has_changed(from, source));
  if (has_shrunk || changed) return Copied::source_changed;
  // The mtime that the kernel sets is too coarse to give every copy a different version.
  if (const int result = update_mtime(files_, temp.fd()); result < 0) return fail_errno(result, to);
  return Copied::completely;
}

int FileReplacer::clear_lock_name(const NamedEntry& entry) const {
  // Without this lock, a second process could remove the lock file that the first one has created since.
  WriteOnlyLock lock(files_, entry.dir_fd, hash64(entry.name));
  struct stat status = {};
  int result = lock.try_lock();
  if (result == 0) result = stat_entry(files_, entry, status);
  if (result < 0 || may_be_lock_file(status)) return result == -EAGAIN ? 0 : result;
  if (S_ISDIR(status.st_mode) || S_ISREG(status.st_mode)) {  // it may contain a user's data
    const std::string visible = fmt::format("not-a-lock-{:016x}", random_u64());
    result = files_.renameat2(entry.dir_fd, entry.name.c_str(), entry.dir_fd, visible.c_str(), 0);
  } else {
    result = files_.unlinkat(entry.dir_fd, entry.name.c_str(), 0);
  }
  return result < 0 ? result : -ENOENT;
}

Result<FileReplacer::Placement> FileReplacer::rename_into_place(const TrackedCall& call, Staged& staged,
                                                                EntryLock::Held& lock) {
  TempFile& temp = *staged.temp;
  // The sync of the temporary file may have outlasted the path lock.
  RAGFS_RETURN_IF_ERROR(check_lock(call.ctx));
  const NamedEntry& entry = staged.target.entry;
  if (!entry.is_local()) {
    // The server may reject the data only now.
    if (const int closed = temp.close(); closed < 0) return fail_errno(closed, staged.path);
    if (!staged.compared) {
      RAGFS_ASSIGN_OR_RETURN(lock, EntryLock::acquire(files_, call, staged.path, entry, EntryLock::Change::name));
    }
  }
  if (staged.exclusive) {
    const int result = temp.rename_exclusively(entry.name.c_str(), entry.file_system);
    if (result < 0) return fail_errno(result, staged.path);
  } else {
    RAGFS_ASSIGN_OR_RETURN(const Placement placement, replace_or_create(call, staged, lock));
    if (placement == Placement::needs_rewrite) return Placement::needs_rewrite;
  }
  const bool may_be_copy = !temp.was_renamed() && temp.fd() >= 0;
  if (may_be_copy && syncer_.durability_of(staged.path) != Durability::none) {
    RAGFS_RETURN_IF_ERROR(check_synced(syncer_.sync_file(temp.fd()), staged.path));
  }
  return Placement::renamed;
}

Result<FileReplacer::Placement> FileReplacer::replace_or_create(const TrackedCall& call, Staged& staged,
                                                                EntryLock::Held& lock) {
  const NamedEntry& entry = staged.target.entry;
  // A conditional write always takes the lock, because EntryLock::acquire() checks the condition.
  bool exists = staged.target.exists || call.condition.is_set();
  for (int attempt = 0; attempt < kMaxPublishAttempts; ++attempt) {
    const bool may_exist = exists || attempt > 0;
    if (may_exist && !staged.compared && lock == nullptr) {
      RAGFS_ASSIGN_OR_RETURN(lock, EntryLock::acquire(files_, call, staged.path, entry, EntryLock::Change::name));
    }
    if (lock != nullptr) exists = lock->exists();
    if (exists) {
      RAGFS_ASSIGN_OR_RETURN(const bool may_replace, rename_probe_.may_replace(staged.path, entry));
      if (!may_replace) return Placement::needs_rewrite;
      const int result = staged.temp->try_rename(entry.name.c_str(), /*exclusive=*/false);
      if (result == 0) return Placement::renamed;
      if (allows_rewrite(result)) return Placement::needs_rewrite;
      return fail_errno(result, staged.path);
    }
    const int result = rename_to_free_name(*staged.temp, entry, /*was_rechecked=*/lock != nullptr);
    if (result == 0) return Placement::renamed;
    if (result != -EEXIST) return fail_errno(result, staged.path);
    lock.reset();
  }
  return fail_errno(-EEXIST, staged.path);
}

Result<WriteResult> FileReplacer::publish(TrackedCall& call, Staged& staged, DirectorySyncs& directories) {
  if (staged.temp == nullptr) return std::move(staged.result);
  const PathView path = staged.path;
  const NamedEntry& entry = staged.target.entry;
  TempFile& temp = *staged.temp;
  RAGFS_PAUSE_POINT("localfs.before_rename");
  // The EntryLock does not exclude other programs, which may have written during the sync.
  if (staged.compared) {
    struct stat now = {};
    const int found = stat_entry(files_, entry, now);
    if (found < 0 && found != -ENOENT) return fail_errno(found, path);
    if (found < 0 || !same_state(staged.target.status, now)) {
      return fail(ErrorCode::would_block, std::string(path.text()), EAGAIN);
    }
  }
  EntryLock::Held lock;
  RAGFS_ASSIGN_OR_RETURN(const Placement placement, rename_into_place(call, staged, lock));
  if (placement == Placement::needs_rewrite) {
    if (!entry.is_local() && !staged.compared) {
      lock.reset();
      RAGFS_ASSIGN_OR_RETURN(lock, EntryLock::acquire(files_, call, path, entry, EntryLock::Change::contents));
    }
    if (const int opened = temp.reopen(); opened < 0) return fail_errno(opened, path);
    const auto read = [&](uint64_t offset, uint64_t size) { return read_at(files_, path, temp.fd(), offset, size); };
    call.flags.aliased = true;  // a bind-mounted file has another name
    return in_place_.rewrite(call, path, staged.target, {staged.result.bytes, read});
  }
  Result<WriteResult> written = with_effect(Effect::unknown, close_published(staged));
  if (lock != nullptr) lock->close_unlinked(closer_);
  lock.reset();
  // A listing may have found temporary files of a crashed process here. Removing them changes the directory's times,
  // so it is left to the next write, which invalidates the cached times anyway.
  if (temp_cleaner_.unmark(path.parent())) temp_cleaner_.clean(entry.dir_fd, ".");
  if (written && syncer_.durability_of(path) == Durability::sync) directories.add(entry.dir_fd);
  return written;
}

Result<WriteResult> FileReplacer::close_published(Staged& staged) {
  const NamedEntry& entry = staged.target.entry;
  // The rename changed the ctime, which is part of the version.
  struct stat status = {};
  int result = entry.is_local() ? stat_fd(files_, staged.temp->fd(), status) : 0;
  const int closed = staged.temp->close();
  if (result == 0) result = closed;
  if (result < 0) return fail_errno(result, staged.path);
  if (!entry.is_local() && stat_entry(files_, entry, status) < 0) {  // another host has already removed the file
    return WriteResult{.bytes = staged.result.bytes, .meta = {.size = staged.result.bytes, .is_exact = false}};
  }
  return result_of_write(staged.result.bytes, status, entry.via_symlink);
}

std::vector<Result<WriteResult>> FileReplacer::commit(TrackedCall& call, std::span<Result<Staged>> batch,
                                                      DirectorySyncs& directories) {
  // The contents must reach the disk before the name does. Otherwise a power cut can leave an empty file.
  std::vector<Result<Staged>*> unsynced;
  std::vector<int> fds;
  for (Result<Staged>& staged : batch) {
    if (!staged || staged->temp == nullptr || syncer_.durability_of(staged->path) == Durability::none) continue;
    unsynced.push_back(&staged);
    fds.push_back(staged->temp->fd());
  }
  const std::vector<int> synced = syncer_.sync_files(fds);
  for (size_t i = 0; i < unsynced.size(); ++i) {
    Result<Staged>& staged = *unsynced[i];
    if (auto checked = with_effect(Effect::none, check_synced(synced[i], staged->path)); !checked) {
      staged = std::unexpected(checked.error());
    }
  }
  std::vector<Result<WriteResult>> results;
  for (Result<Staged>& staged : batch) {
    results.push_back(staged ? call.finish(publish(call, *staged, directories)) : std::unexpected(staged.error()));
  }
  const int flushed = directories.flush();
  for (size_t i = 0; flushed < 0 && i < batch.size(); ++i) {
    if (results[i]) results[i] = std::unexpected(check_synced(flushed, batch[i]->path).error());
  }
  return results;
}

Result<WriteResult> FileReplacer::commit_one(TrackedCall& call, Result<Staged> staged) {
  DirectorySyncs directories(syncer_);
  return std::move(commit(call, {&staged, 1}, directories).front());
}

std::vector<Result<WriteResult>> FileReplacer::commit_many(TrackedCall& call, size_t count, size_t max_batch,
                                                           const StageItem& stage_item) {
  if (syncer_.durability() == Durability::none) max_batch = 1;  // batches only serve to combine syncs
  bool any_alias = call.flags.aliased;
  std::vector<Result<WriteResult>> results;
  while (results.size() < count) {
    DirectorySyncs directories(syncer_);
    std::vector<Result<Staged>> batch;
    for (bool needs_own_batch = false;
         !needs_own_batch && batch.size() < max_batch && results.size() + batch.size() < count;) {
      any_alias = std::exchange(call.flags.aliased, false) || any_alias;
      Result<Staged> staged = stage_item(results.size() + batch.size(), directories);
      // Two kinds of item end the batch and are staged again alone. An item reached through a link may depend on an
      // uncommitted one. A failed item may have lacked the disk space or the descriptors that the batch holds.
      needs_own_batch = !staged || call.flags.aliased;
      if (!needs_own_batch || batch.empty()) batch.push_back(std::move(staged));
    }
    std::ranges::move(commit(call, batch, directories), std::back_inserter(results));
  }
  call.flags.aliased = call.flags.aliased || any_alias;
  return results;
}

Result<WriteResult> FileReplacer::write_from(TrackedCall& call, PathView path, const DataSource& source, WriteFlag flag,
                                             mode_t new_mode) {
  return commit_one(call, stage_write(call, path, source, flag, new_mode));
}

std::vector<Result<WriteResult>> FileReplacer::write_many(TrackedCall& call, std::span<const WriteItem> items) {
  return commit_many(call, items.size(), kMaxStagedFiles, [&](size_t i, DirectorySyncs& /*directories*/) {
    return stage_write(call, items[i].path, source_of(items[i].data), WriteFlag::create, kNewFileMode);
  });
}

std::vector<Result<WriteResult>> FileReplacer::copy_many(TrackedCall& call, std::span<const CopyItem> items) {
  const size_t max_batch = items.size() > 1 && are_independent(items) ? kMaxStagedFiles : 1;
  return commit_many(call, items.size(), max_batch, [&](size_t i, DirectorySyncs& directories) {
    return stage_copy(call, items[i].from, items[i].to, directories);
  });
}

Result<std::optional<LockedFile>> FileReplacer::lock_if_equal(TrackedCall& call, PathView path,
                                                              std::string_view expected) const {
  auto target = paths_.find_target(call, path);
  if (!target && !is_absence(target.error().code)) return std::unexpected(std::move(target.error()));
  if (!target || !target->exists) return std::nullopt;
  RAGFS_RETURN_IF_ERROR(check_regular_file(path, target->status));
  // This opens the file for writing, which also checks the permission.
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::try_acquire_contents(files_, call, path, target->entry));
  if (lock == nullptr || static_cast<uint64_t>(lock->status().st_size) != expected.size()) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(auto content, read_at(files_, path, lock->fd(), 0, expected.size()));
  if (content.view() != expected) return std::nullopt;
  target->status = lock->status();
  return LockedFile{.target = *std::move(target), .lock = std::move(lock)};
}

Result<bool> FileReplacer::swap_while_open(TrackedCall& call, PathView path, LockedFile& file,
                                           std::string_view replacement) {
  // The lock that excludes other hosts keeps the file open, so a rename must not replace it.
  if (file.target.status.st_nlink <= 1 || !is_lock_file_name(path.name())) {
    RAGFS_RETURN_IF_ERROR(in_place_.rewrite(call, path, file.target, source_of(replacement)));
    return true;
  }
  // A lock file must not change its hard links. The swap fails if another process takes the name in between.
  const NamedEntry& entry = file.target.entry;
  const int removed = unlink_file(files_, entry.file_system, entry.dir_fd, entry.name.c_str());
  if (removed < 0) return fail_errno(removed, path);
  file.lock.reset();
  const Result<WriteResult> created = write_from(call, path, source_of(replacement), WriteFlag::create_new);
  if (!created && created.error().code == ErrorCode::already_exists) return false;
  RAGFS_RETURN_IF_ERROR(created);
  return true;
}

FlaggedResult<bool> FileReplacer::compare_and_swap(TrackedCall& call, PathView path, std::string_view expected,
                                                   std::optional<std::string_view> replacement) {
  RAGFS_ASSIGN_OR_RETURN(std::optional<LockedFile> found, lock_if_equal(call, path, expected));
  if (!found) return false;
  const NamedEntry& entry = found->target.entry;
  if (!replacement) {
    const int result = unlink_file(files_, entry.file_system, entry.dir_fd, entry.name.c_str());
    if (result == -ENOENT) return false;
    if (result < 0) return fail_errno(result, path);
    found->lock->note_unlinked();
    RAGFS_RETURN_IF_ERROR(syncer_.sync_parent(path, entry.dir_fd));
    return true;
  }
  const bool is_token = is_lock_file_name(path.name()) && found->target.status.st_nlink == 1;
  const auto overwrite_token = [&]() -> FlaggedResult<bool> {
    const WriteProgress progress = pwrite_fully(files_, found->lock->fd(), *replacement, 0);
    if (progress.error != 0) return fail_errno(progress.error, path);
    return true;
  };
  // Renews a path lock in place. A rename would make ext4 write the file to disk each time.
  if (is_token && entry.is_local() && replacement->size() == expected.size()) return overwrite_token();
  RAGFS_PAUSE_POINT("localfs.compared");
  if (!entry.is_local() && !found->lock->excludes_hosts_by_name()) {
    return swap_while_open(call, path, *found, *replacement);
  }
  // `found` keeps the directory open, because the lock uses it.
  Target target{.entry = {.dir_fd = entry.dir_fd,
                          .name = entry.name,
                          .via_symlink = entry.via_symlink,
                          .file_system = entry.file_system},
                .exists = true,
                .status = found->target.status};
  Result<Staged> staged =
      stage(call, path, std::move(target), source_of(*replacement), kNewFileMode, /*compared=*/true);
  if (!entry.is_local()) found->lock->close_file();
  auto written = commit_one(call, std::move(staged));
  if (!written && written.error().code == ErrorCode::not_found) return false;  // its directory was removed
  // An adopter's longer token fits into the file's block. A shorter one would need a truncation, which a kill can omit.
  const bool is_full = !written && written.error().code == ErrorCode::full;
  if (is_full && is_token && replacement->size() > expected.size()) return overwrite_token();
  RAGFS_RETURN_IF_ERROR(written);
  return true;
}

}  // namespace ragfs
