// LocalReader: reads the files and directories of one localfs, and detects changes that overlap a read.
// Only list() is valid on a non-local file system; see NonLocalReader.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <vector>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/rewrite_lock.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/clock.h"

namespace ragfs {

// Reads up to `size` bytes at `offset`. Errors: io, too_large (allocation failed).
Result<Bytes> read_at(PosixFiles& files, PathView path, int fd, uint64_t offset, uint64_t size);
// The number of bytes of `file` that lie in `range`.
uint64_t bytes_in_range(const OpenFile& file, const ReadRange& range);
std::unexpected<Error> fail_keeps_changing(PathView path, int attempts);

class LocalReader {
 public:
  // The references must outlive the object. `clock` is the one that the kernel uses for file times.
  LocalReader(const LocalPaths& paths, TempCleaner& temp_cleaner, const Clock& clock, int snapshot_attempts);

  // Returns data and metadata of one state of the file. Errors: those of FileSystem::read_range().
  Result<FileContent> read_snapshot(TrackedCall& call, PathView path, const ReadRange& range);
  // Whether one system call proves that `path` is a lock file's name and does not exist. The caller must just have
  // followed the root, because a removed root looks empty.
  bool is_missing_lock_file(PathView path) const;
  // For ReadRange::data_only. It also succeeds while appends, offset writes or other programs keep changing the file.
  Result<FileContent> read_data(TrackedCall& call, PathView path, const ReadRange& range) const;
  FlaggedResult<std::vector<FileInfo>> list(TrackedCall& call, PathView path, const ReadDirOptions& options);

  // The steps of read_snapshot(), for a copy that does not pass through memory.
  int snapshot_attempts() const { return snapshot_attempts_; }
  // Returns whether `file` changed, or was being rewritten in place, since its status was read. Errors: io.
  Result<bool> has_changed(PathView path, const OpenFile& file) const;
  // Blocks in-place rewrites until the lock is destroyed, and refreshes the status. Errors: would_block, io.
  Result<std::unique_ptr<RewriteLock>> block_rewrites(const Context& ctx, PathView path, OpenFile& file) const;

 private:
  // Opens `path` for reading without updating its access time, so that cache misses behave like cache hits. The kernel
  // allows O_NOATIME only for the file's owner; other users get a normal open. Errors: those of LocalPaths::open().
  Result<OpenedPath> open_noatime(TrackedCall& call, PathView path);
  // Opens a path-lock file for reading. Errors: not_found, also unless may_be_lock_file(); those of open_file().
  Result<OpenFile> open_lock_file(TrackedCall& call, PathView path) const;
  // Fast path of a snapshot: one pread, then one fstat. A ctime from well before the read proves that the file did not
  // change during it (StableRead). Always refreshes `file.status`. Returns nullopt if the file is large or may have
  // changed. Errors: as stat_open_file().
  std::optional<Result<FileContent>> try_read_small(PathView path, OpenFile& file) const;

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  TempCleaner& temp_cleaner_;
  const Clock& clock_;
  const int snapshot_attempts_;
  std::atomic<bool> use_noatime_{true};  // cleared when the kernel first rejects O_NOATIME
};

}  // namespace ragfs
