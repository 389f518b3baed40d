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
// The files of a warm-up are loaded in batches of limited size, because the entries that one batch evicts from memory
// must fit into the write queue of a cache disk.
constexpr uint64_t kWarmBatchBytes = uint64_t{16} << 20;
constexpr int64_t kWarmOffloadTimeoutMs = 10'000;
constexpr int64_t kWarmStepNs = 500 * kNsPerMs;

}  // namespace

// The keys for one batched lookup. Paths that may not be cached now are omitted, for example those that match a bypass
// rule.
struct CacheWarmer::Batch {
  Batch(MountCacheState& mount, std::span<const HotKey> hot_keys) {
    for (const HotKey& key : hot_keys) {
      const PathView path = PathView::from_normal(key.path);
      if (mount.serves(path, key.kind)) keys.push_back({&targets.emplace_back(mount.cache_path(path)), key.kind});
    }
  }

  std::deque<CachePath> targets;  // a deque, because `keys` points into it
  std::vector<LookupKey> keys;
};

// Collects the files of warm_subtree() into batches, and counts, loads or checks each batch, depending on the WarmPass.
class CacheWarmer::FileBatcher {
 public:
  FileBatcher(CacheWarmer& warmer, const Context& ctx, WarmPass pass, WarmReport& report)
      : warmer_(warmer), ctx_(ctx), pass_(pass), report_(report) {}

  void add(PathView file, const FileInfo& info) {
    if (info.kind != FileKind::file) return;
    const MountCacheState& mount = warmer_.mount_;
    if (!mount.serves(file, ObjectKind::file) || !info.is_cacheable() ||
        info.size > mount.policy().config().max_file_size_bytes) {
      ++report_.skipped;
      return;
    }
    batch_.push_back({std::string(file.text()), ObjectKind::file, 0});
    batch_bytes_ += info.size;
    if (batch_.size() == kWarmBatchSize || batch_bytes_ >= kWarmBatchBytes) flush();
  }

  void flush() {
    if (batch_.empty()) return;
    switch (pass_) {
      case WarmPass::count: report_.keys += batch_.size(); break;
      case WarmPass::load: load(); break;
      case WarmPass::check:
        report_.keys += batch_.size();
        report_.missing += count_missing();
        break;
    }
    batch_.clear();
    batch_bytes_ = 0;
  }

 private:
  size_t count_missing() { return batch_.size() - warmer_.count_cached(ctx_, batch_); }

  void load() {
    warmer_.warm_batch(ctx_, batch_, report_);
    if (report_.failed != 0 || count_missing() == 0) return;
    // Some files are not in the cache although all reads succeeded, so load the batch once more. In a small cache,
    // concurrent fills can evict each other's entries before these are written to the disk.
    WarmReport already_counted;
    warmer_.warm_batch(ctx_, batch_, already_counted);
  }

  CacheWarmer& warmer_;
  const Context& ctx_;
  const WarmPass pass_;
  WarmReport& report_;
  std::vector<HotKey> batch_;
  uint64_t batch_bytes_ = 0;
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
  FileBatcher files(*this, ctx, pass, report);
  RAGFS_ASSIGN_OR_RETURN(const FileInfo top, reads_.stat(ctx, path));
  if (!top.is_dir()) {
    files.add(path, top);
    files.flush();
    return {};
  }

  // A subtree is warmed in several calls (steps). The earlier calls have already handled the paths up to `after`.
  const auto is_new = [&](PathView visited) { return is_walked_before(after.text(), visited.text()); };
  WalkRules rules;
  rules.enter = [&](const WalkItem& item) { return after.is_within(item.path) || is_new(item.path); };
  rules.on_unreadable = [&](PathView dir) {
    if (is_new(dir)) ++report.failed;
  };
  std::optional<Deadline> step_end;
  Result<void> walked = walker_.walk(ctx, path, rules, [&](const WalkItem& item) -> Result<bool> {
    if (!is_new(item.path)) return true;
    // Start the time limit of this call only now, at the first path that no earlier call has handled. The walk up to
    // here, past `after`, can be slow in a directory that is too large for the cache. Allow at least as much time as
    // that walk took, so that at least half of the call is spent on new paths.
    if (!step_end) step_end = Deadline::in_ns(std::max(kWarmStepNs, Clock::system().monotonic_ns() - began_ns));
    files.add(item.path, *item.info);
    if (item.info->is_dir() || !step_end->expired()) return true;
    report.next = item.path.text();
    return false;
  });
  if (walked) files.flush();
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
    // accept() revalidates an entry that needs it. If the backend's version is unchanged, the entry becomes valid
    // again, and the content need not be read.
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
