// MemoryBudget: limits the memory that running requests need beyond their own bodies.
//
// A request of a few bytes can need a whole file in memory, for example to decrypt it. It reserves that memory first,
// and waits in arrival order until enough is free. A reservation ends with its handler, so a slow client holds none;
// ConnectionTable accounts for the response from then on.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <list>
#include <memory>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::server {

class MemoryBudget {
 public:
  // Its destruction releases the memory, and must precede that of the budget. May be null.
  using Reservation = std::shared_ptr<void>;

  explicit MemoryBudget(uint64_t max_bytes) : max_bytes_(max_bytes), free_bytes_(max_bytes) {}

  // A request for more than the whole budget runs alone. The caller must hold no other reservation.
  // Errors: would_block at the deadline.
  Result<Reservation> reserve(uint64_t bytes, Deadline deadline);

 private:
  void release(uint64_t bytes);

  const uint64_t max_bytes_;
  Mutex mutex_;
  CondVar changed_;
  uint64_t free_bytes_ RAGFS_GUARDED_BY(mutex_);
  std::list<uint64_t> waiting_ RAGFS_GUARDED_BY(mutex_);  // the requested sizes; at most one per worker
};

}  // namespace ragfs::server
