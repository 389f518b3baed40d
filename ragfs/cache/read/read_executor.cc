#include "ragfs/cache/read/read_executor.h"

#include <algorithm>

#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

// Only a backend with a high latency gets more than width_ concurrent reads. A database does not, because it has a
// fixed pool of connections, and further threads would only wait for a connection.
void ReadExecutor::for_each_read(const MountCacheState& mount, size_t count, const std::function<void(size_t)>& work) {
  if (count <= width_ || !mount.backend().traits().costs.at_least(CallCost::high_latency)) {
    return loop_.for_each(count, width_, work);
  }
  // Run latency / kIntervalNs reads at once, so that on average one read completes per interval. Use the 10th
  // percentile of the latency, because higher percentiles include the queueing that these reads cause themselves.
  constexpr uint64_t kIntervalNs = 250'000;
  LatencySnapshot latency = mount.read_latency().snapshot();
  if (latency.count == 0) latency = mount.list_latency().snapshot();
  const size_t width = std::clamp<size_t>(latency.quantile_ns(0.1) / kIntervalNs, width_, width_ * kMaxWidening);
  loop_.for_each(count, width, work);
}

}  // namespace ragfs
