#include "ragfs/server/limits/memory_budget.h"

#include <algorithm>

#include "ragfs/base/check.h"

namespace ragfs::server {

Result<MemoryBudget::Reservation> MemoryBudget::reserve(uint64_t bytes, Deadline deadline) {
  bytes = std::min(bytes, max_bytes_);
  {
    const MutexLock lock(mutex_);
    const auto place = waiting_.insert(waiting_.end(), bytes);
    bool in_time = true;
    while (in_time && (place != waiting_.begin() || bytes > free_bytes_)) {
      in_time = changed_.wait_until(mutex_, deadline);
    }
    waiting_.erase(place);
    changed_.notify_all();
    if (!in_time) {
      return fail_client_safe(ErrorCode::would_block, "too many large requests; nothing was done; try again");
    }
    free_bytes_ -= bytes;
  }
  return Reservation(this, [bytes](MemoryBudget* budget) { budget->release(bytes); });
}

void MemoryBudget::release(uint64_t bytes) {
  const MutexLock lock(mutex_);
  free_bytes_ += bytes;
  RAGFS_DCHECK(free_bytes_ <= max_bytes_);
  changed_.notify_all();
}

}  // namespace ragfs::server
