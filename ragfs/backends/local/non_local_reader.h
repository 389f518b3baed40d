// NonLocalReader: reads the files of a localfs that is, at least in part, on a non-local file system.
//
// The results are at least as fresh as those of open() and read(). Unlike LocalReader, it does not assume that fstat()
// is current, or even describes the open file: FUSE may answer it by name. It therefore compares the status from before
// the open with a revalidated one from after the read.
//
// These checks cost round trips. A repeated read therefore first opens and reads the file without them, and returns
// that result if its bytes and version equal those of the last checked read.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/read_digests.h"

namespace ragfs {

class NonLocalReader {
 public:
  // `paths` must outlive the object.
  NonLocalReader(const LocalPaths& paths, int snapshot_attempts);

  // As the methods of Backend. An error with ESTALE means that another host has just replaced the file.
  Result<struct stat> stat(TrackedCall& call, PathView path) const;
  Result<FileContent> read(TrackedCall& call, PathView path, const ReadRange& range);

 private:
  struct Attempt {
    FileContent content;
    bool is_consistent = false;  // the file did not change meanwhile
  };

  // Makes no checks, so the result may be torn, and an error may be outdated.
  Result<FileContent> read_plain(TrackedCall& call, PathView path, const ReadRange& range) const;
  Result<Attempt> read_once(TrackedCall& call, PathView path, const ReadRange& range) const;
  // Returns the current status of `fd` when no rewrite in place is running.
  Result<struct stat> status_after_read(const Context& ctx, PathView path, FileSystemKind kind, int fd) const;

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  const int snapshot_attempts_;
  ReadDigests checked_reads_;
};

}  // namespace ragfs
