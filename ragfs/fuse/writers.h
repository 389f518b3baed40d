// Writers: tracks the files that are open for writing, and decides which close(2) must upload a file.
//
// A *writer* is the result of one open(2) for writing, and its *opener* is the process that made that call. dup() and
// fork() create copies of the writer's descriptor, and the kernel sends a FLUSH request whenever any copy is closed. It
// sends RELEASE after the last copy is closed, but no program waits for RELEASE or receives its error. The upload must
// therefore happen in a FLUSH.
//
// These rules select the closes that upload:
// - If the closing process has written through the writer since the writer's last close that uploaded, its close
//   uploads, even if the process is exiting or killed.
// - Otherwise, a close by the opener uploads only if the opener has no other copy of the descriptor. In `echo x > f`,
//   the shell closes one copy before it writes, and that close must not store an empty file.
// - A close by any other process does not upload.
// - Whenever /proc does not give the information that these rules need, the close uploads.
// Thread safety: after start(), all methods may be called from any thread. No mutex is held while /proc is read.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <set>

#include "ragfs/base/sync.h"
#include "ragfs/fuse/caller.h"
#include "ragfs/fuse/descriptors.h"

namespace ragfs::fuse {

// The thread that has made a system call, and the open file that it has used. `writer` identifies the open(2) call, and
// is kNoWriter unless that call was for writing.
struct Caller {
  pid_t thread = 0;
  WriterId writer = kNoWriter;
};

// In all methods, `inode` is the st_ino of the file, and `id` or `caller.writer` must be an ID that add() has returned.
// on_write(), on_resize(), on_failure(), has_unknown_appends() and acknowledge_appends() also accept kNoWriter, which
// stands for a descriptor that is not open for writing; they then do nothing.
class Writers {
 public:
  // `device` is the st_dev of the FUSE mount, by which its files are recognized in /proc. Until this call, the class
  // does not read /proc, and therefore decides that every close(2) must upload the file.
  void start(dev_t device) { device_ = proc_shows_callers() ? device : 0; }

  // Registers a new writer, which is one open(2) for writing, made by `thread` with `flags`. `unknown_appends` is the
  // number of the file's appends so far that may or may not have been stored. The writer will get an error only for
  // later appends of that kind.
  WriterId add(uint64_t inode, int flags, pid_t thread, uint64_t unknown_appends);
  // Whether any process has written through the open file `id` since the last close(2) of `id` that uploaded the file.
  bool awaits_close(uint64_t inode, WriterId id);
  // Whether `id` has opened an existing file with O_APPEND and kept its data. It can still overwrite that data, through
  // ftruncate(), mmap() or fcntl(). False for kNoWriter.
  bool is_for_appending(uint64_t inode, WriterId id);
  void remove(uint64_t inode, WriterId id);

  // The caller of the next four methods must hold the lock of the file's path. That lock ensures that changes and
  // uploads are recorded in the order in which they happen.
  void on_write(uint64_t inode, Caller caller);
  void on_resize(uint64_t inode, Caller caller);
  // Records the write of a memory-mapped page. The kernel does not say which process has changed the page, so the write
  // is attributed to every process that has opened the file with O_RDWR.
  void on_mapped_write(uint64_t inode);
  void on_uploaded(uint64_t inode, WriterId id);

  // Records that a close or an fsync of the open file `id` has failed with `error_number`. last_errno() returns that
  // number. It returns 0 before the first failure, and again after on_uploaded().
  void on_failure(uint64_t inode, WriterId id, int error_number);
  int last_errno(uint64_t inode, WriterId id);

  // Returns whether this close must upload, by the rules at the top of this file. The caller need not hold the lock of
  // the path, so a close that does not upload never waits for an upload in progress.
  bool uploads_at_close(uint64_t inode, Caller caller);
  // Whether the closing process is known to keep a duplicate of the descriptor that it is closing.
  bool has_copy(uint64_t inode, Caller caller);
  // Whether the program may never see an error that this close(2) returns. That is so in two cases:
  // - The process is exiting, so the kernel closes the descriptor for it.
  // - The process has opened the file and still has a copy of the descriptor. The close may then come from dup2(),
  //   which closes its target descriptor and discards any error.
  bool may_lose_result(uint64_t inode, Caller caller);

  // `unknown_appends` is the number of the file's appends that may or may not have been stored. Returns whether that
  // number has risen since the open file `id` was added, or since its last acknowledge_appends().
  bool has_unknown_appends(uint64_t inode, WriterId id, uint64_t unknown_appends);
  void acknowledge_appends(uint64_t inode, WriterId id, uint64_t unknown_appends);

 private:
  struct Writer {
    pid_t opener = kUnknownProcess;
    int flags = 0;
    uint64_t unknown_appends = 0;
    bool has_changed_file = false;
    int last_errno = 0;
    // The processes that have written through this open file since its last close(2) that uploaded.
    std::set<pid_t> authors = {};
    // A thread whose process is already in `authors`. Further writes by this thread need not read /proc.
    pid_t known_thread = -1;
  };

  Process find_process(pid_t thread) const { return device_ == 0 ? Process() : process_of(thread); }
  Writer& get(uint64_t inode, WriterId id) RAGFS_REQUIRES(mutex_);
  static void add_author(Writer& writer, pid_t process);

  dev_t device_ = 0;
  Mutex mutex_;
  WriterId last_id_ RAGFS_GUARDED_BY(mutex_) = kNoWriter;
  // The opens for writing are grouped by inode number and not by FUSE node ID. One path can have several node IDs with
  // the same inode number, and /proc shows only that number.
  std::map<uint64_t, std::map<WriterId, Writer>> by_inode_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
