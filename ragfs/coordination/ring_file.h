// RingFile: the file through which the processes of one Unix user find and lock a ring.
//
// The ring itself is a System V shared memory segment. Unlike a mapped file, a segment cannot be truncated, so no
// access raises SIGBUS. It is marked for removal when it is created, so the kernel frees it with its last process, even
// after kill -9. The file only names the segment, and is not read again after open().
//
// Two bytes of the file have OFD locks (open file description locks, see fcntl(2)), which end with their process:
// - Byte 0 is the ring's mutex. Its write lock is held during Ring::exchange(), and while a process joins the ring.
// - Byte 1 shows that the file is in use. Every open RingFile holds a read lock on it.
// The last RingFile to close removes the file. A process that creates a ring also removes the files that killed
// processes have left behind.
// Thread safety: the caller serializes try_lock() and unlock(). The other methods may be called at any time.
#pragma once

#include <sys/stat.h>

#include <memory>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/coordination/ring.h"

namespace ragfs {

// Opens or creates a file that only the effective user can access. Errors: permission_denied, those of open(2).
Result<OwnedFd> open_user_file(const std::string& path);

// Sets or releases an OFD lock of `type` (F_RDLCK, F_WRLCK, F_UNLCK) without waiting. Returns 0 or a negated errno.
int set_byte_lock(int fd, int type, off_t start, off_t length = 1);

// Paces the attempts to take a lock that is normally held for microseconds.
class LockBackoff {
 public:
  // Waits before the next attempt. Returns false if `deadline` has expired.
  bool wait(Deadline deadline);

 private:
  int attempts_ = 0;
};

class RingFile {
 public:
  // A process that holds the ring's lock for longer than this is assumed to be stopped. The waiting process then
  // replaces the ring.
  static constexpr int64_t kMaxLockWaitMs = 1'000;

  // Opens or creates the tree's ring; open_ring() in ring_log.h describes the arguments. Even without `replace`, the
  // existing file is replaced if it is corrupt, or if a stopped process holds its lock.
  static Result<std::unique_ptr<RingFile>> open(const std::string& directory, uint64_t tree_hash, bool replace);
  ~RingFile();

  Ring& ring() const { return *ring_; }
  const std::string& path() const { return path_; }
  // Tries to take the ring's mutex (byte 0). Returns false if another RingFile holds it.
  // Errors: unavailable, for example in a child of fork().
  Result<bool> try_lock();
  void unlock();
  // True if the path no longer refers to this file.
  bool is_unlinked() const;

 private:
  explicit RingFile(std::string path) : path_(std::move(path)) {}
  enum class Join : uint8_t { joined, file_removed };
  // Opens the file, and then attaches the file's ring or creates a ring. If the result is `file_removed`, the caller
  // must try again with a new RingFile.
  Result<Join> join();
  // Maps the segment that the file names. Returns false unless the segment is an intact ring that belongs to this file.
  bool attach();
  // Creates a shared memory segment with an empty ring. Writes the segment's number and the ring's ID to the file at
  // path_.
  Result<void> create();

  const std::string path_;
  OwnedFd fd_;
  struct stat opened_ = {};
  Ring* ring_ = nullptr;
  bool created_ = false;
  ForkGuard fork_guard_{[this] { fd_.close(); }};
};

}  // namespace ragfs
