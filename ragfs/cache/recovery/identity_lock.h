// IdentityLocks: the single-writer locks of one cache namespace in one process.
//
// A process that serves cache hits without asking the backend holds an exclusive lock. Every other writer holds a
// shared lock. Locks on nested trees conflict like locks on the same tree.
//
// There are no lock files. A lock is a set of one-byte read locks (fcntl F_OFD_SETLK) on existing directories: the data
// directory, its ancestors, and common directories such as "/". Any user who can read a directory can set and see them,
// nobody can delete them, they end with the process, and they do not interact with flock(). The byte offset encodes the
// identity, the lock mode and the process ID. Read locks never conflict in the kernel, so acquire() first sets its own
// bytes and then looks for conflicting ones. Of two concurrent callers, at least one sees the other.
//
// The common directories serve backends without a local directory, such as S3, and replace unreadable ancestors.
//
// Not for: other hosts, or path locks (locks/path_locks.h).
// Thread-safety: not thread-safe, except for close_in_child().
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/error.h"

namespace ragfs {

enum class LockKind : uint8_t { exclusive, shared };

// The data that a lock covers. Identities are given by their hashes.
struct LockedTree {
  uint64_t identity_hash = 0;
  std::vector<uint64_t> enclosing;              // identities that contain this one
  std::map<uint64_t, std::string> directories;  // the local directory of each identity that has one
};

struct GrantedLock {
  LockKind kind = LockKind::shared;
  // Why other writers might not see the lock: the data is on a network or FUSE file system, or a required directory
  // cannot be locked. Empty if they see it. If it is set, `kind` is shared.
  std::string problem;
};

class IdentityLocks {
 public:
  static constexpr size_t kMaxIdentities = 512;
  static constexpr size_t kMaxDirectories = 1024;

  // Every lock is also set on `common_dir` and, if it exists, on `state_dir`. Either may be empty. `files` must outlive
  // this object.
  IdentityLocks(std::string common_dir, std::string state_dir, PosixFiles& files = PosixFiles::system())
      : common_dir_(std::move(common_dir)), state_dir_(std::move(state_dir)), files_(files) {}
  ~IdentityLocks() { release_all(); }
  IdentityLocks(const IdentityLocks&) = delete;
  IdentityLocks& operator=(const IdentityLocks&) = delete;

  // Locks `tree` without waiting, or returns the lock that this object already holds on it. Locks of one object never
  // conflict with each other. Errors: lock_conflict (the message names the holder), would_block (a limit above), and
  // transient system errors such as EMFILE.
  Result<GrantedLock> acquire(const LockedTree& tree, LockKind kind);
  void release_all();
  // Keeps the locks until the process ends.
  void detach();
  // Closes the descriptors that a child of fork() inherited. The parent keeps its locks, and the child may acquire
  // its own. Async-signal-safe.
  void close_in_child() noexcept;

 private:
  struct Site;                         // one identity to lock on one directory
  using Byte = std::pair<int, off_t>;  // descriptor and offset

  Result<int> open_directory(const std::string& path);
  Result<std::vector<Site>> open_sites(const LockedTree& tree, std::string& problem);
  // One attempt. If an exclusive lock has a `problem`, it is not kept, and acquire() tries again with a shared lock.
  Result<GrantedLock> try_acquire(const LockedTree& tree, LockKind kind);
  void unlock(const Byte& byte);

  const std::string common_dir_;
  const std::string state_dir_;
  PosixFiles& files_;
  std::map<uint64_t, GrantedLock> granted_;
  std::set<Byte> bytes_;
  // One descriptor per directory, because the kernel hides a descriptor's own locks from it.
  std::map<std::pair<dev_t, ino_t>, int> directories_;
  std::array<std::atomic<int>, kMaxDirectories> fds_{};  // owns the descriptors, stored as fd + 1; 0 = unused
  std::atomic<bool> inherited_{false};  // the containers describe descriptors that this object no longer owns
};

}  // namespace ragfs
