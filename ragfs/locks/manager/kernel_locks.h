// KernelLocks: the byte locks of one process on the root directory of a local mount.
//
// These are fcntl() locks on single bytes. The kernel releases them when the process ends, in whichever container it
// ran, and they need no disk space. They have two uses:
// - One locked byte shows that this process is running. The process's tokens contain the name() of that byte.
// - A Substitute holds a path lock while the disk has no room for the lock file.
// A directory can only have read locks, which never conflict, so the kernel excludes nobody. Instead, as with lock
// files, a process first sets its own locks and then searches for those of other processes. docs/internals/formats.md
// lists the offsets.
// Thread-safety: all methods may be called from any thread. A child of fork() must not use or destroy the object.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/locks/manager/lock_token.h"
#include "ragfs/path.h"

namespace ragfs {

class KernelLocks {
 public:
  // Creates this process's KernelLocks for the directory `root_fd`, without keeping that descriptor. Returns nullptr if
  // a system call fails. Also returns nullptr on a non-local file system, where equal device and inode numbers do not
  // prove that two processes see the same locks.
  static std::shared_ptr<KernelLocks> open(int root_fd);

  // Returns "SCOPE-OFFSET", which identifies this process. SCOPE is a hash of the boot ID and the root directory, and
  // OFFSET is the byte that this process has locked.
  const std::string& name() const { return name_; }
  // Returns whether the process whose name() is `name` is running or has exited. The result is `unknown` if that name
  // was made on another machine, before the last boot, or for another root directory.
  HolderState state_of(std::string_view name) const;

  // A path lock that consists of kernel locks instead of a lock file. Only one thread at a time may use the object. The
  // destructor releases the lock.
  class Substitute {
   public:
    // Locks `path`, which is relative to the mount, and its subtree if `tree` is true. `locks` must outlive the result.
    // Returns nullptr on failure.
    static std::unique_ptr<Substitute> take(KernelLocks& locks, PathView path, bool tree);
    ~Substitute();
    Substitute(const Substitute&) = delete;
    Substitute& operator=(const Substitute&) = delete;

   private:
    explicit Substitute(KernelLocks& locks) : locks_(locks) {}
    KernelLocks& locks_;
    std::vector<off_t> offsets_;
  };
  // A Substitute is a path lock that has no lock file because the disk is full. The first method tells whether another
  // process has one for `path`, or for a tree above `path`. The second tells whether it has one strictly below `dir`.
  // Each normally makes one system call. A Substitute expires `expire_ms` after take(), so its holder must take a new
  // one before then.
  bool has_substitute_at_or_above(PathView path, int64_t expire_ms) const;
  bool has_substitute_below(PathView dir, int64_t expire_ms) const;

 private:
  // The result of find(). `ours`: a one-byte lock, as RAGFS processes set them. `foreign`: an error, or another
  // program's lock, which may hide a lock of a RAGFS process.
  enum class Found : uint8_t { none, ours, foreign };

  explicit KernelLocks(OwnedFd fd) : fd_(std::move(fd)), fork_guard_(close_on_fork(fd_.get())) {}
  bool set_byte(off_t offset, short type) const;
  // Looks for a lock in the given range of bytes. The kernel does not report the locks that this object has set.
  Found find(off_t start, off_t length = 1) const;
  bool is_renewed(off_t slot, int64_t expire_ms) const;
  bool has_valid_substitutes(int64_t expire_ms) const;

  const OwnedFd fd_;
  // Closes fd_ in a child of fork(). The child would otherwise keep the parent's locks alive after the parent is
  // killed.
  const ForkGuard fork_guard_;
  std::string scope_;
  std::string name_;
  Mutex mutex_;
  std::map<off_t, uint32_t> uses_ RAGFS_GUARDED_BY(mutex_);  // for each locked byte, how many Substitutes use it
};

}  // namespace ragfs
