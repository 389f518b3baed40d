// Temporary files of localfs. A whole-file write fills one and then renames it over the target.
//
// A temporary file is created in the target's directory, so the rename stays within one file system. Its name has a
// fixed length and identifies its creator:
//   .path.ovlock.ragfs-tmp-{8 hex: boot and PID namespace}-{8 hex: PID}-{16 hex: TempNames instance and counter}
// The names of fixed(), and all names up to release 0.8, lack ".path.ovlock". Names of exactly these two forms are
// hidden from listings, and users cannot read or write them.
//
// Thread-safety: TempNames and TempCleaner may be used from any thread. A TempFile belongs to one thread.
#pragma once

#include <unistd.h>

#include <atomic>
#include <functional>
#include <set>
#include <string>
#include <string_view>

#include "ragfs/base/file_io.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/path.h"

namespace ragfs {

// Returns whether the kernel or the file system may lack a call, or a seccomp filter may have denied it.
bool is_unsupported(int result);

class TempNames {
 public:
  TempNames();
  // Returns a name that is unique across threads, processes and machines.
  std::string next();

  // Returns a name that depends only on `id`, so that another process can find the file. It is used for the marker of
  // an unfinished move (stepwise_move.h) and for WriteOnlyLock. It has no PID, so the file becomes stale only by age.
  static std::string fixed(uint64_t id);

  // Returns whether `name` has the form of a temporary file's name.
  static bool is_temp(std::string_view name) noexcept;
  // Returns whether any component of `path` has that form.
  static bool in_path(PathView path) noexcept;
  // Returns whether a temporary file was left behind by a crash: its creator ran on this machine and has exited, or the
  // file is older than `stale_age_ns`. Requires is_temp(name).
  bool is_stale(std::string_view name, int64_t mtime_ns, int64_t now_ns, int64_t stale_age_ns) const;

 private:
  std::string machine_;  // 8 hex digits
  uint32_t instance_id_;
  std::atomic<uint32_t> counter_{0};
  pid_t pid_ = ::getpid();
  const ForkGuard fork_guard_{[this] { pid_ = ::getpid(); }};
};

// Removes the temporary files that crashed processes have left behind. That changes the times of their directory, so
// only mutations may do it: they invalidate the cached times. A listing marks the directory for the next write.
class TempCleaner {
 public:
  // `files` and `names` must outlive the object.
  TempCleaner(PosixFiles& files, const TempNames& names, int64_t stale_age_ms)
      : files_(files), names_(names), stale_age_ms_(stale_age_ms) {}

  // Returns whether the entry `name` is such a file.
  bool is_stale(int dir_fd, const char* name) const;
  // Removes those files from the subdirectory `name`, and returns whether there were any.
  bool clean(int dir_fd, const char* name) const;
  void mark(PathView dir);
  // Returns whether `dir` was marked.
  bool unmark(PathView dir);

 private:
  static constexpr size_t kMaxDirectories = 1024;  // further marks are dropped until a later listing
  PosixFiles& files_;
  const TempNames& names_;
  const int64_t stale_age_ms_;
  std::atomic<size_t> count_{0};
  Mutex mutex_;
  std::set<std::string, std::less<>> dirs_ RAGFS_GUARDED_BY(mutex_);
};

// An open temporary file. The destructor removes it unless it was renamed.
class TempFile {
 public:
  // Creates a file in the directory `dir_fd`, which must outlive the object. On failure, fd() is the negated errno.
  TempFile(PosixFiles& files, TempNames& names, int dir_fd, mode_t mode);
  ~TempFile();
  TempFile(const TempFile&) = delete;
  TempFile& operator=(const TempFile&) = delete;

  int fd() const { return fd_.get(); }
  // Renames the file to `name`. An existing file is replaced, or gives -EEXIST if `exclusive` is set. Returns 0 or a
  // negated errno.
  int try_rename(const char* name, bool exclusive);
  // Gives the file the name `name`, or returns -EEXIST. Of several hosts, only one succeeds. Without an exclusive
  // rename, it uses a hard link or a copy. fd() then refers to the copy.
  int rename_exclusively(const char* name, FileSystemKind kind);
  // Closes the file, and renames it over `name` by a method that is safe on its file system.
  int close_and_replace(const char* name);
  const std::string& name() const { return temp_name_; }
  bool was_renamed() const { return temp_name_.empty(); }
  int close() { return fd_.close(); }
  // Opens a closed file for reading.
  int reopen();

 private:
  // Fills `reserved`, which then takes the place of this file.
  int copy_to(OwnedFd reserved);

  PosixFiles& files_;
  const int dir_fd_;
  std::string temp_name_;  // "" once renamed
  OwnedFd fd_;
};

// Copies `size` bytes between descriptors. Returns 0 or a negated errno, which is -ENODATA if the source is shorter.
int copy_bytes(PosixFiles& files, int from, int to, uint64_t size);

}  // namespace ragfs
