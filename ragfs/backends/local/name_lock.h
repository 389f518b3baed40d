// NameLock: a readers-writer lock on one name of a non-local directory, among the localfs processes of this host.
//
// A file must be closed while it is replaced or removed there. Otherwise NFS and libfuse first rename it to a hidden
// name, so that other hosts find no file for a moment. A lock on the file would keep it open, so this lock is on two
// bytes of its directory, which the kernel does not send to the server. EntryLock orders the writers of several hosts.
//
// A directory allows only read locks, which never conflict. A caller therefore locks the byte of its mode, and then
// looks for another holder of the writers' byte. If there is one, it unlocks and tries again. A writer then waits for
// the readers' byte to become free. docs/internals/formats.md has the offsets.
//
// Thread-safety: an object belongs to one thread. Threads exclude each other as processes do.
#pragma once

#include <memory>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs {

// Selects the lock of a name. It ignores the case of ASCII letters, as the file system may.
uint64_t hash_ignoring_case(std::string name);

class NameLock {
 public:
  using Held = std::unique_ptr<NameLock>;

  // Both lock nothing in a directory that cannot be read or locked. Readers and writers wait for each other for about
  // a second, and then continue, so that a stopped process cannot block the other side.
  static Held acquire_shared(PosixFiles& files, const NamedEntry& entry);
  // Returns null if another writer holds the lock.
  static Held try_acquire_exclusive(PosixFiles& files, const NamedEntry& entry);

  ~NameLock();
  NameLock(const NameLock&) = delete;
  NameLock& operator=(const NameLock&) = delete;

 private:
  NameLock(PosixFiles& files, const NamedEntry& entry);
  // Locks `own_byte`, unless another writer holds the lock.
  bool try_enter(off_t own_byte);
  void set_byte(off_t offset, short type);
  bool has_other_holder(off_t offset) const;

  PosixFiles& files_;
  const OwnedFd directory_;
  const ForkGuard fork_guard_;  // a child must not keep the lock if this process is killed
  const off_t writers_byte_;
  const off_t readers_byte_ = writers_byte_ + 1;
};

}  // namespace ragfs
