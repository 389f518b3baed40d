// InPlaceWriter: changes the contents, size, mode or time of an existing localfs file and keeps its inode.
//
// Each change is synced as far as the durability requires.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/base/spool.h"

namespace ragfs {

inline constexpr uint64_t kLocalWritePartBytes = 4 << 20;  // a DataSource is read in parts of this size

// Reads all of `data`, one part at a time. Errors: those of the source and of Spool::append().
Result<void> append_to_spool(const DataSource& data, Spool& spool);

class InPlaceWriter {
 public:
  // The arguments must outlive the object.
  InPlaceWriter(const LocalPaths& paths, Syncer& syncer) : paths_(paths), syncer_(syncer) {}

  // `flag` is none or append. Not atomic for readers.
  Result<WriteResult> write(TrackedCall& call, PathView path, std::string_view data, uint64_t offset, WriteFlag flag);
  // Overwrites the whole file, atomically for localfs readers (rewrite_lock.h). The caller holds its EntryLock.
  // On a non-local file system, it writes the old contents back after a failure.
  Result<WriteResult> rewrite(TrackedCall& call, PathView path, const Target& target, const DataSource& data);
  FlaggedResult<void> truncate(TrackedCall& call, PathView path, uint64_t size);
  // Does not create a missing file.
  FlaggedResult<void> touch(TrackedCall& call, PathView path);
  FlaggedResult<void> set_time(TrackedCall& call, PathView path, int64_t mtime_ns);
  // Errors: also permission_denied for set-user-ID or set-group-ID on a file, and as check_directory_mode().
  FlaggedResult<void> chmod(TrackedCall& call, PathView path, uint32_t mode);

 private:
  // Locks the file, unless its directory entry cannot be determined. Errors: not_found, those of EntryLock::acquire().
  Result<LockedFile> lock_existing(TrackedCall& call, PathView path) const;
  // Call before changing a file's contents in place. Clears set-ID bits and reports hard links through `call`.
  Result<void> begin_change(TrackedCall& call, PathView path, const OpenFile& file) const;
  // Call after changing a file in place. Ensures that its version has changed, and returns the new metadata.
  Result<FileMeta> finish_change(PathView path, const OpenFile& file) const;

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  Syncer& syncer_;
};

}  // namespace ragfs
