#include "ragfs/cache/prefetch/cache_warmer.h"

#include <algorithm>
#include <atomic>
#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr size_t kWarmBatchSize = 256;
constexpr uint64_t kWarmBatchBytes = uint64_t{16} << 20;  // its evictions must fit into the queue of a cache disk
constexpr int64_t kWarmOffloadTimeoutMs = 10'000;
constexpr int64_t kWarmStepNs = 500 * kNsPerMs;

}  // namespace

// The keys of one lookup. It omits paths that may not be cached now, for example because they match a bypass rule.
struct CacheWarmer::Batch {
  Batch(MountState& mount, std::span<const HotKey> hot_keys) {
    for (const HotKey& key : hot_keys) {
      const PathView path = PathView::from_normal(key.path);
      if (mount.serves(path)) keys.push_back({&targets.emplace_back(mount.cache_path(path)), key.kind});
    }
  }

  std::deque<CachePath> targets;  // a deque, because `keys` points into it
  std::vector<LookupKey> keys;
};

std::vector<HotKey> CacheWarmer::hot_keys(PathView path, size_t max_keys) const {
  return mount_.identity()->hot.top(path, max_keys);
}

Result<void> CacheWarmer::warm(const Context& ctx, PathView path, WarmReport& report) {
  const std::vector<HotKey> keys = hot_keys(path, kMaxKeys);
  const auto batch_at = [&](size_t from) {
    return std::span(keys).subspan(from, std::min(kWarmBatchSize, keys.size() - from));
  };
  const uint64_t loaded_before = report.cached + report.read;
  for (size_t from = 0; from < keys.size(); from += kWarmBatchSize) {
    if (ctx.should_stop()) return fail(ErrorCode::timeout, "cache warm-up did not finish before the deadline");
    warm_batch(ctx, batch_at(from), report);
  }
  const uint64_t loaded = report.cached + report.read - loaded_before;
  uint64_t kept = 0;
  for (size_t from = 0; from < keys.size(); from += kWarmBatchSize) kept += count_cached(ctx, batch_at(from));
  report.missing += loaded - std::min(loaded, kept);
  return {};
}

Result<void> CacheWarmer::warm_subtree(const Context& ctx, PathView path, PathView after, WarmPass pass,
                                       WarmReport& report) {
  if (!mount_.uses_cache()) return {};
  const int64_t began_ns = Clock::system().monotonic_ns();
  std::optional<Deadline> step_end;
  std::vector<HotKey> batch;
  uint64_t batch_bytes = 0;
  const auto flush = [&] {
    if (batch.empty()) return;
    if (pass == WarmPass::load) {
      warm_batch(ctx, batch, report);
      // Concurrent fills of a small cache can displace each other before they reach the disk.
      if (WarmReport retry; report.failed == 0 && count_cached(ctx, batch) < batch.size())
        warm_batch(ctx, batch, retry);
    } else {
      report.keys += batch.size();
      if (pass == WarmPass::check) report.missing += batch.size() - count_cached(ctx, batch);
    }
    batch.clear();
    batch_bytes = 0;
  };
  const auto add = [&](PathView file, const FileInfo& info) {
    if (info.kind != FileKind::file) return;
    if (!mount_.serves(file) || info.aliased || info.size > mount_.policy().config().max_file_size_bytes) {
      ++report.skipped;
      return;
    }
    batch.push_back({std::string(file.text()), ObjectKind::file, 0});
    batch_bytes += info.size;
    if (batch.size() == kWarmBatchSize || batch_bytes >= kWarmBatchBytes) flush();
  };
  RAGFS_ASSIGN_OR_RETURN(const FileInfo top, reads_.stat(ctx, path));
  if (!top.is_dir()) {
    add(path, top);
    flush();
    return {};
  }
  WalkRules rules;
  rules.enter = [&](const WalkItem& item) {
    return after.is_within(item.path) || is_walked_before(after.text(), item.path.text());
  };
  rules.on_unreadable = [&](PathView dir) { report.failed += is_walked_before(after.text(), dir.text()) ? 1 : 0; };
  Result<void> walked = walker_.walk(ctx, path, rules, [&](const WalkItem& item) -> Result<bool> {
    if (!is_walked_before(after.text(), item.path.text())) return true;
    // Each step first walks to `after`, which is slow in a directory that is too large for the cache. The step's time
    // therefore starts here, and is at least as long as that walk.
    if (!step_end) step_end = Deadline::in_ns(std::max(kWarmStepNs, Clock::system().monotonic_ns() - began_ns));
    add(item.path, *item.info);
    if (item.info->is_dir() || !step_end->expired()) return true;
    report.next = item.path.text();
    return false;
  });
  if (walked) flush();
  return walked;
}

size_t CacheWarmer::count_cached(const Context& ctx, std::span<const HotKey> hot_keys) {
  const Batch batch(mount_, hot_keys);
  return std::ranges::count_if(reader_.lookup_many(batch.keys, ctx.deadline, NearCopy::prefetch),
                               [](const LookupResult& found) { return found.hit || found.unconfirmed; });
}

void CacheWarmer::warm_batch(const Context& ctx, std::span<const HotKey> hot_keys, WarmReport& report) {
  const Batch batch(mount_, hot_keys);
  const std::vector<LookupKey>& keys = batch.keys;
  std::vector<LookupResult> found = reader_.lookup_many(keys, ctx.deadline, NearCopy::yes);
  std::vector<size_t> missing;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (!found[i].hit) missing.push_back(i);
  }
  std::atomic<uint64_t> revalidated{0};
  std::atomic<uint64_t> read{0};
  std::atomic<uint64_t> bytes{0};
  std::atomic<uint64_t> not_found{0};
  executor_.for_each_read(mount_, missing.size(), [&](size_t n) {
    const size_t i = missing[n];
    // accept() revalidates an old or unconfirmed entry and, if it is unchanged, stores it as a current one.
    if (reads_.accept(ctx, batch.targets[i], std::move(found[i])).entry) {
      ++revalidated;
    } else if (const Result<Prefetched> loaded = fills_.prefetch(ctx, mount_, batch.targets[i], keys[i].kind)) {
      ++read;
      bytes += loaded->bytes;
    } else if (loaded.error().code == ErrorCode::not_found) {
      ++not_found;
    }
  });
  std::vector<CacheKey> loaded_keys;
  for (const LookupKey& key : keys) loaded_keys.push_back(tiers_.key(*key.at, key.kind));
  tiers_.provider().provider().offload(loaded_keys,
                                       Deadline::earlier(ctx.deadline, Deadline::in_ms(kWarmOffloadTimeoutMs)));
  report.keys += keys.size();
  report.cached += keys.size() - missing.size() + revalidated.load();
  report.read += read.load();
  report.bytes += bytes.load();
  report.not_found += not_found.load();
  report.failed += missing.size() - revalidated.load() - read.load() - not_found.load();
}

}  // namespace ragfs
