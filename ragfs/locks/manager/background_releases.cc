#include "ragfs/locks/manager/background_releases.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

BackgroundReleases::~BackgroundReleases() {
  stop_.request();
  pool_.stop();
}

bool BackgroundReleases::try_start(std::string_view path, std::function<void()> remove) {
  const MutexLock lock(mutex_);
  if (unfinished_.size() == kMaxReleases || !pool_.wake()) return false;
  unfinished_.push_back({++started_, std::string(path), std::move(remove)});
  return true;
}

void BackgroundReleases::wait_for(std::string_view path, bool tree) {
  const MutexLock lock(mutex_);
  // Ignore the releases that start during the wait, so that a busy directory cannot prolong it.
  const auto is_awaited = [&, last = started_](const Release& release) {
    return release.number <= last && (release.path == path || (tree && is_descendant(release.path, path)));
  };
  while (std::ranges::any_of(unfinished_, is_awaited) && wait_interruptibly(ended_, mutex_, Deadline::never())) {
  }
}

void BackgroundReleases::work() {
  const InterruptScope scope(stop_);
  while (true) {
    std::list<Release>::iterator release;
    std::function<void()> remove;
    {
      const MutexLock lock(mutex_);
      release = std::ranges::find_if(unfinished_, [](const Release& one) { return one.remove != nullptr; });
      if (release == unfinished_.end()) return;
      remove = std::exchange(release->remove, nullptr);
    }
    remove();
    const MutexLock lock(mutex_);
    unfinished_.erase(release);
    ended_.notify_all();
  }
}

}  // namespace ragfs
