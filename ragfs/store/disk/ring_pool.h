// RingPool: a pool of io_uring instances ("rings"), with which a caller reads on its own thread and with a deadline.
//
// A caller takes a ring, and then submits its read and waits for it in one system call. If the deadline passes, the
// caller abandons the ring and returns. The abandoned ring keeps the read's buffer alive until the kernel completes the
// read. A hung disk therefore occupies a bounded number of rings, and no threads.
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
    timed_out,  // the kernel may still write to the buffer, so the pool keeps `pending` until the read ends
    busy,       // no ring was available; nothing was read
  };
  // Reads `bytes` bytes at `offset` into `buffer`. `pending` must keep `buffer` alive, because the read may continue
  // after a timeout.
  Outcome read(int fd, char* buffer, unsigned bytes, uint64_t offset, std::shared_ptr<PendingRead> pending,
               Deadline deadline, ssize_t& result);
  // A ring (an io_uring instance) is abandoned when its caller times out. This function makes the abandoned rings whose
  // reads have completed available again, and returns the number of abandoned reads that are still in flight. The pool
  // has no thread, so its owner must call this periodically.
  size_t reap();

 private:
  struct Ring;
  RingPool();
  std::unique_ptr<Ring> acquire();

  Mutex mutex_;
  std::vector<std::unique_ptr<Ring>> free_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<Ring>> abandoned_ RAGFS_GUARDED_BY(mutex_);  // rings whose callers timed out
};

}  // namespace ragfs
