// SimulatedProcess: the real path locks and cache of one process, on a SimulatedBucket and on SimulatedLogs.
//
// Thread safety: all threads must be controlled by one DeterministicScheduler.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/cache/cached_file_system.h"
#include "ragfs/coordination/log_source.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/locks/simulated_bucket.h"
#include "tools/stress/shared_log.h"

namespace ragfs {

inline constexpr int64_t kTokenLifetimeMs = 30'000;
inline constexpr std::string_view kBucketMount = "/m";

inline void pass_ms(int64_t time_ms) { sleep_until(Deadline::in_ms(time_ms)); }
inline void pass_up_to_ms(uint64_t limit_ms) {
  sleep_until(Deadline::in_ns(static_cast<int64_t>(random_u64() % (limit_ms * kNsPerMs))));
}

// Returns the key, and the path within the mount, of a `path` below kBucketMount.
inline std::string key_of_path(std::string_view path) { return std::string(path.substr(kBucketMount.size())); }

inline LockRequest of_lock_set(const std::string& path, bool tree) {
  return {path, tree, lock_set_file_path(path, tree)};
}

inline bool overlap(const LockRequest& a, const LockRequest& b) {
  return a.path == b.path || (a.tree && is_descendant(b.path, a.path)) || (b.tree && is_descendant(a.path, b.path));
}

enum class LogKind : uint8_t {
  ring,
  leased,  // like Redis: each request takes time, and a view may lag behind for one read lease
};

// The epoch record of a bucket, and the log of each epoch.
class SimulatedLogs {
 public:
  explicit SimulatedLogs(BucketState& bucket, LogKind kind = LogKind::ring) : bucket_(bucket), kind_(kind) {}

  std::unique_ptr<LogSource> source_of(int process) { return std::make_unique<Source>(*this, process); }
  // Replaces the log with an empty one, which can be used when all leases of the old epoch have ended.
  void begin_epoch() {
    ++epoch_;
    log_ = std::make_shared<stress::SharedLog>();
    pending_until_ = Deadline::in_ms(kLeaseMs);
  }
  // Each view that is behind then has a gap.
  void trim() { log_->trim(); }
  void disconnect(int process, Deadline until) { disconnected_until_[process] = until; }

 private:
  static constexpr int64_t kReadLeaseMs = 100;

  class Connection final : public InvalidationLog {
   public:
    Connection(SimulatedLogs& logs, int process) : logs_(logs), log_(logs.log_), process_(process) {}

    const std::string& id() const override { return log_->id(); }
    const std::atomic<uint64_t>* shared_head() const override { return is_ring() ? log_->shared_head() : nullptr; }
    bool is_replaced() const override { return false; }
    Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
      if (entry != nullptr && entry->kind == LogEntryKind::intent) {
        logs_.bucket_.reach({process_, RequestEvent::Verb::intent, {}, /*is_reply=*/false});
      }
      travel();
      const auto outage = logs_.disconnected_until_.find(process_);
      if (outage != logs_.disconnected_until_.end() && !outage->second.expired()) {
        return fail(ErrorCode::unavailable, "the log is unreachable");
      }
      Result<LogReply> reply = log_->exchange(after, entry, deadline);
      travel();
      return reply;
    }

   private:
    bool is_ring() const { return logs_.kind_ == LogKind::ring; }
    void travel() const {
      if (is_ring()) return;
      pass_up_to_ms(!logs_.bucket_.only_fault && one_in(100) ? 100 : 1);
    }

    SimulatedLogs& logs_;
    const std::shared_ptr<stress::SharedLog> log_;
    const int process_;
  };

  class Source final : public LogSource {
   public:
    Source(SimulatedLogs& logs, int process) : logs_(logs), process_(process) {}

    Result<LogGrant> acquire(LogNeed need, uint64_t /*failed*/, Deadline deadline) override {
      logs_.bucket_.wait_while_stopped(process_);
      while (need == LogNeed::write && !logs_.pending_until_.expired()) {
        if (deadline.expired()) return fail(ErrorCode::timeout, "the epoch is pending");
        sleep_until(Deadline::earlier(logs_.pending_until_, deadline));
      }
      if (std::exchange(epoch_, logs_.epoch_) != logs_.epoch_) log_ = std::make_shared<Connection>(logs_, process_);
      const bool is_ring = logs_.kind_ == LogKind::ring;
      const bool is_active = logs_.pending_until_.expired();
      return LogGrant{.epoch = epoch_,
                      .mode = is_ring ? CoordinationMode::host : CoordinationMode::redis,
                      .log = log_,
                      .may_write = is_active,
                      .read_lease_ns = is_ring ? 0 : kReadLeaseMs * kNsPerMs,
                      .valid_until_ns = boot_clock().monotonic_ns() + kLeaseMs * kNsPerMs * 99 / 100,
                      .renews_soon = !is_active};
    }

   private:
    SimulatedLogs& logs_;
    const int process_;
    uint64_t epoch_ = 0;
    std::shared_ptr<Connection> log_;
  };

  BucketState& bucket_;
  const LogKind kind_;
  uint64_t epoch_ = 1;
  std::shared_ptr<stress::SharedLog> log_ = std::make_shared<stress::SharedLog>();
  Deadline pending_until_ = Deadline::at_ns(0);
  std::map<int, Deadline> disconnected_until_;
};

