// Writers: the files that are open for writing, and the processes whose close(2) must upload them.
//
// A *writer* is the result of one open(2). The kernel sends FLUSH whenever any copy of its descriptor is closed, as
// after dup() or fork(). RELEASE follows the last one, but no program waits for it or receives its error.
//
// A process that changes the file therefore becomes *responsible* for it; until one does, the opener is. Only the close
// of a responsible process uploads, and only that of its last copy. If it has inherited the descriptor from a process
// that still has it, that process becomes responsible instead. Whenever /proc gives no answer, the close uploads.
//
// The error of that last close may reach nobody: a shell ignores it, and the kernel discards it when a process exits
// with a copy. So an *early* close uploads too, if that overwrites nothing: that of a command whose shell has made the
// file its standard output, and that of a copy by a responsible process. The first process that writes the file is
// usually the only one, as in dash's `cat x > f`. Its close uploads in any case, even if its standard error is a copy.
// Thread safety: after start(), all methods may be called from any thread. No lock is held while /proc is read.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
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

enum class CloseKind : uint8_t {
  copy,      // another close will upload, and report the result
  early,     // another close will upload, but its error may be lost
  finished,  // this one uploads
  killed,    // the same, but the process that wrote last may not have written everything
};

// `inode` is the st_ino of the file. on_change() and acknowledge() also accept kNoWriter.
class Writers {
 public:
  // `device` is the st_dev of the mount. Without this call, every close uploads.
  void start(dev_t device) { device_ = proc_shows_callers() ? device : 0; }

  // `flags` are those of open(2). `unknown_appends` is from File::Status.
  WriterId add(uint64_t inode, int flags, pid_t thread, uint64_t unknown_appends);
  // Whether a responsible process has yet to upload.
  bool awaits_close(uint64_t inode, WriterId id);
  void remove(uint64_t inode, WriterId id);

  void on_change(uint64_t inode, Caller caller);
  // The kernel does not say who has changed a mapped page, so each opener that could have is responsible.
  void on_mapped_change(uint64_t inode);
  CloseKind on_close(uint64_t inode, Caller caller);
  // Counts an upload by an early close. Returns false after a few, because each one may send the whole file.
  bool admit_early_upload(uint64_t inode, WriterId id);
  // Returns how much `unknown_appends` has risen since the writer was added, or since the previous call.
  uint64_t acknowledge(uint64_t inode, WriterId id, uint64_t unknown_appends);

 private:
  struct Writer {
    pid_t opener = kUnknownProcess;
    int flags = 0;
    uint64_t unknown_appends = 0;
    std::set<pid_t> responsible = {};       // each process leaves with its last close
    std::optional<pid_t> sole_author = {};  // of all changes; kUnknownProcess once there are several, or it has closed
    pid_t known_thread = -1;                // of a responsible process; saves reading /proc for each write
    bool ends_with_kill = false;            // a responsible process was killed, and none has changed the file since
    uint32_t early_uploads = 0;
  };

  Process find_process(pid_t thread) const { return device_ == 0 ? Process() : process_of(thread); }
  bool has_file_open(pid_t process, uint64_t inode) const {
    return open_copies_of(process, device_, inode) != OpenCopies::none_known;
  }
  Writer& get(uint64_t inode, WriterId id) RAGFS_REQUIRES(mutex_);
  // Makes the nearest ancestor that has the file open responsible, up to `opener`. Returns false if there is none.
  bool pass_to_ancestor(uint64_t inode, WriterId id, Process process, pid_t opener);

  dev_t device_ = 0;
  Mutex mutex_;
  WriterId last_id_ RAGFS_GUARDED_BY(mutex_) = kNoWriter;
  // Not by node, because /proc does not tell the nodes of one path apart.
  std::map<uint64_t, std::map<WriterId, Writer>> by_inode_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
