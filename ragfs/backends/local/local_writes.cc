// Mutations of localfs that affect a single entry: create, in-place writes, chmod, sync and compare-and-swap.
// The methods are declared and documented in local_file_system.h.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <limits>
#include <optional>
#include <thread>

#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/clock.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr auto kMaxOffset = static_cast<uint64_t>(std::numeric_limits<off_t>::max());
constexpr int64_t kMaxClockTickMs = 2'000;  // the coarsest file times in use (FAT)

}  // namespace

Durability LocalFileSystem::durability_of(PathView path) const {
  // Lock files need no sync: their holders do not survive a power cut.
  return is_lock_file_name(path.name()) ? Durability::none : config_.durability;
}

Result<void> LocalFileSystem::sync_change(PathView path, int fd) {
  return durability_of(path) == Durability::sync ? check_synced(syncer_.sync_file(fd), path) : Result<void>();
}

Result<void> LocalFileSystem::sync_parent(PathView path, int dir_fd) {
  if (durability_of(path) != Durability::sync) return {};
  DirectorySyncs directories(syncer_);
  directories.add(dir_fd);
  return check_synced(directories.flush(), path);
}

Result<void> LocalFileSystem::sync(const Context& ctx, PathView path) {
  TrackedCall call{ctx};
  auto opened = paths_.open(call, path, O_RDONLY);
  if (!opened && opened.error().sys_errno == EACCES) opened = paths_.open(call, path, O_WRONLY);
  if (!opened) return std::unexpected(std::move(opened.error()));
  if (auto synced = check_synced(syncer_.sync_file(opened->fd.get()), path); !synced) return synced;
  // The file is lost with any unsynced directory entry on its path, including those behind a symlink.
  const Result<Path> real = opened->via_symlink ? paths_.real_path(ctx, path) : Path(path);
  if (!real) return std::unexpected(real.error());
  const Context unconfined;  // the path includes directories above the caller's root
  TrackedCall lookup{unconfined};
  DirectorySyncs directories(syncer_);
  for (PathView current : {path, real->view()}) {
    for (; !current.is_root(); current = current.parent()) {
      auto entry = paths_.open_parent(lookup, current);
      if (!entry) return std::unexpected(std::move(entry.error()));
      directories.add(entry->dir_fd);
    }
  }
  return check_synced(directories.flush(), path);
}

// The kernel's clock for file times advances only every few milliseconds, so two different contents could get the same
// version. An explicit mtime has nanosecond resolution.
int LocalFileSystem::set_mtime(int fd) const {
  const int64_t now_ns = Clock::system().wall_ns();
  const struct timespec times[2] = {{.tv_sec = 0, .tv_nsec = UTIME_OMIT},
                                    {.tv_sec = now_ns / 1'000'000'000, .tv_nsec = now_ns % 1'000'000'000}};
  int result = retry_interrupted([&] { return files_.futimens(fd, times); });
  if (result != -EPERM) return result;
  // Only the owner may choose a time. Other writers must wait for the kernel's clock to tick.
  struct stat before = {};
  struct stat after = {};
  result = stat_fd(files_, fd, before);
  for (const Deadline deadline = Deadline::in_ms(kMaxClockTickMs); result == 0 && !deadline.expired();) {
    result = retry_interrupted([&] { return files_.futimens(fd, nullptr); });
    if (result == 0) result = stat_fd(files_, fd, after);
    if (result < 0 || !same_state(before, after)) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return result;
}

int LocalFileSystem::update_mtime(int fd) const {
  const int result = set_mtime(fd);
  return is_unsupported(result) ? 0 : result;
}

Result<void> LocalFileSystem::check_directory_mode(const Context& ctx, PathView path, uint32_t mode, bool is_root) {
  const uint32_t needed = ctx.is_confined() ? S_IRWXU : is_root ? S_IRUSR | S_IXUSR : 0;
  if ((mode & needed) == needed) return {};
  return fail_client_safe(
      ErrorCode::permission_denied,
      fmt::format("{}: RAGFS must keep its access to this directory; include {:o} (octal) in the mode", path.text(),
                  needed));
}

Result<LocalFileSystem::LockedFile> LocalFileSystem::lock_existing(TrackedCall& call, PathView path) const {
  auto target = paths_.find_target(call, path);
  if (!target) {
    if (is_absence(target.error().code) || TempNames::in_path(path)) return fail_at(ErrorCode::not_found, path);
    // Without /proc, the entry behind a link is unknown. If the link leaves the root, opening it fails too.
    if (target.error().sys_errno == EXDEV) return LockedFile();
    return std::unexpected(std::move(target.error()));
  }
  auto lock = EntryLock::acquire(files_, call.ctx, path, target->entry);
  if (!lock) return std::unexpected(std::move(lock.error()));
  if (!(*lock)->exists()) return std::unexpected(paths_.lookup_error(-ENOENT, path));
  return LockedFile{.target = *std::move(target), .lock = *std::move(lock)};
}

Result<void> LocalFileSystem::begin_change(TrackedCall& call, PathView path, const OpenFile& file) const {
  if (file.status.st_nlink > 1) call.flags.aliased = true;  // another name may have been cached before it was linked
  const mode_t mode = mode_after_write(file.status.st_mode);
  if (mode == (file.status.st_mode & kPermissionBits)) return {};
  const int result = retry_interrupted([&] { return files_.fchmod(file.fd.get(), mode); });
  // EPERM means an unprivileged writer, for which the kernel clears the bits.
  if (result < 0 && result != -EPERM) return fail_errno(result, path);
  return {};
}

FlaggedResult<void> LocalFileSystem::create(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (path.is_root()) return fail(ErrorCode::already_exists, "/");
    auto entry = paths_.open_parent(call, path);
    if (!entry) return std::unexpected(std::move(entry.error()));
    const OwnedFd created(files_, retry_interrupted([&] {
                            return files_.openat(entry->dir_fd, entry->name.c_str(),
                                                 O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, kNewFileMode);
                          }));
    if (created.get() == -ENOENT) return std::unexpected(paths_.lookup_error(-ENOENT, path));
    if (!created) return fail_errno(created.get(), path);
    if (auto synced = sync_change(path, created.get()); !synced) return synced;
    return sync_parent(path, entry->dir_fd);
  });
}

