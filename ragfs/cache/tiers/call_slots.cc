#include "ragfs/cache/tiers/call_slots.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"

namespace ragfs {

CallSlots::CallSlots(uint32_t limit)
    : limit_(limit), threads_({.name = "ragfs-provider", .max_threads = limit}, [this] { work(); }) {}

void CallSlots::Release::operator()(CallSlots* slots) const {
  const MutexLock lock(slots->mutex_);
  slots->release_locked();
}

void CallSlots::release_locked() {
  RAGFS_DCHECK(used_ > abandoned_.size());
  --used_;
  slot_free_.notify_one();
}

bool CallSlots::wait_for_slot_locked(Deadline deadline) {
  while (used_ >= limit_ && wait_interruptibly(slot_free_, mutex_, deadline)) {
  }
  return used_ < limit_;
}

CallSlots::Slot CallSlots::acquire(Deadline deadline) {
  const MutexLock lock(mutex_);
  if (!wait_for_slot_locked(deadline)) return nullptr;
  ++used_;
  return Slot(this);
}

CallSlots::Outcome CallSlots::run(std::function<void()> call, std::optional<uint64_t> key_hash, Deadline deadline) {
  const auto task = std::make_shared<Task>();
  task->call = std::move(call);
  task->key_hash = key_hash;
  {
    const MutexLock lock(mutex_);
    if (abandoned_.size() == limit_ || !wait_for_slot_locked(deadline) || !threads_.wake()) return Outcome::not_started;
    queued_.push_back(task);
    ++used_;
  }
  if (wait_interruptibly(task->returned, deadline)) return Outcome::returned;
  const MutexLock lock(mutex_);
  if (task->returned.is_set()) return Outcome::returned;
  abandoned_.push_back(task);
  RAGFS_DCHECK(abandoned_.size() <= used_ && used_ <= limit_);
  return Outcome::abandoned;
}

bool CallSlots::has_abandoned(uint64_t key_hash) const {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(abandoned_, [&](const auto& task) { return task->key_hash == key_hash; });
}

void CallSlots::wait_for_abandoned(Deadline deadline) const {
  std::vector<std::shared_ptr<Task>> tasks;
  {
    const MutexLock lock(mutex_);
    tasks = abandoned_;
  }
  for (const auto& task : tasks) (void)wait_interruptibly(task->returned, deadline);
}

std::shared_ptr<CallSlots::Task> CallSlots::take_task() {
  const MutexLock lock(mutex_);
  if (queued_.empty()) return nullptr;
  std::shared_ptr<Task> task = std::move(queued_.front());
  queued_.pop_front();
  return task;
}

void CallSlots::work() {
  while (const std::shared_ptr<Task> task = take_task()) {
    try {
      task->call();
    } catch (const std::exception&) {
      // The call ran out of memory. It has stored no result, which the caller treats as a failure.
    }
    const MutexLock lock(mutex_);
    std::erase(abandoned_, task);
    release_locked();
    task->returned.set();
  }
}

}  // namespace ragfs