enum class ProcessKind : uint8_t {
  fast,       // it uses KnownLockFiles, as by default
  searching,  // it has a cache, but reads all lock files from the store
  uncached,   // it only writes to the log
};

// Counts the reads of lock files that a LockFileCache is asked for.
class CountingLockFileCache final : public LockFileCache {
 public:
  struct Counts {
    uint64_t reads = 0;
    uint64_t token_reads = 0;
    uint64_t in_missing_directories = 0;  // the process has never sent a request for these files
    uint64_t known_kinds = 0;
  };

  CountingLockFileCache(LockFileCache& inner, const SimulatedBucket& bucket) : inner_(inner), bucket_(bucket) {}

  const Counts& counts() const { return counts_; }

  std::vector<Result<Bytes>> read_many(FileSystem& storage, std::span<const PathView> files,
                                       LockSource source) override {
    std::vector<Result<Bytes>> results = inner_.read_many(storage, files, source);
    counts_.reads += files.size();
    for (size_t i = 0; i < files.size(); ++i) {
      if (results[i]) ++counts_.token_reads;
      if (!bucket_.sent().keys.contains(files[i].text())) ++counts_.in_missing_directories;
    }
    return results;
  }
  std::optional<std::optional<FileKind>> last_known_kind(PathView path) const override {
    const auto kind = inner_.last_known_kind(path);
    if (kind) ++counts_.known_kinds;
    return kind;
  }
  Replacement begin_replacement(PathView file) override { return inner_.begin_replacement(file); }
  void forget_token(PathView file) override { inner_.forget_token(file); }
  bool trusts_log() const override { return inner_.trusts_log(); }
  bool is_new(PathView file) const override { return inner_.is_new(file); }

 private:
  LockFileCache& inner_;
  const SimulatedBucket& bucket_;
  mutable Counts counts_;
};

// One process, with the bucket mounted at kBucketMount. It is assembled as Instance does it.
struct SimulatedProcess {
  static constexpr int64_t kRevalidateMs = 60'000;

  SimulatedProcess(BucketState& state, SimulatedLogs& logs, int number, ProcessKind kind = ProcessKind::uncached,
                   const std::function<void(MountCacheConfig&)>& adjust = {})
      : bucket(std::make_shared<SimulatedBucket>(state, number)),
        storage(std::make_shared<CachedLockStorage>(bucket, [this] { return lock_files; })) {
    EmbeddedConfig memory;
    memory.dram_bytes = uint64_t{1} << 20;
    const auto core = std::make_shared<CacheCore>(CacheCoreConfig(), EmbeddedProvider::create(memory).value());
    MountCacheConfig mount;
    mount.enabled = kind != ProcessKind::uncached;
    mount.revalidate_ms = kRevalidateMs;
    if (kind == ProcessKind::fast) mount.object_locks = {bucket, bucket->services().object_locks};
    mount.use.make_coordinator = [&logs, number, caches = mount.enabled](CoordinatorOptions options) {
      options.caches = caches;
      return std::make_shared<Coordinator>(logs.source_of(number), std::move(options));
    };
    if (adjust) adjust(mount);
    cache = std::make_shared<CachedFileSystem>(std::make_shared<BackendFileSystem>(bucket), core, mount);
    lock_files = std::make_shared<CountingLockFileCache>(cache->lock_files(), *bucket);
    table->mount(PathView::from_normal(kBucketMount), std::make_shared<StatsFileSystem>(cache)).value();
    backends->mount(PathView::from_normal(kBucketMount), storage).value();
  }

  CacheRefresh refresh_of(const std::vector<LockRequest>& requests) {
    std::vector<Path> paths;
    for (const LockRequest& request : requests) paths.push_back(*Path::parse(key_of_path(request.path)));
    const auto marks = std::make_shared<std::multimap<std::string, LockMark>>();
    const auto require_revalidation = [this, paths, marks] {
      if (!cache->enabled()) return;
      for (const Path& path : paths) marks->emplace(path.text(), cache->require_revalidation_of_contents(path));
    };
    const auto revalidate = [this, paths] {
      const std::vector<PathView> files(paths.begin(), paths.end());
      if (cache->enabled() && files.size() > 1) cache->revalidate(Context(), files);
      read_ahead();
    };
    const auto end_for_path = [marks](std::string_view path) {
      const Path key = *Path::parse(key_of_path(path));
      for (auto [at, end] = marks->equal_range(key.text()); at != end; ++at) at->second.end();
    };
    return {require_revalidation, revalidate, end_for_path};
  }

  const std::shared_ptr<SimulatedBucket> bucket;
  const std::shared_ptr<CachedLockStorage> storage;
  std::shared_ptr<CachedFileSystem> cache;
  std::shared_ptr<CountingLockFileCache> lock_files;
  const std::shared_ptr<MountTable> table = std::make_shared<MountTable>();
  const std::shared_ptr<MountTable> backends = std::make_shared<MountTable>();
  std::function<void()> read_ahead = [] {};
  PathLocks locks{{.expire_ms = kTokenLifetimeMs,
                   .make_store = [this] { return std::make_unique<FileLockStore>(table, backends, kTokenLifetimeMs); },
                   .on_lock_set = std::bind_front(&SimulatedProcess::refresh_of, this)}};
};

}  // namespace ragfs
