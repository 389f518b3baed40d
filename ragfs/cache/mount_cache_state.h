// MountCacheState: the backend, cache settings and statistics of one cached mount.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/cache/blocks/block_config.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/cache/policy.h"
#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

class BackgroundChecker;
class ObjectLockSupport;

struct MountCacheConfig {
  std::string mount_path = "/";  // policy prefixes are resolved against it
  std::string identity;          // of a local root that was replaced; "" = the backend's own
  bool enabled = true;
  bool cacheable = true;  // false keeps the cache off, even after set_enabled()
  IdentityUse use;
  int64_t revalidate_ms = 0;              // older entries are compared with the backend's version; 0 = never
  bool exclusive = false;                 // they are compared after they were served; see AgePolicy
  bool is_long_running = true;            // false for a single command, whose memory cache is empty
  bool cached_grep = false;               // grep reads files through the cache and fills it
  bool cached_encrypted_grep = true;      // the same for a search with a decoder
  bool has_markers = false;               // mkdir() in an object store writes a key; otherwise it may create nothing
  bool checks_access = false;             // a listing may confirm a file that may not be read; see BackgroundChecker
  std::shared_ptr<KeyLister> key_lister;  // the backend, if the mount should scan it
  int64_t scan_requests_per_minute = 0;
  // Set if the backend is an object store in which every creator of lock files uses the invalidation log. While the
  // mount is exclusive, KnownLockFiles then answers the searches for lock files.
  std::shared_ptr<ObjectLockSupport> logged_locks;
  CachePolicyConfig policy;
  BlockConfig blocks;
  // Called from any thread when an exclusive mount finds a change of another program. May be empty.
  std::function<void(PathView)> on_outside_change;
  // Likewise when a scan of the whole tree has failed, with the time before the next one may start.
  std::function<void(const Error&, int64_t pause_ms)> on_tree_scan_failure;

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

class MountCacheState {
 public:
  // `config` must be valid. The other arguments must outlive this object. Joins the log of the identity.
  MountCacheState(FileSystem& backend, const MountCacheConfig& config, BackendRegistry& backends,
                  const CacheClock& clock, bool tracks_hot_keys);

  FileSystem& backend() const { return backend_; }
  const std::shared_ptr<BackendCacheState>& identity() const { return identity_; }
  // The result belongs to one call, and borrows the text of `path`.
  CachePath cache_path(PathView path) const { return {*identity_, path, ages_, confirmations_, scanner_}; }
  const MountPolicy& policy() const { return policy_; }
  const BlockConfig& blocks() const { return blocks_; }
  // False if the config says so, or the backend has no identity or ignores case. If it ignores case, one file has
  // several cache keys, and a mutation would invalidate only one of them.
  bool is_cacheable() const { return cacheable_; }

  // Calls that are still running then do their own wait for late requests (deferred_wait.h).
  void on_unmounted() { is_unmounted_.store(true); }
  bool is_unmounted() const { return is_unmounted_.load(); }

  void set_enabled(bool enabled) { enabled_.store(enabled); }
  bool enabled() const { return enabled_.load(std::memory_order_relaxed); }
  bool uses_cache() const { return enabled() && cacheable_; }
  // True if the cache may serve and store `path` as an object of this kind; see MountPolicy::bypasses().
  bool serves(PathView path, ObjectKind kind) const { return uses_cache() && !policy_.bypasses(path, kind); }
  // A cheaper serves() for hits. It omits the test for lock and control files, which are never stored.
  bool may_hit(PathView path) const { return uses_cache() && !policy_.is_excluded(path); }

  // These limit how long an outside change stays unnoticed.
  const AgePolicy& ages() const { return ages_; }
  // False if a listing of this age may no longer prove that `path` is absent.
  bool trusts_absence(PathView path, int64_t listed_at_ns) const {
    const bool is_too_old = has_short_absence(path) && clock_.has_age(listed_at_ns, kSummaryAbsenceNs);
    if (!is_too_old && ages_.is_recent(listed_at_ns)) return true;
    return ages_.relies_on_log(path, listed_at_ns);
  }
  // True if each entry that may answer a read also replaces the backend's checks before a write (WriteHints).
  bool answers_write_checks() const { return ages_.is_exclusive(); }
  // The worst validity with which an entry gives a hint.
  Validity worst_validity_for_writes() const {
    return answers_write_checks() ? Validity::revalidate_after_serving : Validity::valid;
  }
  // Older reads of `path` are not joined; INT64_MAX = no limit.
  int64_t max_flight_age_ns(PathView path) const {
    return has_short_absence(path) ? std::min(max_age_ns_, kSummaryAbsenceNs) : max_age_ns_;
  }

  // Call before the first request. `scanner` must exist until the last one has returned.
  void set_scanner(ScanListener* scanner) { scanner_ = scanner; }
  // Adds a cached object to the scans, if the mount has any.
  void report_cached(PathView path, ObjectKind kind) const;
  // The same rules as for set_scanner().
  void set_checker(BackgroundChecker* checker) { checker_ = checker; }
  // Must be called for each entry that answers a read.
  void on_served(PathView path, const CacheHit& entry) const {
    if (entry.needs_revalidation_after_serving()) check_later(path, entry.envelope.info.kind);
  }
  // Queues a check of an old entry. The kind `subtree` stands for a directory in KnownDirectories.
  void check_later(PathView path, ObjectKind kind) const;
  // Reports that a file was served because a listing had its version.
  void report_served_by_listing(PathView path) const;

  // Hot keys are the most frequently read entries (HotKeys). They are used for reports, prefetching and warm-up.
  bool tracks_hot_keys() const { return tracks_hot_keys_; }
  void track_read(PathView path, ObjectKind kind) {  // samples the read for the hot keys
    const uint64_t reads = tracks_hot_keys_ ? identity_->hot.sample() : 0;
    if (reads != 0) [[unlikely]] {
      add_hot_key(path, kind, reads);
    }
  }

  CacheCounters& counters() { return counters_; }
  const CacheCounters& counters() const { return counters_; }
  // Of the backend calls for missed files and listings.
  LatencyHistogram& read_latency() const { return read_latency_; }
  LatencyHistogram& list_latency() const { return list_latency_; }

 private:
  // OpenViking polls for the summaries of a new directory, which another program may write.
  static constexpr int64_t kSummaryAbsenceNs = kNsPerSec;
  bool has_short_absence(PathView path) const {
    return revalidate_ns_ != 0 && (path.name() == ".abstract.md" || path.name() == ".overview.md");
  }
  void add_hot_key(PathView path, ObjectKind kind, uint64_t reads);

  FileSystem& backend_;
  const CacheClock& clock_;
  const std::shared_ptr<BackendCacheState> identity_;
  const bool cacheable_;
  const bool tracks_hot_keys_;
  const int64_t revalidate_ns_;
  const int64_t max_age_ns_;  // the shorter of `revalidate_ms` and the TTL
  AgePolicy ages_;
  const MountPolicy policy_;
  const BlockConfig blocks_;
  std::atomic<bool> enabled_;
  std::atomic<bool> is_unmounted_{false};
  ScanListener* scanner_ = nullptr;
  BackgroundChecker* checker_ = nullptr;
  mutable Confirmations confirmations_;
  CacheCounters counters_;
  mutable LatencyHistogram read_latency_;
  mutable LatencyHistogram list_latency_;
};

}  // namespace ragfs
