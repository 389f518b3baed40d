// EntryLock: orders the changes of one file among all localfs processes, which makes a compare-and-swap atomic.
//
// Every call that changes, replaces, moves or removes a file holds an open-file-description write lock on it. After
// locking, it checks that the name still refers to the locked inode. A compare-and-swap locks all content bytes, so it
// also excludes upstream's module. Other calls lock one byte beyond any content, and ignore other programs' locks.
// An unconditional call changes to the next byte after each second of waiting. A stopped process therefore blocks it
// only within a conditional call, which locks all of these bytes.
//
// Anyone who may read a file can set a read lock, which prevents write locks. In that case, the call takes a read lock
// too, which excludes all holders of a write lock. Such calls exclude each other with a WriteOnlyLock.
//
// On a non-local file system, only a change in place opens and locks the file, because an open file cannot be replaced
// atomically there. Every call takes the NameLock of this host. To exclude other hosts from an existing file, it takes
// a WriteOnlyLock for that name, unless its path lock excludes them. A compare-and-swap always takes it. A stopped
// holder of these two locks blocks every change of that file.
//
// Thread-safety: an object belongs to one thread. Threads exclude each other as processes do.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backends/local/deferred_closer.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/name_lock.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs {

// A lock that only the writers of a directory can take: an flock(2) on a temporary file without read permission.
class WriteOnlyLock {
 public:
  // `id` distinguishes the locks of one directory. `dir_fd` must outlive the object.
  WriteOnlyLock(PosixFiles& files, int dir_fd, uint64_t id);
  ~WriteOnlyLock();
  WriteOnlyLock(const WriteOnlyLock&) = delete;
  WriteOnlyLock& operator=(const WriteOnlyLock&) = delete;

  // Returns 0, -EAGAIN if another holder exists, or another negated errno. May be repeated until it succeeds.
  int try_lock();
  bool is_held() const { return is_held_; }

 private:
  int open_file();
  void remove_if_abandoned();
  // Closes the file, and returns -EAGAIN.
  int retry_with_new_file();

  PosixFiles& files_;
  const NamedEntry entry_;
  ForkGuard fork_guard_;  // a child must not keep the lock if this process is killed
  OwnedFd fd_;
  bool is_held_ = false;
};

class EntryLock {
 public:
  using Held = std::unique_ptr<EntryLock>;
  // What the holder changes: the file in place, or its name by a rename or a removal.
  enum class Change : uint8_t { contents, name };

  // Locks `entry`, whose directory must stay open. Waits until the deadline, and for 30 s at most.
  // An entry that is missing, is no regular file or cannot be locked by this user stays unlocked.
  // Errors: would_block, io, stale_handle (call.condition).
  static Result<Held> acquire(PosixFiles& files, const TrackedCall& call, PathView path, const NamedEntry& entry,
                              Change change);
  // The same for the two entries of a rename. The condition and the status are those of `entry`.
  static Result<Held> acquire_both(PosixFiles& files, const TrackedCall& call, PathView path, const NamedEntry& entry,
                                   const NamedEntry& other);
  // For a compare-and-swap; does not wait. Returns null if the file is missing or has just been replaced.
  // Errors: would_block, not_supported, stale_handle, those of open(2).
  static Result<Held> try_acquire_contents(PosixFiles& files, const TrackedCall& call, PathView path,
                                           const NamedEntry& entry);
  ~EntryLock() { close_file(); }
  EntryLock(const EntryLock&) = delete;
  EntryLock& operator=(const EntryLock&) = delete;

  // The entry's status under the lock.
  bool exists() const { return status_.st_mode != 0; }
  const struct stat& status() const { return status_; }
  // After try_acquire_contents(): the file, open for reading and writing.
  int fd() const { return fd_.get(); }
  // Whether other hosts stay excluded after close_file().
  bool excludes_hosts_by_name() const { return among_hosts_ != nullptr && among_hosts_->is_held(); }
  // Unlocks and closes the file, so that a non-local file system can replace it. The locks of its name stay.
  void close_file();
  // Says that the entry was removed or replaced. A file without a name needs no explicit unlock.
  void note_unlinked() { has_name_ = status_.st_nlink != 1; }
  // Like note_unlinked() and close_file(), but leaves a file without a name to `closer`.
  void close_unlinked(DeferredCloser& closer);

 private:
  EntryLock(PosixFiles& files, const Context& ctx, off_t start, off_t length)
      : files_(files), ctx_(ctx), start_(start), length_(length) {}
  struct flock range(short type) const {
    return {.l_type = type, .l_whence = SEEK_SET, .l_start = start_, .l_len = length_};
  }
  // Calls `try_lock` with a new object until it returns something other than -EAGAIN.
  template <typename TryLock>
  static Result<Held> poll_until_locked(PosixFiles& files, const TrackedCall& call, PathView path,
                                        const TryLock& try_lock);
  // These return 0, -EAGAIN if the attempt must be repeated with a new object, or another negated errno.
  int try_lock_entry(const NamedEntry& entry, Change change, const VersionCondition& condition);
  int try_lock_name(const NamedEntry& entry);
  // Takes among_hosts_ if it is needed, and then refreshes status_. Returns -ENOENT if the file is gone.
  int try_exclude_hosts(const NamedEntry& entry);
  // Locks a second entry in other_.
  int try_lock_other(const NamedEntry& entry);
  // Requires the entry's status in status_.
  int try_lock_existing(const NamedEntry& entry, Change change);
  // Returns -EBUSY if another program has a write lock, -ENOENT if the name has changed.
  int open_and_lock(const NamedEntry& entry, int access);
  // The fallback without a write lock; see the file comment. Returns -EBUSY like open_and_lock().
  int lock_among_readers(int dir_fd, ino_t inode, int access);
  int set_lock(short type) const;
  Result<void> check_version(const VersionCondition& condition, PathView path) const;

  PosixFiles& files_;
  const Context& ctx_;
  const off_t start_;
  const off_t length_;
  // These two are released after fd_ is closed.
  NameLock::Held name_lock_;
  std::unique_ptr<WriteOnlyLock> among_hosts_;
  ForkGuard fork_guard_;
  OwnedFd fd_;
  struct stat status_ = {};
  bool has_name_ = true;
  std::unique_ptr<WriteOnlyLock> among_readers_;
  Held other_;
};

struct LockedFile {
  Target target;
  EntryLock::Held lock;  // declared after `target`, whose directory descriptor it uses
};

}  // namespace ragfs
