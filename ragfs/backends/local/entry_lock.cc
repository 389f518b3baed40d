#include "ragfs/backends/local/entry_lock.h"

#include <fmt/format.h>
#include <sys/file.h>

#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/rewrite_lock.h"
#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxEntryWaitMs = 30'000;
constexpr uint64_t kMaxEntryPauseNs = 400'000;
constexpr off_t kEntryLockBytes = 32;
constexpr off_t kFirstEntryByte = RewriteLock::kOffset - kEntryLockBytes;

// Other programs reach these bytes only by locking to the end of the file, which has the length 0.
bool is_entry_lock(const struct flock& holder) { return holder.l_len != 0; }

bool same_inode(const struct stat& a, const struct stat& b) { return a.st_ino == b.st_ino && a.st_dev == b.st_dev; }

// Any other error means that this user cannot take the lock here at all.
bool is_transient_failure(int result) {
  return result == -EAGAIN || result == -EIO || result == -EMFILE || result == -ENFILE || result == -ENOMEM;
}

}  // namespace

WriteOnlyLock::WriteOnlyLock(PosixFiles& files, int dir_fd, uint64_t id)
    : files_(files),
      entry_{.dir_fd = dir_fd, .name = TempNames::fixed(id), .file_system = file_system_kind(files, dir_fd)} {}

int WriteOnlyLock::open_file() {
  fd_ = OwnedFd(files_, retry_interrupted([&] {
                  return files_.openat(entry_.dir_fd, entry_.name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                       S_IWUSR);
                }));
  if (fd_.get() == -EEXIST) {
    fd_ = open_entry(files_, entry_, O_WRONLY);
    // A file that a crash has left must not look stale to the TempCleaner while it is in use.
    if (fd_) (void)files_.futimens(fd_.get(), nullptr);
    if (fd_.get() == -EACCES) remove_if_abandoned();
    // The file was just released, or just created.
    if (fd_.get() == -ENOENT || fd_.get() == -ESTALE || fd_.get() == -EACCES) return -EAGAIN;
  } else if (struct stat dir = {}; fd_ && stat_fd(files_, entry_.dir_fd, dir) == 0) {
    // The other writers of the directory must be able to take over the file after a crash.
    const bool same_group = files_.fchown(fd_.get(), dir.st_uid, dir.st_gid) == 0 ||
                            files_.fchown(fd_.get(), static_cast<uid_t>(-1), dir.st_gid) == 0;
    (void)files_.fchmod(fd_.get(), S_IWUSR | (dir.st_mode & (same_group ? S_IWGRP | S_IWOTH : S_IWOTH)));
  }
  return fd_ ? 0 : fd_.get();
}

// Another user has crashed before making the file writable, or a server has refused that change.
void WriteOnlyLock::remove_if_abandoned() {
  struct stat status = {};
  if (entry_.is_local() || stat_entry(files_, entry_, status) < 0) return;
  const int64_t age_ns = Clock::system().wall_ns() - to_ns(status.st_mtim);
  if (age_ns > kMaxEntryWaitMs * kNsPerMs) (void)files_.unlinkat(entry_.dir_fd, entry_.name.c_str(), 0);
}

int WriteOnlyLock::try_lock() {
  if (!fd_) {
    if (const int result = open_file(); result < 0) return result;
    fork_guard_ = close_on_fork(fd_.get());
  }
  // SMB reports another holder as EACCES, and NFS a removed file as ESTALE.
  if (::flock(fd_.get(), LOCK_EX | LOCK_NB) != 0)
    return errno == EACCES || errno == ESTALE ? retry_with_new_file() : -errno;
  revalidate_name(files_, entry_);
  struct stat opened = {};
  struct stat named = {};
  is_held_ =
      stat_fd(files_, fd_.get(), opened) == 0 && stat_entry(files_, entry_, named) == 0 && same_inode(opened, named);
  if (is_held_) return 0;
  // The previous holder has removed this file.
  (void)::flock(fd_.get(), LOCK_UN);
  return retry_with_new_file();
}

int WriteOnlyLock::retry_with_new_file() {
  fork_guard_ = {};
  fd_.close();
  return -EAGAIN;
}

WriteOnlyLock::~WriteOnlyLock() {
  if (!is_held_) return;
  (void)unlink_file(files_, entry_.file_system, entry_.dir_fd, entry_.name.c_str());
  (void)::flock(fd_.get(), LOCK_UN);
}

int EntryLock::set_lock(short type) const {
  struct flock wanted = range(type);
  const int result = retry_interrupted([&] { return files_.try_lock(fd_.get(), &wanted); });
  if (locks_are_unsupported(result)) return -ENOLCK;
  return result == -EACCES ? -EAGAIN : result;
}

