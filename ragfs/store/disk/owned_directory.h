// OwnedDirectory: holds the exclusive lock on a cache directory and maintains its owner record.
//
// The lock keeps other processes out. The owner record (the file OWNER) holds the directory's ID and shows whether the
// previous run shut down cleanly. A non-empty directory without an owner record is rejected and left unchanged.
//
// The random ID (OwnerRecord::store) ties buckets and tombstones to this directory.
//
// Thread-safety: one thread at a time.
#pragma once

#include <sys/types.h>

#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/error.h"
#include "ragfs/store/disk/bucket_format.h"
#include "ragfs/store/disk/disk_io.h"

namespace ragfs {

class OwnedDirectory {
 public:
  // Locks the existing directory `path` and reads its owner record.
  // Errors: not_found, not_a_directory, permission_denied, read_only, already_exists (locked by another process),
  // invalid_data (unrelated files, or a damaged owner record), io.
  static Result<OwnedDirectory> open(DiskIo& io, const std::string& path);
  // Durably marks the directory as in use. May be retried after an error. Errors: full, read_only, io.
  Result<void> begin_run(DiskIo& io) { return write(io); }

  // Gives the directory a new ID. Once begin_run() has stored it, no run accepts its present buckets and tombstones.
  void disown_contents();

  const OwnerRecord& owner() const { return owner_; }
  // True if the previous run shut down cleanly.
  bool was_clean() const { return was_clean_; }
  // Unlocks the directory and calls close(). A child of fork() skips the unlock, so that the parent keeps the lock.
  void release(DiskIo& io);
  // Closes the lock file without any other system call. Used after a fence, so that the disk can be unmounted.
  // The lock ends when no process has the descriptor open.
  void close() {
    lock_guard_ = {};
    lock_.close();
  }
  // Records a clean shutdown. Nothing may be written to the directory afterwards.
  Result<void> mark_clean(DiskIo& io);

 private:
  Result<void> write(DiskIo& io);

  OwnedFd lock_;
  ForkGuard lock_guard_;  // in a child of fork(), replaces the inherited copy of lock_ with /dev/null
  pid_t locked_by_ = 0;   // only this process may unlock
  OwnerRecord owner_;
  bool was_clean_ = false;
};

}  // namespace ragfs
