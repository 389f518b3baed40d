// Whole-file writes of localfs. Each takes two steps, alone or in a batch:
// 1. stage() writes the data to a temporary file in the target's directory.
// 2. commit() syncs that file (Durability::atomic and sync), renames it over the target with publish(), and syncs the
//    directory (Durability::sync only). A batch syncs its files together, and then its directories.
//
// A rename cannot replace a file that has hard links or whose metadata cannot be copied; see also allows_rewrite().
// make_temp() then returns null, and stage() rewrites the target in place. Such a write is complete after step 1, and
// its Staged::temp is null. If only the rename fails, publish() does the rewrite.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>

#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr size_t kMaxStagedFiles = 64;   // each holds two descriptors
constexpr int kMaxPublishAttempts = 64;  // another process may keep creating and removing the target
constexpr uint64_t kWritePartBytes = 4 << 20;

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

// Writes the bytes [begin, end) of `data` to the same offsets of `fd`.
Result<void> write_range(PosixFiles& files, PathView path, int fd, const DataSource& data, uint64_t begin,
                         uint64_t end) {
  for (uint64_t offset = begin; offset < end; offset += kWritePartBytes) {
    const Result<Bytes> part = data.read(offset, std::min(kWritePartBytes, end - offset));
    if (!part) return std::unexpected(part.error());
    const int error = pwrite_fully(files, fd, part->view(), static_cast<off_t>(offset)).error;
    if (error != 0) return fail_errno(error, path);
  }
  return {};
}

// Extends the file first, so that a full disk usually leaves the old contents intact.
Result<void> overwrite(PosixFiles& files, PathView path, int fd, off_t old_size, const DataSource& data) {
  const uint64_t overlap = std::min(static_cast<uint64_t>(old_size), data.size);
  if (Result<void> extended = write_range(files, path, fd, data, overlap, data.size); !extended) {
    (void)files.ftruncate(fd, old_size);
    return extended;
  }
  Result<void> written = write_range(files, path, fd, data, 0, overlap);
  if (!written || static_cast<off_t>(data.size) >= old_size) return written;
  const int result = retry_interrupted([&] { return files.ftruncate(fd, static_cast<off_t>(data.size)); });
  return result < 0 ? fail_errno(result, path) : Result<void>();
}

WriteResult result_of_write(uint64_t bytes, const struct stat& status, bool via_symlink) {
  WriteResult written{.bytes = bytes, .meta = meta_of(status, via_symlink)};
  // After a concurrent append, the metadata does not describe the caller's data.
  if (written.meta.size != bytes) written.meta.cacheable = false;
  return written;
}

}  // namespace

Result<void> LocalFileSystem::check_writable(PathView path, const Target& target) const {
  if (auto regular = check_regular_file(path, target.status); !regular) return regular;
  if (::geteuid() == 0) return {};
  // A rename needs only write permission on the directory, but a read-only file must not be replaced.
  const int result = retry_interrupted(
      [&] { return files_.faccessat(target.entry.dir_fd, target.entry.name.c_str(), W_OK, AT_EACCESS); });
  if (result < 0 && result != -ENOENT) return fail_errno(result, path);
  return {};
}

