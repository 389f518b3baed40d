// HostDirectory: the local directory of an import or export.
//
// Paths are relative to that directory. Unlike localfs, it follows no symlink below the directory and never writes a
// file in place, so neither a symlink nor a hard link can lead a call to data outside. It also handles files that are
// larger than memory. Every error message names the host path.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <string>
#include <vector>

#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/file_io.h"
#include "ragfs/file_system.h"

namespace ragfs::cli {

class HostDirectory {
 public:
  struct Options {
    // Canonical host paths that list() reports as FileKind::other, so that they are neither read nor replaced.
    std::vector<std::string> reserved_files;
    bool is_target = false;  // list() removes the temporary files of killed processes
    bool sync = true;        // a written file reaches the disk before its name does
  };

  // `path` is the canonical host path of the open directory `fd`.
  HostDirectory(std::string path, OwnedFd fd, Options options)
      : path_(std::move(path)), fd_(std::move(fd)), options_(std::move(options)) {}

  // Whether `path` is one of Options::reserved_files.
  bool is_reserved(PathView path) const;
  std::string host_path(PathView path) const;
  // Omits temporary files. Symlinks are FileKind::other.
  Result<std::vector<FileInfo>> list(PathView dir) const;
  // The result keeps the file open and must not outlive this object. Its reads fail with io once the file has changed.
  // Errors: also invalid_operation if `file` is not a regular file.
  Result<DataSource> open_source(PathView file) const;
  // Reads all of open_source().
  Result<Bytes> read(PathView file) const;

  // The umask applies to `mode`.
  Result<void> make_directory(PathView dir, uint32_t mode) const;
  // Atomically creates or replaces `file`. Its content is the results of `next_chunk`, up to the first empty one. The
  // umask applies to `mode`. Returns the size in bytes. Errors: also those of `next_chunk`.
  Result<uint64_t> write(PathView file, uint32_t mode, int64_t mtime_ns,
                         const std::function<Result<Bytes>()>& next_chunk) const;
  // Makes all writes so far survive a power failure, if Options::sync is set.
  Result<void> flush() const;

 private:
  std::unexpected<Error> failure(int64_t negated_errno, PathView path) const;
  Result<OwnedFd> open(PathView path, int flags) const;

  PosixFiles& files_ = PosixFiles::system();
  const std::string path_;
  const OwnedFd fd_;
  const Options options_;
  mutable TempNames temp_names_;
};

}  // namespace ragfs::cli
