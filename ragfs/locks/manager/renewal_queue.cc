#include "ragfs/locks/manager/renewal_queue.h"

#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"

namespace ragfs {

void RenewalQueue::add(Renewal renewal) {
  {
    const MutexLock lock(mutex_);
    if (stop_.is_requested() || !unfinished_.insert(renewal.file).second) return;
    MountQueue& mount = mounts_[renewal.mount];
    mount.waiting.push_back(std::move(renewal));
    if (mount.running + mount.waiting.size() > kMaxThreadsPerMount) return;  // a thread of this mount will run it later
  }
  if (!pool_.wake()) work();  // if no thread can be started, renew on this thread, so that the lock does not expire
}

std::optional<RenewalQueue::Renewal> RenewalQueue::take() {
  const MutexLock lock(mutex_);
  if (stop_.is_requested()) return std::nullopt;
  for (auto& [path, mount] : mounts_) {
    if (mount.waiting.empty() || mount.running == kMaxThreadsPerMount) continue;
    Renewal renewal = std::move(mount.waiting.front());
    mount.waiting.pop_front();
    ++mount.running;
    return renewal;
  }
  return std::nullopt;
}

void RenewalQueue::work() {
  while (const std::optional<Renewal> renewal = take()) {
    renewal->run();
    const MutexLock lock(mutex_);
    MountQueue& mount = mounts_[renewal->mount];
    RAGFS_DCHECK(mount.running > 0 && unfinished_.contains(renewal->file));
    if (--mount.running == 0 && mount.waiting.empty()) mounts_.erase(renewal->mount);
    unfinished_.erase(renewal->file);
    if (unfinished_.empty()) all_ended_.notify_all();
  }
}

void RenewalQueue::wait(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (!unfinished_.empty() && wait_interruptibly(all_ended_, mutex_, deadline)) {
  }
}

void RenewalQueue::stop() {
  stop_.request();
  pool_.stop();
}

}  // namespace ragfs
