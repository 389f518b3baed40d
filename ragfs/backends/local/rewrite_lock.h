// RewriteLock: makes an in-place rewrite of a whole file atomic for localfs readers in every process.
//
// The writer holds an exclusive open-file-description lock on one byte beyond any possible content, and changes the
// file's mtime, and thus its version, before it unlocks. A reader normally takes no lock: it reads, checks is_held(),
// and then checks that the version is unchanged. If either check fails, it reads again under the shared lock.
// Appends and offset writes do not take the lock, so readers may see them partially applied.
//
// Thread-safety: an object belongs to one thread. Threads exclude each other if each opens the file itself.
#pragma once

#include <memory>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/posix_files.h"
#include "ragfs/context.h"
#include "ragfs/path.h"

namespace ragfs {

// Returns whether the result of PosixFiles::try_lock() means that the file system or the sandbox has no such locks.
bool locks_are_unsupported(int result);

class RewriteLock {
 public:
  enum class Mode : uint8_t { shared, exclusive };
  static constexpr off_t kOffset = INT64_MAX - 1;  // of the locked byte

  // Waits until the deadline, and for 30 s at most. `fd` must outlive the lock. Errors: would_block, io.
  // If a program other than RAGFS has locked the whole file, Mode::shared succeeds at once without a lock, because that
  // program's lock also blocks rewrites. If locks_are_unsupported(), both modes succeed without a lock.
  // So does Mode::exclusive if another program has a read lock, or after it has waited 5 s for a reader.
  static Result<std::unique_ptr<RewriteLock>> acquire(PosixFiles& files, int fd, Mode mode, PathView path,
                                                      Deadline deadline);
  // Returns whether a rewrite is in progress.
  static bool is_held(PosixFiles& files, int fd);

  ~RewriteLock();
  RewriteLock(const RewriteLock&) = delete;
  RewriteLock& operator=(const RewriteLock&) = delete;

 private:
  RewriteLock(PosixFiles& files, int fd) : files_(files), fd_(fd), fork_guard_(close_on_fork(fd)) {}

  PosixFiles& files_;
  const int fd_;
  const ForkGuard fork_guard_;  // a child must not keep the lock if this process is killed
};

}  // namespace ragfs
