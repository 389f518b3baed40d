// RingPool: a pool of io_uring instances for reads with a deadline on the caller's thread.
//
// A caller takes a ring, then submits and waits in one system call. If the deadline passes, the caller abandons the
// ring, which keeps the read's buffer alive until the kernel completes it. A hung disk therefore occupies a bounded
// number of rings and no threads.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

// Owns the resources of a read for as long as the kernel may write to its buffer.
class PendingRead {
 public:
  virtual ~PendingRead() = default;
  // Called by RingPool::reap() when a read completes after its caller timed out.
  virtual void on_late_completion(ssize_t result) = 0;
};

class RingPool {
 public:
  // Returns nullptr if the kernel or this build (RAGFS_WITH_URING) lacks io_uring.
  static std::unique_ptr<RingPool> open(size_t rings);
  // Waits for abandoned reads without a deadline, because the kernel may still write to their buffers.
  ~RingPool();
  RingPool(const RingPool&) = delete;
  RingPool& operator=(const RingPool&) = delete;

  enum class Outcome : uint8_t {
    done,       // `result` is the byte count or a negated errno
    timed_out,  // the buffer is still in use; `pending` is held until the read completes
    busy,       // no ring was available; nothing was read
  };
  // `pending` must keep `buffer` alive.
  Outcome read(int fd, char* buffer, unsigned bytes, uint64_t offset, std::shared_ptr<PendingRead> pending,
               Deadline deadline, ssize_t& result);
  // Returns abandoned rings whose reads have completed to the pool. Returns the number still in flight.
  // The pool has no thread, so its owner must call this periodically.
  size_t reap();

 private:
  struct Ring;
  RingPool();
  std::unique_ptr<Ring> acquire();

  Mutex mutex_;
  std::vector<std::unique_ptr<Ring>> free_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<Ring>> abandoned_ RAGFS_GUARDED_BY(mutex_);  // their callers timed out
};

}  // namespace ragfs