int LocalFileSystem::make_directory(const NamedEntry& entry, uint32_t mode) const {
  // Clients send the default when they have no preference; the umask or the parent's default ACL decides then.
  const bool is_default = mode == kDefaultDirMode;
  const char* const name = entry.name.c_str();
  mode &= kPermissionBits;
  int result = retry_interrupted([&] { return files_.mkdirat(entry.dir_fd, name, is_default ? kNewDirMode : mode); });
  if (result < 0 || is_default) return result;
  struct stat status = {};
  result = stat_entry(files_, entry, status);
  mode |= status.st_mode & S_ISGID;  // inherited from the parent
  if (result < 0 || (status.st_mode & kPermissionBits) == mode) return result;
  // Set the mode through a descriptor, so that a file renamed into its place cannot receive set-ID bits.
  const OwnedFd created = open_subdirectory(files_, entry.dir_fd, name);
  if (!created) return created.get();
  result = retry_interrupted([&] { return files_.fchmod(created.get(), mode); });
  if (result < 0 || config_.durability != Durability::sync) return result;
  return retry_interrupted([&] { return files_.fsync(created.get()); });
}

FlaggedResult<void> LocalFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (path.is_root()) return fail(ErrorCode::already_exists, "/");
    auto entry = paths_.open_parent(call, path);
    if (!entry) return std::unexpected(std::move(entry.error()));
    if (auto allowed = check_directory_mode(ctx, path, mode, /*is_root=*/false); !allowed) return allowed;
    const int created = make_directory(*entry, mode);
    if (created == -ENOENT) return std::unexpected(paths_.lookup_error(created, path));
    if (created < 0) return fail_errno(created, path);
    return sync_parent(path, entry->dir_fd);
  });
}

Result<WriteResult> LocalFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                           WriteFlag flag) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<WriteResult> {
    if (flag == WriteFlag::none || flag == WriteFlag::append) return write_in_place(call, path, data, offset, flag);
    if (offset != 0) {
      return fail(ErrorCode::invalid_operation,
                  fmt::format("{}: offset {} with a whole-file write", path.text(), offset));
    }
    return commit_one(call, stage_write(call, path, source_of(data), flag));
  });
}

Result<FileMeta> LocalFileSystem::finish_change(PathView path, const OpenFile& file) const {
  struct stat after = {};
  int result = stat_fd(files_, file.fd.get(), after);
  if (result == 0 && same_state(file.status, after)) {
    result = update_mtime(file.fd.get());
    if (result == 0) result = stat_fd(files_, file.fd.get(), after);
  }
  if (result < 0) return fail_errno(result, path);
  return meta_of(after, file.via_symlink);
}