int EntryLock::open_and_lock(const NamedEntry& entry, int access) {
  fd_ = open_entry(files_, entry, access);
  if (!fd_) return fd_.get();
  fork_guard_ = close_on_fork(fd_.get());
  struct stat opened = {};
  int result = stat_fd(files_, fd_.get(), opened);
  if (result == -ENOENT && !entry.is_local()) return result;  // another host has removed it
  if (result == -EAGAIN || result == -ENOENT) return -EIO;    // the caller would take these two for a race
  if (result < 0) return result;

  result = access == O_RDONLY ? -EAGAIN : set_lock(F_WRLCK);  // a write lock needs write access
  if (result == -EAGAIN) result = lock_among_readers(entry.dir_fd, opened.st_ino, access);
  if (result < 0) return result;

  // The previous holder may have replaced the file after it was opened here.
  revalidate_name(files_, entry);
  result = stat_entry(files_, entry, status_);
  if (result < 0) return result;
  return same_inode(opened, status_) ? 0 : -ENOENT;
}

int EntryLock::lock_among_readers(int dir_fd, ino_t inode, int access) {
  struct flock holder = range(F_WRLCK);
  if (const int queried = files_.get_lock(fd_.get(), &holder); queried < 0) return queried;
  if (holder.l_type == F_WRLCK) return is_entry_lock(holder) ? -EAGAIN : -EBUSY;
  if (holder.l_type == F_UNLCK && access != O_RDONLY) return -EAGAIN;  // just released, so retry the write lock
  among_readers_ = std::make_unique<WriteOnlyLock>(files_, dir_fd, inode);
  if (const int locked = set_lock(F_RDLCK); locked < 0) return locked;
  return among_readers_->try_lock();
}

int EntryLock::try_lock_name(const NamedEntry& entry) {
  if (entry.is_local()) return 0;
  name_lock_ = NameLock::try_acquire_exclusive(files_, entry);
  return name_lock_ == nullptr ? -EAGAIN : 0;
}

int EntryLock::try_exclude_hosts(const NamedEntry& entry) {
  if (entry.is_local()) return 0;
  if (is_lock_file_name(entry.name)) return 0;  // changed only by compare-and-swap, which locks the file itself
  among_hosts_ = std::make_unique<WriteOnlyLock>(files_, entry.dir_fd, hash_ignoring_case(entry.name));
  // Other errors must not prevent the change. For example, a removal must work on a full volume.
  if (const int locked = among_hosts_->try_lock(); is_transient_failure(locked)) return locked;
  revalidate_in_daemon(files_, entry);
  return stat_entry(files_, entry, status_);
}

int EntryLock::try_lock_entry(const NamedEntry& entry, Change change, const VersionCondition& condition) {
  if (const int locked = try_lock_name(entry); locked < 0) return locked;
  if (condition.is_set()) {
    revalidate_name(files_, entry);
    revalidate_in_daemon(files_, entry);
  }
  const int found = stat_entry(files_, entry, status_);
  if (found < 0) return found == -ENOENT ? 0 : found;
  return try_lock_existing(entry, change);
}

int EntryLock::try_lock_other(const NamedEntry& entry) {
  other_ = std::unique_ptr<EntryLock>(new EntryLock(files_, ctx_, start_, length_));
  if (const int locked = other_->try_lock_name(entry); locked < 0) return locked;
  const int found = stat_entry(files_, entry, other_->status_);
  if (found < 0) return found == -ENOENT ? 0 : found;
  if (same_inode(other_->status_, status_)) return 0;  // a second lock of one file would conflict with the first
  return other_->try_lock_existing(entry, Change::name);
}

int EntryLock::try_lock_existing(const NamedEntry& entry, Change change) {
  if (!S_ISREG(status_.st_mode)) return 0;
  const bool path_lock_excludes_hosts = ctx_.locks.path_expiry != nullptr;
  const int excluded = path_lock_excludes_hosts ? 0 : try_exclude_hosts(entry);
  if (excluded == -ENOENT || excluded == -ESTALE) return -EAGAIN;
  if (excluded < 0) return excluded;
  if (change == Change::name && !entry.is_local()) return 0;
  int result = open_and_lock(entry, O_RDWR);
  if (fd_.get() == -EACCES) result = open_and_lock(entry, O_RDONLY);
  if (result == -ENOENT || result == -ESTALE) return -EAGAIN;
  return is_transient_failure(result) ? result : 0;
}

