// OwnedDirectory: holds the exclusive locks on a cache directory and maintains its owner record.
//
// The owner record (the file OWNER) holds the directory's random ID, which ties buckets and tombstones to this
// directory. It also shows whether the previous run shut down cleanly.
//
// A cleaning job that deletes old files can remove the owner record. A directory without that record is therefore
// accepted if it contains only names that the disk tier creates (file_names.h). The directory then gets a new ID, and
// is treated as if it had not been shut down cleanly. If a directory without the record contains any other name, it is
// rejected and left unchanged.
//
// Two locks keep other processes out:
// - An flock() on the directory itself. It stays effective even if a cleaning job deletes all files.
// - An open file description (OFD) lock on the file LOCK. On a network file system it excludes other hosts, because
//   the lock of a directory usually applies to one host only.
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
  // Locks the existing directory `path` and reads its owner record, the file OWNER, which holds the directory's ID.
  // Errors: not_found, not_a_directory, permission_denied, read_only, already_exists (locked by another process),
  // invalid_data (unrelated files, or a damaged owner record), io.
  static Result<OwnedDirectory> open(DiskIo& io, const std::string& path);
  // Durably marks the directory as in use. May be retried after an error. Errors: full, read_only, io.
  Result<void> begin_run(DiskIo& io) { return write(io); }

  // Gives the directory a new ID. Once begin_run() has stored the new ID, no run accepts the cached data and the logged
  // deletes that were written with the previous ID.
  void disown_contents();

  const OwnerRecord& owner() const { return owner_; }
  // False if the file OWNER, which holds the directory's ID, was missing: the directory is new, or that file was
  // deleted.
  bool had_owner() const { return had_owner_; }
  // True if the owner record shows that the previous run shut down cleanly.
  bool was_clean() const { return was_clean_; }
  // Unlocks the directory and calls close(). A child of fork() skips the unlock, so that the parent keeps the locks.
  void release(DiskIo& io);
  // Closes the descriptors of both locks, and makes no other system call. It is used after a fence, so that the disk
  // can be unmounted. The kernel releases each lock as soon as no process has its descriptor open.
  void close();
  // Records a clean shutdown. Nothing may be written to the directory afterwards.
  Result<void> mark_clean(DiskIo& io);

 private:
  // The descriptor of a lock, which a child of fork() does not keep.
  struct LockHandle {
    // Returns 0 or a negated errno.
    int open(DiskIo& io, const std::string& name, int flags);
    void close();

    ForkGuard guard;  // declared first, so that it is destroyed after `fd` is closed
    OwnedFd fd;
  };

  // Takes an flock() on the directory. Returns 0, or the negated errno if the file system cannot lock directories.
  // Errors: as for open().
  Result<int> lock_directory(DiskIo& io, const std::string& path);
  Result<void> lock_file(DiskIo& io, const std::string& path);
  // Reads the file OWNER, and sets had_owner_ if it exists. A missing file is not an error.
  Result<void> read_owner(DiskIo& io, const std::string& path);
  Result<void> write(DiskIo& io);

  LockHandle directory_lock_;
  LockHandle file_lock_;
  pid_t locked_by_ = 0;  // the process that took the locks; a child of fork() must not unlock them
  OwnerRecord owner_;
  bool had_owner_ = false;
  bool was_clean_ = false;
};

}  // namespace ragfs