Result<std::unique_ptr<TempFile>> LocalFileSystem::make_temp(PathView path, const Target& target) const {
  if (target.exists) {
    if (auto allowed = check_writable(path, target); !allowed) return std::unexpected(std::move(allowed.error()));
    // A rename would separate the file from its hard links. A lock file must not change any other file.
    if (target.status.st_nlink > 1 && !is_lock_file_name(path.name())) return nullptr;
  }
  auto temp = std::make_unique<TempFile>(files_, temp_names_, target.entry.dir_fd,
                                         target.exists ? mode_t{S_IRUSR | S_IWUSR} : kNewFileMode);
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

Result<WriteResult> LocalFileSystem::rewrite_in_place(TrackedCall& call, PathView path, const Target& target,
                                                      const DataSource& data) {
  OpenFile file{.fd = open_entry(files_, target.entry, O_WRONLY), .via_symlink = target.entry.via_symlink};
  const int fd = file.fd.get();
  if (fd < 0) return fail_errno(fd, path);
  {
    // While this lock is held, localfs readers in all processes wait instead of returning a partly rewritten file.
    const auto lock = RewriteLock::acquire(files_, fd, RewriteLock::Mode::exclusive, path, call.ctx.deadline);
    if (!lock) return std::unexpected(lock.error());
    if (auto held = check_lock(call.ctx); !held) return std::unexpected(std::move(held.error()));
    if (auto checked = stat_open_file(path, file); !checked) return std::unexpected(std::move(checked.error()));
    // Clear the set-ID bits, and report the path as aliased if the file has hard links.
    if (auto prepared = begin_change(call, path, file); !prepared) return std::unexpected(std::move(prepared.error()));
    const Result<void> written = overwrite(files_, path, fd, file.status.st_size, data);
    // Readers detect the rewrite by the file's version, but the mtime that the kernel sets is too coarse to always
    // change it. Set the mtime also after a failure, which may have changed part of the file.
    int result = update_mtime(fd);
    if (!written) return std::unexpected(written.error());
    if (result == 0) result = stat_fd(files_, fd, file.status);
    if (result < 0) return fail_errno(result, path);
  }
  // Sync under Durability::atomic too, so that a power cut can tear the file only during this call.
  if (durability_of(path) != Durability::none) {
    if (auto synced = check_synced(syncer_.sync_file(fd), path); !synced) return std::unexpected(synced.error());
  }
  if (const int closed = file.fd.close(); closed < 0) return fail_errno(closed, path);
  return result_of_write(data.size, file.status, file.via_symlink);
}

Result<LocalFileSystem::Staged> LocalFileSystem::stage(TrackedCall& call, PathView path, Target target,
                                                       const DataSource& data, bool compared) {
  auto temp = make_temp(path, target);
  if (!temp) return std::unexpected(std::move(temp.error()));
  Staged staged{
      .path = path, .target = std::move(target), .temp = std::move(*temp), .compared = compared, .result = {}};
  if (staged.temp == nullptr) {
    const auto lock = compared ? nullptr : EntryLock::acquire(files_, call.ctx, path, staged.target.entry);
    if (!lock) return std::unexpected(lock.error());
    auto written = rewrite_in_place(call, path, staged.target, data);
    if (!written) return std::unexpected(std::move(written.error()));
    staged.result = std::move(*written);
    return staged;
  }
  for (uint64_t offset = 0; offset < data.size; offset += kWritePartBytes) {
    if (offset > 0 && call.ctx.should_stop()) return fail_at(ErrorCode::timeout, path);
    const Result<Bytes> part = data.read(offset, std::min(kWritePartBytes, data.size - offset));
    if (!part) return std::unexpected(part.error());
    const int error = write_fully(files_, staged.temp->fd(), part->view()).error;
    if (error != 0) return fail_errno(error, path);
  }
  // The mtime that the kernel sets is too coarse to give every write a different version.
  if (const int result = update_mtime(staged.temp->fd()); result < 0) return fail_errno(result, path);
  staged.result.bytes = data.size;
  return staged;
}

Result<LocalFileSystem::Staged> LocalFileSystem::stage_write(TrackedCall& call, PathView path, const DataSource& data,
                                                             WriteFlag flag) {
  if (flag == WriteFlag::create_new) {
    if (path.is_root()) return fail(ErrorCode::already_exists, "/");
    auto entry = paths_.open_parent(call, path);
    if (!entry) return std::unexpected(std::move(entry.error()));
    struct stat status = {};
    int found = stat_entry(files_, *entry, status);
    if (found == 0 && is_lock_file_name(path.name()) && !may_be_lock_file(status)) found = clear_lock_name(*entry);
    if (found == 0) return fail(ErrorCode::already_exists, std::string(path.text()), EEXIST);
    if (found != -ENOENT) return std::unexpected(paths_.lookup_error(found, path));
    auto staged = stage(call, path, Target{.entry = std::move(*entry), .exists = false, .status = {}}, data);
    if (staged) staged->exclusive = true;
    return staged;
  }
  auto target = paths_.find_target(call, path);
  if (!target) {
    // WriteFlag::truncate needs an existing file, and no file exists below another file.
    if (flag == WriteFlag::truncate && target.error().code == ErrorCode::not_a_directory) {
      return fail(ErrorCode::not_found, std::string(path.text()), ENOTDIR);
    }
    return std::unexpected(std::move(target.error()));
  }
  if (!target->exists && flag == WriteFlag::truncate)
    return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
  return stage(call, path, std::move(*target), data);
}

int LocalFileSystem::clear_lock_name(const NamedEntry& entry) const {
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

Result<bool> LocalFileSystem::rename_into_place(const Context& ctx, Staged& staged, EntryLock::Held& lock) {
  const NamedEntry& entry = staged.target.entry;
  const char* const name = entry.name.c_str();
  TempFile& temp = *staged.temp;
  // The sync of the temporary file may have outlasted the path lock.
  if (auto held = check_lock(ctx); !held) return std::unexpected(std::move(held.error()));
  bool exists = staged.target.exists || !ctx.expected_version.empty();
  int result = staged.exclusive ? temp.rename_to(name, /*exclusive=*/true) : -EEXIST;
  for (int attempt = 0; !staged.exclusive && result == -EEXIST && attempt < kMaxPublishAttempts; ++attempt) {
    if (!staged.compared && (exists || attempt > 0)) {
      auto locked = EntryLock::acquire(files_, ctx, staged.path, entry);
      if (!locked) return std::unexpected(std::move(locked.error()));
      lock = *std::move(locked);
      exists = lock->exists();
    }
    // A missing file cannot be locked, so the rename must not replace one that has appeared since.
    result = temp.try_rename(name, /*exclusive=*/!exists);
    if (exists && allows_rewrite(result)) return false;
    if (exists) break;
    // Without an exclusive rename, look for such a file once more, and then use a plain rename, a link or a copy.
    if (is_unsupported(result)) result = lock == nullptr ? -EEXIST : temp.try_rename(name, /*exclusive=*/false);
    if (is_unsupported(result)) result = temp.rename_to(name, /*exclusive=*/true);
  }
  if (result < 0) return fail_errno(result, staged.path);
  if (!temp.was_renamed() && durability_of(staged.path) != Durability::none) {  // it may have been copied
    if (auto synced = check_synced(syncer_.sync_file(temp.fd()), staged.path); !synced) {
      return std::unexpected(std::move(synced.error()));
    }
  }
  return true;
}

Result<WriteResult> LocalFileSystem::publish(TrackedCall& call, Staged& staged, DirectorySyncs& directories) {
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
  const Result<bool> renamed = rename_into_place(call.ctx, staged, lock);
  if (!renamed) return std::unexpected(renamed.error());
  if (!*renamed) {
    const auto read = [&](uint64_t offset, uint64_t size) { return read_range(path, temp.fd(), offset, size); };
    call.flags.aliased = true;  // a bind-mounted file has another name
    return rewrite_in_place(call, path, staged.target, {staged.result.bytes, read});
  }
  lock.reset();
  // A listing may have found temporary files of a crashed process here. Removing them changes the directory's times,
  // so it is left to the next write, which invalidates the cached times anyway.
  if (stale_temp_dirs_.take(path.parent())) remove_stale_temps(entry.dir_fd, ".");
  // The rename changed the ctime, which is part of the version.
  struct stat status = {};
  int result = stat_fd(files_, temp.fd(), status);
  const int closed = temp.close();
  if (result == 0) result = closed;
  if (result < 0) return fail_errno(result, path);
  if (durability_of(path) == Durability::sync) directories.add(entry.dir_fd);
  return result_of_write(staged.result.bytes, status, entry.via_symlink);
}

std::vector<Result<WriteResult>> LocalFileSystem::commit(TrackedCall& call, std::span<Result<Staged>> batch,
                                                         DirectorySyncs& directories) {
  // The contents must reach the disk before the name does. Otherwise a power cut can leave an empty file.
  std::vector<Result<Staged>*> unsynced;
  std::vector<int> fds;
  for (Result<Staged>& staged : batch) {
    if (!staged || staged->temp == nullptr || durability_of(staged->path) == Durability::none) continue;
    unsynced.push_back(&staged);
    fds.push_back(staged->temp->fd());
  }
  const std::vector<int> synced = syncer_.sync_files(fds);
  for (size_t i = 0; i < unsynced.size(); ++i) {
    Result<Staged>& staged = *unsynced[i];
    if (auto checked = check_synced(synced[i], staged->path); !checked) staged = std::unexpected(checked.error());
  }
  std::vector<Result<WriteResult>> results;
  for (Result<Staged>& staged : batch) {
    results.push_back(staged ? publish(call, *staged, directories) : std::unexpected(staged.error()));
  }
  const int flushed = directories.flush();
  for (size_t i = 0; flushed < 0 && i < batch.size(); ++i) {
    if (results[i]) results[i] = std::unexpected(check_synced(flushed, batch[i]->path).error());
  }
  return results;
}

Result<WriteResult> LocalFileSystem::commit_one(TrackedCall& call, Result<Staged> staged) {
  DirectorySyncs directories(syncer_);
  return std::move(commit(call, {&staged, 1}, directories).front());
}

std::vector<Result<WriteResult>> LocalFileSystem::commit_many(TrackedCall& call, size_t count,
                                                              const StageItem& stage_item) {
  // Batches only serve to combine syncs.
  const size_t max_batch = config_.durability == Durability::none ? 1 : kMaxStagedFiles;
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

Result<WriteResult> LocalFileSystem::write_from(const Context& ctx, PathView path, const DataSource& source,
                                                WriteFlag flag) {
  if (Result<void> whole = check_whole_file(path, flag); !whole) return std::unexpected(std::move(whole.error()));
  return track_flags(ctx, [&](TrackedCall& call) { return commit_one(call, stage_write(call, path, source, flag)); });
}

std::vector<Result<WriteResult>> LocalFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return track_flags(ctx, [&](TrackedCall& call) -> std::vector<Result<WriteResult>> {
    if (auto distinct = check_distinct(items); !distinct) {
      return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
    }
    return commit_many(call, items.size(), [&](size_t i, DirectorySyncs& /*directories*/) {
      return stage_write(call, items[i].path, source_of(items[i].data), WriteFlag::create);
    });
  });
}

Result<WriteResult> LocalFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<WriteResult> {
    DirectorySyncs directories(syncer_);
    Result<Staged> staged = stage_copy(call, from, to, directories);
    return std::move(commit(call, {&staged, 1}, directories).front());
  });
}

std::vector<Result<WriteResult>> LocalFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return track_flags(ctx, [&](TrackedCall& call) -> std::vector<Result<WriteResult>> {
    if (!are_independent(items)) return FileSystem::copy_many(call.ctx, items);
    return commit_many(call, items.size(), [&](size_t i, DirectorySyncs& directories) {
      return stage_copy(call, items[i].from, items[i].to, directories);
    });
  });
}

}  // namespace ragfs