Result<void> EntryLock::check_version(const VersionCondition& condition, PathView path) const {
  if (!condition.is_set() || (exists() && !S_ISREG(status_.st_mode))) return {};  // only files have one
  if (exists() && condition.matches(version_of(status_))) return {};
  return fail(ErrorCode::stale_handle, fmt::format("{}: another process has changed the file", path.text()));
}

template <typename TryLock>
Result<EntryLock::Held> EntryLock::poll_until_locked(PosixFiles& files, const TrackedCall& call, PathView path,
                                                     const TryLock& try_lock) {
  const Deadline deadline = Deadline::earlier(call.ctx.deadline, Deadline::in_ms(kMaxEntryWaitMs));
  // Polls, because a blocking fcntl() lock has no timeout. Nothing is held meanwhile, so renames cannot deadlock.
  for (const int64_t began_ns = Clock::system().monotonic_ns();;) {
    RAGFS_RETURN_IF_ERROR(check_lock(call.ctx));
    const int64_t waited_s = (Clock::system().monotonic_ns() - began_ns) / kNsPerSec;
    const bool is_conditional = call.condition.is_set();
    const off_t start = kFirstEntryByte + (is_conditional ? 0 : waited_s % kEntryLockBytes);
    const off_t length = is_conditional ? kEntryLockBytes : 1;
    Held lock = std::unique_ptr<EntryLock>(new EntryLock(files, call.ctx, start, length));
    const int result = try_lock(*lock);
    if (result == 0) {
      RAGFS_RETURN_IF_ERROR(lock->check_version(call.condition, path));
      return lock;
    }
    if (result != -EAGAIN) return fail_errno(result, path);
    lock.reset();
    if (deadline.expired() || should_abandon_wait()) {
      return fail(ErrorCode::would_block,
                  fmt::format("{}: another process is changing the file; try again", path.text()), EAGAIN);
    }
    sleep_until(Deadline::in_ns(static_cast<int64_t>(random_u64() % kMaxEntryPauseNs)));
  }
}

Result<EntryLock::Held> EntryLock::acquire(PosixFiles& files, const TrackedCall& call, PathView path,
                                           const NamedEntry& entry, Change change) {
  return poll_until_locked(files, call, path,
                           [&](EntryLock& lock) { return lock.try_lock_entry(entry, change, call.condition); });
}

Result<EntryLock::Held> EntryLock::acquire_both(PosixFiles& files, const TrackedCall& call, PathView path,
                                                const NamedEntry& entry, const NamedEntry& other) {
  return poll_until_locked(files, call, path, [&](EntryLock& lock) {
    const int result = lock.try_lock_entry(entry, Change::name, call.condition);
    if (result < 0) return result;
    if (!entry.is_local() && may_be_same_entry(files, entry, other)) return 0;  // they share one NameLock
    return lock.try_lock_other(other);
  });
}

Result<EntryLock::Held> EntryLock::try_acquire_contents(PosixFiles& files, const TrackedCall& call, PathView path,
                                                        const NamedEntry& entry) {
  // On SMB, a lock of the contents would make reads fail. Upstream's lock includes the bytes beyond them.
  const off_t start = entry.is_local() ? 0 : kFirstEntryByte;
  Held lock = std::unique_ptr<EntryLock>(new EntryLock(files, call.ctx, start, RewriteLock::kOffset - start));
  int result = lock->try_lock_name(entry);
  if (result == 0) result = lock->try_exclude_hosts(entry);
  if (result == 0) result = lock->open_and_lock(entry, O_RDWR);
  if (result == -ENOENT) return Held();
  if (result == -EAGAIN || result == -EBUSY) return fail(ErrorCode::would_block, std::string(path.text()), EAGAIN);
  if (result == -ENOLCK) {
    return fail(
        ErrorCode::not_supported,
        fmt::format("{}: compare-and-swap needs file locks (F_OFD_SETLK), which this file system lacks", path.text()),
        ENOLCK);
  }
  if (result < 0) return fail_errno(result, path);
  RAGFS_RETURN_IF_ERROR(lock->check_version(call.condition, path));
  return lock;
}

void EntryLock::close_unlinked(DeferredCloser& closer) {
  note_unlinked();
  if (!fd_ || has_name_) return close_file();
  closer.close({std::move(fork_guard_), std::move(fd_), static_cast<uint64_t>(status_.st_size)});
}

void EntryLock::close_file() {
  // Closing the descriptor is not enough if a spawned child has a copy.
  struct flock held = range(F_UNLCK);
  if (fd_ && has_name_) (void)::fcntl(fd_.get(), F_OFD_SETLK, &held);
  fork_guard_ = {};
  fd_.close();
}

}  // namespace ragfs