Result<WriteResult> LocalFileSystem::write_in_place(TrackedCall& call, PathView path, std::string_view data,
                                                    uint64_t offset, WriteFlag flag) {
  const bool append = flag == WriteFlag::append;
  auto locked = lock_existing(call, path);
  if (!locked) return std::unexpected(std::move(locked.error()));
  auto file = open_file(call, path, append ? O_WRONLY | O_APPEND : O_WRONLY);
  if (!file) return std::unexpected(std::move(file.error()));
  if (!append && (offset > kMaxOffset || data.size() > kMaxOffset - offset)) {
    return fail(ErrorCode::invalid_operation, fmt::format("{}: offset {} is out of range", path.text(), offset));
  }
  if (auto prepared = begin_change(call, path, *file); !prepared) return std::unexpected(std::move(prepared.error()));
  const int fd = file->fd.get();
  const WriteProgress progress =
      append ? write_fully(files_, fd, data) : pwrite_fully(files_, fd, data, static_cast<off_t>(offset));
  if (progress.error != 0) {
    // Roll back a partial append, so that a retry does not follow half a record. Skip this after a concurrent append.
    struct stat current = {};
    if (append && progress.written > 0 && files_.fstat(fd, &current) == 0 &&
        current.st_size == file->status.st_size + static_cast<off_t>(progress.written)) {
      (void)files_.ftruncate(fd, file->status.st_size);
    }
    return fail_errno(progress.error, path);
  }
  auto meta = finish_change(path, *file);
  if (!meta) return std::unexpected(std::move(meta.error()));
  locked->lock.reset();
  if (auto synced = sync_change(path, fd); !synced) return std::unexpected(std::move(synced.error()));
  if (const int closed = file->fd.close(); closed < 0) return fail_errno(closed, path);
  return WriteResult{.bytes = data.size(), .meta = std::move(*meta)};
}

FlaggedResult<void> LocalFileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    auto locked = lock_existing(call, path);
    if (!locked) return std::unexpected(std::move(locked.error()));
    auto file = open_file(call, path, O_WRONLY);
    if (!file) return std::unexpected(std::move(file.error()));
    if (size > kMaxOffset) {
      return fail(ErrorCode::invalid_operation, fmt::format("{}: size {} is out of range", path.text(), size));
    }
    if (auto prepared = begin_change(call, path, *file); !prepared) return prepared;
    const int result = retry_interrupted([&] { return files_.ftruncate(file->fd.get(), static_cast<off_t>(size)); });
    if (result < 0) return fail_errno(result, path);
    auto meta = finish_change(path, *file);
    if (!meta) return std::unexpected(std::move(meta.error()));
    locked->lock.reset();
    return sync_change(path, file->fd.get());
  });
}

FlaggedResult<void> LocalFileSystem::touch(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    auto file = open_file(call, path, O_WRONLY);
    if (!file && file.error().code == ErrorCode::not_found) {
      auto created = call.merge(create(call.ctx, path));
      if (created || created.error().code != ErrorCode::already_exists) return created;
      file = open_file(call, path, O_WRONLY);  // created concurrently, or a dangling symlink
    }
    if (!file) return std::unexpected(std::move(file.error()));
    if (file->status.st_nlink > 1) call.flags.aliased = true;
    const int result = set_mtime(file->fd.get());
    if (result < 0) return fail_errno(result, path);
    return sync_change(path, file->fd.get());
  });
}

FlaggedResult<void> LocalFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    auto found = stat_path(call, path);
    if (!found) return std::unexpected(std::move(found.error()));
    const struct stat& status = *found;
    const bool is_dir = S_ISDIR(status.st_mode);
    if (!is_dir && !S_ISREG(status.st_mode)) return check_regular_file(path, status);
    mode &= kPermissionBits;
    const bool sets_id = (mode & (S_ISUID | S_ISGID)) != 0;
    if (sets_id && !is_dir) {
      return fail_client_safe(
          ErrorCode::permission_denied,
          fmt::format("{}: set-user-ID and set-group-ID cannot be set on a file; use a mode below 2000 (octal)",
                      path.text()));
    }
    if (auto allowed = is_dir ? check_directory_mode(ctx, path, mode, paths_.is_root(status)) : Result<void>();
        !allowed) {
      return allowed;
    }
    const auto locked = is_dir ? LockedFile() : lock_existing(call, path);
    if (!locked) return std::unexpected(locked.error());
    // Other paths are affected too: the file's hard links, or everything below a directory that becomes inaccessible.
    if (is_dir ? (mode & S_IXUSR) == 0 : status.st_nlink > 1) call.flags.aliased = true;
    auto opened = paths_.open(call, path, is_dir ? O_RDONLY | O_DIRECTORY : O_RDONLY);
    if (opened) {
      const int result = retry_interrupted([&] { return files_.fchmod(opened->fd.get(), mode); });
      return result < 0 ? fail_errno(result, path) : sync_change(path, opened->fd.get());
    }
    // The owner may change the mode of a file that it cannot open, so fall back to changing it by name. Set-ID bits are
    // never set by name, because a file could have been renamed into the directory's place.
    if (opened.error().sys_errno != EACCES || sets_id || path.is_root()) return std::unexpected(opened.error());
    auto target = paths_.find_target(call, path);
    if (!target) return std::unexpected(std::move(target.error()));
    const NamedEntry& entry = target->entry;
    const int result = retry_interrupted([&] { return files_.fchmodat(entry.dir_fd, entry.name.c_str(), mode); });
    if (result < 0) return fail_errno(result, path);
    if (durability_of(path) != Durability::sync) return {};
    // There is no descriptor for fsync(), so sync the whole file system.
    return check_synced(syncer_.sync_device(status.st_dev), path);
  });
}

