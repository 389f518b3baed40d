#include "ragfs/fs/bulk_work.h"

#include <map>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/parallel_loop.h"

namespace ragfs {
namespace {

size_t reserve_threads(std::atomic<size_t>& running, size_t max_steps, size_t wanted) {
  constexpr size_t kMinThreads = 4;
  for (size_t others = running.load();;) {
    const size_t unused = max_steps - std::min(max_steps, others);
    const size_t threads = std::min(wanted, std::max(unused, kMinThreads));
    if (running.compare_exchange_weak(others, others + threads)) return threads;
  }
}

}  // namespace

// A directory of the host takes any number of calls, so only the other side sets the limit.
Concurrency Concurrency::between(const FileSystemTraits& a, const FileSystemTraits& b) {
  if (a.costs.call == CallCost::system_call) return {b.costs.bulk_calls};
  if (b.costs.call == CallCost::system_call) return {a.costs.bulk_calls};
  return {std::min(a.costs.bulk_calls, b.costs.bulk_calls)};
}

void run_in_parallel(const Context& ctx, Concurrency concurrency, size_t count,
                     const std::function<void(size_t)>& step) {
  const InterruptScope until_stopped([&] { return ctx.should_stop(); });
  size_t threads = std::min(count, concurrency.max_steps);
  if (concurrency.running != nullptr) threads = reserve_threads(*concurrency.running, concurrency.max_steps, threads);
  parallel_for("ragfs-bulk-io", count, threads, step);
  if (concurrency.running != nullptr) *concurrency.running -= threads;
}

std::vector<FlaggedResult<void>> remove_each(FileSystem& fs, const Context& ctx, std::span<const PathView> paths,
                                             Concurrency concurrency) {
  if (const Result<void> distinct = check_distinct(paths); !distinct) {
    return {paths.size(), FlaggedResult<void>(std::unexpected(distinct.error()))};
  }
  std::vector<FlaggedResult<void>> results(paths.size());
  run_in_parallel(ctx, concurrency, paths.size(), [&](size_t i) { results[i] = fs.remove(ctx, paths[i]); });
  return results;
}

std::vector<std::vector<size_t>> group_by_depth(std::span<const PathView> paths) {
  std::map<size_t, std::vector<size_t>> by_depth;
  for (size_t i = 0; i < paths.size(); ++i) by_depth[paths[i].depth()].push_back(i);
  std::vector<std::vector<size_t>> groups;
  for (auto& [depth, indexes] : by_depth) groups.push_back(std::move(indexes));
  return groups;
}

}  // namespace ragfs
