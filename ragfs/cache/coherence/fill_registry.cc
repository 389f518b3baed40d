#include "ragfs/cache/coherence/fill_registry.h"

namespace ragfs {

std::optional<FillRegistry::Fill> FillRegistry::begin() {
  MutexLock lock(mutex_);
  if (stopped_ || count_ >= max_fills_ || running_.size() >= kMaxNumbers) return std::nullopt;
  ++count_;
  running_.push_back(true);
  // clock() is the latest sequence number. It is read under the lock, so either a mutation's watermark includes this
  // fill, or this fill starts at or above the mutation's sequence number.
  return Fill{first_ + running_.size() - 1, table_.clock()};
}

void FillRegistry::end(const Fill& fill) {
  MutexLock lock(mutex_);
  running_[fill.number - first_] = false;
  --count_;
  while (!running_.empty() && !running_.front()) {
    running_.pop_front();
    ++first_;
  }
  if (stopped_ && count_ == 0) idle_.notify_all();
}

void FillRegistry::stop() {
  MutexLock lock(mutex_);
  stopped_ = true;
}

bool FillRegistry::wait_until_idle(Deadline deadline) const {
  MutexLock lock(mutex_);
  while (count_ > 0) {
    if (!idle_.wait_until(mutex_, deadline)) return count_ == 0;
  }
  return true;
}

uint64_t FillRegistry::last_issued() const {
  MutexLock lock(mutex_);
  return first_ + running_.size() - 1;
}

bool FillRegistry::all_ended_through(uint64_t number) const {
  MutexLock lock(mutex_);
  return first_ > number;
}

size_t FillRegistry::running() const {
  MutexLock lock(mutex_);
  return count_;
}

}  // namespace ragfs
