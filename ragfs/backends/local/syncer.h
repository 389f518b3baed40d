// Syncer and DirectorySyncs: flush the files and directories of one localfs to stable storage, sharing flushes.
//
// Concurrent writers fsync their own files in parallel, which lets the kernel merge their journal commits, and share
// the fsync of a common directory (group commit). A large batch uses one syncfs instead of one fsync per file.
// A result of type int is 0 or a negated errno.
//
// Thread-safety: a Syncer may be used from any thread, and in a child of fork(). A DirectorySyncs belongs to one call.
#pragma once

#include <map>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/durability.h"
#include "ragfs/path.h"

namespace ragfs {

class Syncer {
 public:
  // `files` and the root directory's descriptor must outlive the object.
  Syncer(PosixFiles& files, int root_fd, Durability durability)
      : files_(files), root_fd_(root_fd), durability_(durability) {}
  Syncer(const Syncer&) = delete;
  Syncer& operator=(const Syncer&) = delete;

  Durability durability() const { return durability_; }
  // Returns the configured durability, or Durability::none for a lock file.
  Durability durability_of(PathView path) const;
  // These two do nothing unless the durability of `path` is `sync`. Errors: io, full.
  Result<void> sync_change(PathView path, int fd);
  Result<void> sync_parent(PathView path, int dir_fd);

  // The other methods sync regardless of the durability.
  // Flushes contents and metadata. fdatasync would omit the times, from which the file's version is derived.
  int sync_file(int fd);
  // Returns one result per descriptor. `fds` must be in the order in which they were opened: syncfs is called on
  // the first one, and reports only the write errors since that descriptor was opened.
  std::vector<int> sync_files(std::span<const int> fds);
  // For a file or directory on `device` that this user cannot open: flushes the root's whole file system.
  // Returns -EACCES if the root is on another device or is unreadable too.
  int sync_device(dev_t device);

 private:
  friend class DirectorySyncs;
  using Inode = std::pair<dev_t, ino_t>;
  // One fsync, shared by all callers that arrived before it started.
  struct Commit {
    bool done = false;
    int result = 0;
  };
  struct Directory {
    bool syncing = false;
    std::shared_ptr<Commit> next;  // the fsync that waiting callers will share; nullptr if none is waiting
  };
  struct GroupCommit {
    Mutex mutex;
    CondVar finished;
    std::map<Inode, Directory> directories RAGFS_GUARDED_BY(mutex);  // at most one entry per calling thread
  };

  // Waits for at most two fsyncs: the one in progress and the next.
  int sync_directory(int fd, Inode inode);
  // Returns false if `fds` are too few or not on one local file system, or if syncfs failed.
  bool try_syncfs(std::span<const int> fds);

  PosixFiles& files_;
  const int root_fd_;
  const Durability durability_;
  GroupCommit group_;
  // Resets group_ in a child of fork(), where the threads that hold its mutex or run its fsyncs do not exist.
  const ForkGuard fork_guard_{[this] { abandon(&group_); }};
};

// Returns success if `result` is 0, and otherwise the error for a failed sync of `path`.
Result<void> check_synced(int result, PathView path);

// Collects the directories that one call has changed, and syncs each of them once.
class DirectorySyncs {
 public:
  explicit DirectorySyncs(Syncer& syncer) : syncer_(syncer) {}

  // Call after the change. `dir_fd` may be an O_PATH descriptor and may be closed afterwards.
  void add(int dir_fd);
  // Syncs the directories added so far. Returns the first error since construction.
  int flush();

 private:
  void record(int result) { error_ = error_ != 0 ? error_ : result; }

  Syncer& syncer_;
  std::map<Syncer::Inode, OwnedFd> pending_;
  int error_ = 0;
};

}  // namespace ragfs
