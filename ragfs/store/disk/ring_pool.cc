#include "ragfs/store/disk/ring_pool.h"

#include <algorithm>
#include <cerrno>
#include <utility>

#include "ragfs/build_config.h"

#if RAGFS_WITH_URING
#include <liburing.h>

namespace ragfs {

struct RingPool::Ring {
  ~Ring() {
    if (initialized) io_uring_queue_exit(&ring);
  }
  io_uring ring{};
  bool initialized = false;
  ssize_t result = 0;
  std::shared_ptr<PendingRead> pending;
};

RingPool::RingPool() = default;
RingPool::~RingPool() {
  const MutexLock lock(mutex_);
  for (auto& ring : abandoned_) {
    io_uring_cqe* completion = nullptr;
    while (io_uring_wait_cqe(&ring->ring, &completion) == -EINTR) {
    }
  }
}

std::unique_ptr<RingPool> RingPool::open(size_t rings) {
  std::unique_ptr<RingPool> pool(new RingPool);
  const MutexLock lock(pool->mutex_);
  for (size_t i = 0; i < rings; ++i) {
    auto ring = std::make_unique<Ring>();
    if (io_uring_queue_init(2, &ring->ring, 0) < 0) break;
    ring->initialized = true;
    // Do not use io_uring on a kernel without IORING_FEAT_EXT_ARG, because a timeout would then need its own ring entry
    // and an extra system call.
    if ((ring->ring.features & IORING_FEAT_EXT_ARG) == 0) return nullptr;
    pool->free_.push_back(std::move(ring));
  }
  if (pool->free_.empty()) return nullptr;
  return pool;
}

std::unique_ptr<RingPool::Ring> RingPool::acquire() {
  const MutexLock lock(mutex_);
  if (free_.empty()) return nullptr;
  std::unique_ptr<Ring> ring = std::move(free_.back());
  free_.pop_back();
  return ring;
}

RingPool::Outcome RingPool::read(int fd, char* buffer, unsigned bytes, uint64_t offset,
                                 std::shared_ptr<PendingRead> pending, Deadline deadline, ssize_t& result) {
  std::unique_ptr<Ring> ring = acquire();
  if (ring == nullptr) return Outcome::busy;
  io_uring_sqe* entry = io_uring_get_sqe(&ring->ring);
  io_uring_prep_read(entry, fd, buffer, bytes, offset);
  ring->pending = std::move(pending);
  io_uring_cqe* completion = nullptr;
  bool submitted = false;
  // Submit the read and wait for it, and repeat the call if a signal interrupts it. `submitted` says whether the kernel
  // has already accepted the read, in which case the repeated call only waits. The kernel may then write to `buffer`
  // even after a timeout, so the ring and its buffer are kept in `abandoned_`. A single wait lasts at most one hour.
  while (true) {
    const int64_t left_ns = std::min<int64_t>(deadline.remaining_ns(), int64_t{3'600} * 1'000'000'000);
    __kernel_timespec wait{left_ns / 1'000'000'000, left_ns % 1'000'000'000};
    const int code = submitted ? io_uring_wait_cqe_timeout(&ring->ring, &completion, &wait)
                               : io_uring_submit_and_wait_timeout(&ring->ring, &completion, 1, &wait, nullptr);
    submitted = submitted || io_uring_sq_ready(&ring->ring) == 0;
    if (completion != nullptr) break;
    if ((code == -EINTR || code == -EAGAIN) && !deadline.expired()) continue;
    if (submitted && code < 0) {
      const MutexLock lock(mutex_);
      abandoned_.push_back(std::move(ring));
      return Outcome::timed_out;
    }
    if (code < 0) return Outcome::busy;  // submission failed; discard this ring
  }
  result = completion->res;
  io_uring_cqe_seen(&ring->ring, completion);
  ring->pending.reset();
  const MutexLock lock(mutex_);
  free_.push_back(std::move(ring));
  return Outcome::done;
}

size_t RingPool::reap() {
  std::vector<std::unique_ptr<Ring>> completed;
  size_t in_flight = 0;
  {
    const MutexLock lock(mutex_);
    for (auto& ring : abandoned_) {
      io_uring_cqe* completion = nullptr;
      if (io_uring_peek_cqe(&ring->ring, &completion) != 0) continue;
      ring->result = completion->res;
      io_uring_cqe_seen(&ring->ring, completion);
      completed.push_back(std::move(ring));
    }
    std::erase(abandoned_, nullptr);
    in_flight = abandoned_.size();
  }
  for (auto& ring : completed) {
    ring->pending->on_late_completion(ring->result);
    ring->pending.reset();
  }
  const MutexLock lock(mutex_);
  for (auto& ring : completed) free_.push_back(std::move(ring));
  return in_flight;
}

}  // namespace ragfs

#else  // Behaves like a kernel without io_uring.

namespace ragfs {

struct RingPool::Ring {};
RingPool::~RingPool() = default;
std::unique_ptr<RingPool> RingPool::open(size_t) { return nullptr; }
RingPool::Outcome RingPool::read(int, char*, unsigned, uint64_t, std::shared_ptr<PendingRead>, Deadline, ssize_t&) {
  return Outcome::busy;
}
size_t RingPool::reap() { return 0; }

}  // namespace ragfs

#endif
