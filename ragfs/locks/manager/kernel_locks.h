// KernelLocks: the byte locks of one process on the root directory of a local mount.
//
// The kernel releases them when the process ends, in whichever container it ran. They need no disk space. Two uses:
// - One byte shows that this process is running. Its tokens carry the name() of that byte.
// - A Substitute holds a path lock while the disk has no room for the lock file.
// A directory allows only read locks, which never conflict. As with lock files, a process sets its locks and then
// searches for those of others. docs/internals/formats.md has the offsets.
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
  // Does not keep `root_fd`. Returns nullptr if a system call fails, and on a non-local file system. There, equal
  // device and inode numbers do not prove that two processes see the same locks.
  static std::shared_ptr<KernelLocks> open(int root_fd);

  // "SCOPE-OFFSET". The scope stands for this boot and this directory.
  const std::string& name() const { return name_; }
  // The state of the process with that name(). It is unknown for another scope.
  HolderState state_of(std::string_view name) const;

  // Belongs to one thread at a time. The destructor releases the lock.
  class Substitute {
   public:
    // `path` is relative to the mount. `locks` must outlive the object. Returns nullptr on failure.
    static std::unique_ptr<Substitute> take(KernelLocks& locks, PathView path, bool tree);
    ~Substitute();
    Substitute(const Substitute&) = delete;
    Substitute& operator=(const Substitute&) = delete;

   private:
    explicit Substitute(KernelLocks& locks) : locks_(locks) {}
    KernelLocks& locks_;
    std::vector<off_t> offsets_;
  };
  // Whether another process has a Substitute of `path` or of a tree above it, or one strictly below `dir`. Normally one
  // system call. A Substitute expires `expire_ms` after take(), so its holder must take a new one in time.
  bool has_substitute_at_or_above(PathView path, int64_t expire_ms) const;
  bool has_substitute_below(PathView dir, int64_t expire_ms) const;

 private:
  // The result of a query. `foreign`: another program's lock, which may hide ours, or an error.
  enum class Found : uint8_t { none, ours, foreign };

  explicit KernelLocks(OwnedFd fd) : fd_(std::move(fd)), fork_guard_(close_on_fork(fd_.get())) {}
  bool set_byte(off_t offset, short type) const;
  // Does not report the locks of this object.
  Found find(off_t start, off_t length = 1) const;
  bool is_renewed(off_t slot, int64_t expire_ms) const;
  bool has_valid_substitutes(int64_t expire_ms) const;

  const OwnedFd fd_;
  const ForkGuard fork_guard_;  // a child must not keep a killed parent's locks
  std::string scope_;
  std::string name_;
  Mutex mutex_;
  std::map<off_t, uint32_t> uses_ RAGFS_GUARDED_BY(mutex_);  // of each byte, by Substitutes
};

}  // namespace ragfs
