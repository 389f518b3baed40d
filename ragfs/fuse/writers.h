// Writers: the files that are open for writing, and the processes whose close(2) must upload them.
//
// A *writer* is the result of one open(2). The kernel sends FLUSH whenever any copy of its descriptor is closed, as
// after dup() or fork(). RELEASE follows the last one, but no program waits for it or receives its error.
//
// Every close by a process that has written uploads, however that process ends. The opener's does too, but only for
// its last copy, so that `echo x > f` stores no empty file. Whenever /proc gives no answer, the close uploads.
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

// The thread that has made a system call, and the writer that it has used.
struct Caller {
  pid_t thread = 0;
  WriterId writer = kNoWriter;
};

// `inode` is the st_ino of the file. on_write(), on_resize(), on_failure() and the methods for appends also accept
// kNoWriter.
class Writers {
 public:
  // `device` is the st_dev of the mount. Without this call, every close uploads.
  void start(dev_t device) { device_ = proc_shows_callers() ? device : 0; }

  // `flags` are those of open(2). `unknown_appends` is from File::Status.
  WriterId add(uint64_t inode, int flags, pid_t thread, uint64_t unknown_appends);
  // Whether a process has written since the last close that has uploaded.
  bool awaits_close(uint64_t inode, WriterId id);
  void remove(uint64_t inode, WriterId id);

  // These four need the lock of the file's path, which orders the changes and the uploads.
  void on_write(uint64_t inode, Caller caller);
  void on_resize(uint64_t inode, Caller caller);
  // The kernel does not say who has changed a mapped page, so it counts for each opener that could have.
  void on_mapped_write(uint64_t inode);
  void on_uploaded(uint64_t inode, WriterId id);

  // For a close or a sync that has returned that error. last_errno() is 0 before, and after on_uploaded().
  void on_failure(uint64_t inode, WriterId id, int error_number);
  int last_errno(uint64_t inode, WriterId id);

  // Applies the rule above. It needs no lock of the path, so that other closes do not wait for an upload.
  bool uploads_at_close(uint64_t inode, Caller caller);
  // Whether the closing process is known to keep another descriptor of this writer.
  bool has_copy(uint64_t inode, Caller caller);
  // Whether the result of this close may reach nobody: at an exit, or in the dup2() of an opener.
  bool may_lose_result(uint64_t inode, Caller caller);

  // Whether `unknown_appends` has risen since the writer was added, or since acknowledge_appends().
  bool has_unknown_appends(uint64_t inode, WriterId id, uint64_t unknown_appends);
  void acknowledge_appends(uint64_t inode, WriterId id, uint64_t unknown_appends);

 private:
  struct Writer {
    pid_t opener = kUnknownProcess;
    int flags = 0;
    uint64_t unknown_appends = 0;
    bool has_changed_file = false;
    int last_errno = 0;
    std::set<pid_t> authors = {};  // the processes that have written since on_uploaded()
    pid_t known_thread = -1;       // of an author; saves reading /proc for each write
  };

  Process find_process(pid_t thread) const { return device_ == 0 ? Process() : process_of(thread); }
  Writer& get(uint64_t inode, WriterId id) RAGFS_REQUIRES(mutex_);
  static void add_author(Writer& writer, pid_t process);

  dev_t device_ = 0;
  Mutex mutex_;
  WriterId last_id_ RAGFS_GUARDED_BY(mutex_) = kNoWriter;
  // Not by node, because /proc does not tell the nodes of one path apart.
  std::map<uint64_t, std::map<WriterId, Writer>> by_inode_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