bool LocalFileSystem::supports_file_locks() const {
  const auto lacks_locks = [&](int fd) {
    struct flock lock = {};
    lock.l_type = F_RDLCK;
    return fd >= 0 && locks_are_unsupported(files_.get_lock(fd, &lock));
  };
  // Testing the directory changes nothing, but some file systems can lock only files.
  if (!lacks_locks(open_subdirectory(files_, paths_.root_fd(), ".").get())) return true;
  return !lacks_locks(TempFile(files_, temp_names_, paths_.root_fd(), kNewFileMode).fd());
}

Result<std::optional<LocalFileSystem::LockedFile>> LocalFileSystem::lock_and_compare(TrackedCall& call, PathView path,
                                                                                     std::string_view expected) const {
  auto target = paths_.find_target(call, path);
  if (!target) {
    const ErrorCode code = target.error().code;
    if (code == ErrorCode::not_found || code == ErrorCode::not_a_directory) return std::nullopt;
    return std::unexpected(std::move(target.error()));
  }
  if (!target->exists) return std::nullopt;
  if (auto allowed = check_writable(path, *target); !allowed) return std::unexpected(std::move(allowed.error()));
  auto lock = EntryLock::try_acquire_contents(files_, call.ctx, path, target->entry);
  if (!lock) return std::unexpected(std::move(lock.error()));
  if (*lock == nullptr || static_cast<uint64_t>((*lock)->status().st_size) != expected.size()) return std::nullopt;
  auto content = read_range(path, (*lock)->fd(), 0, expected.size());
  if (!content) return std::unexpected(std::move(content.error()));
  if (content->view() != expected) return std::nullopt;
  target->status = (*lock)->status();
  return LockedFile{.target = *std::move(target), .lock = *std::move(lock)};
}

FlaggedResult<bool> LocalFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                       std::string_view replacement) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<bool> {
    auto compared = lock_and_compare(call, path, expected);
    if (!compared) return std::unexpected(std::move(compared.error()));
    std::optional<LockedFile>& found = *compared;
    if (!found) return false;
    if (is_lock_file_name(path.name()) && replacement.size() == expected.size() && found->target.status.st_nlink == 1) {
      // Renews a path lock in place. A rename would make ext4 write the file to disk each time.
      const WriteProgress progress = pwrite_fully(files_, found->lock->fd(), replacement, 0);
      if (progress.error != 0) return fail_errno(progress.error, path);
      return true;
    }
    RAGFS_PAUSE_POINT("localfs.compared");
    // `found` keeps the directory open, because the lock uses it.
    const NamedEntry& entry = found->target.entry;
    Target target{.entry = {.dir_fd = entry.dir_fd, .name = entry.name, .via_symlink = entry.via_symlink},
                  .exists = true,
                  .status = found->target.status};
    auto written = commit_one(call, stage(call, path, std::move(target), source_of(replacement), /*compared=*/true));
    if (!written && written.error().code == ErrorCode::not_found) return false;  // its directory was removed
    if (!written) return std::unexpected(std::move(written.error()));
    return true;
  });
}

FlaggedResult<bool> LocalFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<bool> {
    auto compared = lock_and_compare(call, path, expected);
    if (!compared) return std::unexpected(std::move(compared.error()));
    const std::optional<LockedFile>& found = *compared;
    if (!found) return false;
    const NamedEntry& entry = found->target.entry;
    const int result = retry_interrupted([&] { return files_.unlinkat(entry.dir_fd, entry.name.c_str(), 0); });
    if (result == -ENOENT) return false;
    if (result < 0) return fail_errno(result, path);
    if (auto synced = sync_parent(path, entry.dir_fd); !synced) return std::unexpected(std::move(synced.error()));
    return true;
  });
}

}  // namespace ragfs
