// LocalRoot: the open root directory of a localfs, which follow() keeps equal to the directory at the configured path.
//
// The descriptor keeps its number when the directory is replaced, so lookups need no lock.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/sync.h"
#include "ragfs/path.h"

namespace ragfs {

class LocalRoot {
 public:
  // `fd` is the directory at the host path `path`.
  LocalRoot(PosixFiles& files, OwnedFd fd, const std::string& path);

  int fd() const { return fd_.get(); }
  // The configured path, made absolute. It may contain symlinks.
  const std::string& path() const { return path_; }
  // Looks up the path again, which normally takes one system call. A lookup that proves nothing changes nothing.
  void follow();
  // How often follow() has found another directory, or none.
  uint64_t changes() const { return changes_.load(); }
  // Errors: io, naming `file`, if follow() has found no directory that may be served.
  Result<void> check(PathView file) const;

  // Opens `path`, which is relative to `dir_fd`, with O_PATH. Without `may_block`, this uses only the kernel's memory.
  // It then also fails if the kernel has not cached the path, if the path leaves the file system, and before
  // Linux 5.12.
  OwnedFd open_for_lookups(int dir_fd, PathView path, bool may_block) const;
  // Returns FileInfo::version_hash of `file`, or nullopt unless it is a regular file with one link. Without
  // `may_block`, it needs open_for_lookups(), and so takes three system calls instead of one.
  std::optional<uint64_t> version_hash(int dir_fd, PathView file, bool may_block) const;

  // Whether the root, and every mount below it that a lookup has reached so far, is on FileSystemKind::local.
  bool is_local() const { return kind_ == FileSystemKind::local && !has_other_kinds_; }
  // `fd` is the result of a lookup. Makes a system call only if the tree has file systems of several kinds.
  FileSystemKind file_system_of(int fd) const { return has_other_kinds_ ? file_system_kind(files_, fd) : kind_.load(); }
  // Must be called with the result of each lookup that may have crossed a mount point.
  void note_mount_of(int fd);

  // Records that this process has created or moved a directory, which a watcher has yet to see.
  void note_new_directory() { has_new_directory_ = true; }
  // Whether that has happened since the last call.
  bool take_new_directory() { return has_new_directory_.exchange(false); }

 private:
  // Returns why the new directory `fd` must not be served, or nullptr.
  const char* reason_to_refuse(int fd, const struct stat& status) const;
  // `fd` is used unless there is a `problem`.
  void switch_to(uint64_t inode_hash, int fd, const char* problem);

  PosixFiles& files_;
  const OwnedFd fd_;
  const std::string path_;
  const bool had_symlinks_;
  Mutex mutex_;                          // orders the changes of the descriptor and of the fields below
  std::atomic<uint64_t> inode_hash_{0};  // of the served directory; 0 if there is a problem
  std::atomic<const char*> problem_{nullptr};
  std::atomic<uint64_t> changes_{0};
  std::atomic<FileSystemKind> kind_{file_system_kind(files_, fd_.get())};
  std::atomic<bool> has_other_kinds_{false};
  std::atomic<bool> has_new_directory_{false};
};

}  // namespace ragfs
