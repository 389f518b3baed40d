#include "ragfs/cache/prefetch/cache_warmer.h"

#include <algorithm>
#include <atomic>
#include <deque>
#include <string>
#include <utility>

namespace ragfs {
namespace {

constexpr size_t kWarmBatchSize = 256;

}  // namespace

std::vector<HotKey> CacheWarmer::hot_keys(PathView path, size_t max_keys) const {
  // Hot keys are relative to the identity's root. MountPath::at holds `path` in that form. The results are converted
  // back to mount paths, which always succeeds because they are at or below `path`.
  std::vector<HotKey> keys = mount_.identity()->hot.top(MountPath(mount_, path).at.path, max_keys);
  for (HotKey& key : keys) {
    if (const std::optional<PathView> at = mount_.to_mount_path(key.path)) key.path = std::string(at->text());
  }
  return keys;
}

Result<void> CacheWarmer::warm(const Context& ctx, PathView path, WarmReport& report) {
  const std::vector<HotKey> keys = hot_keys(path, kMaxKeys);
  for (size_t from = 0; from < keys.size(); from += kWarmBatchSize) {
    if (ctx.should_stop()) return fail(ErrorCode::timeout, "cache warm-up did not finish before the deadline");
    warm_batch(ctx, std::span(keys).subspan(from, std::min(kWarmBatchSize, keys.size() - from)), report);
  }
  return {};
}

void CacheWarmer::warm_batch(const Context& ctx, std::span<const HotKey> batch, WarmReport& report) {
  std::deque<MountPath> targets;  // a deque, because `keys` points into it
  std::vector<LookupKey> keys;
  for (const HotKey& key : batch) {
    const PathView path = PathView::from_normal(key.path);
    // Skip paths that may not be cached now, for example because they match a bypass rule.
    if (mount_.serves(path)) keys.push_back({&targets.emplace_back(mount_, path).at, key.kind});
  }
  std::vector<LookupResult> found = reader_.lookup_many(keys, ctx.deadline, NearCopy::yes);
  std::vector<size_t> missing;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (!found[i].hit) missing.push_back(i);
  }
  std::atomic<uint64_t> revalidated{0};
  std::atomic<uint64_t> read{0};
  std::atomic<uint64_t> bytes{0};
  std::atomic<uint64_t> not_found{0};
  executor_.for_each(missing.size(), [&](size_t n) {
    const size_t i = missing[n];
    // accept() revalidates an unconfirmed entry and, if it is unchanged, stores it as a current one.
    if (found[i].unconfirmed && reads_.accept(ctx, targets[i], std::move(found[i]))) {
      ++revalidated;
    } else if (const Result<Prefetched> loaded = fills_.prefetch(ctx, mount_, targets[i], keys[i].kind)) {
      ++read;
      bytes += loaded->bytes;
    } else if (loaded.error().code == ErrorCode::not_found) {
      ++not_found;
    }
  });
  report.keys += keys.size();
  report.cached += keys.size() - missing.size() + revalidated.load();
  report.read += read.load();
  report.bytes += bytes.load();
  report.not_found += not_found.load();
  report.failed += missing.size() - revalidated.load() - read.load() - not_found.load();
}

}  // namespace ragfs
