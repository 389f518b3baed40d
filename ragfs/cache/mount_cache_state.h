// MountCacheState: holds what the readers and writers of one cached mount share: the backend, the cache settings, the
// recently confirmed versions and the statistics.
//
// Lifetime: it is a member of the mount's CachedFileSystem. It therefore ends after the unmount, or when
// ReopeningFileSystem replaces that CachedFileSystem. The state that all mounts of the same stored data share is in
// BackendCacheState instead.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/cache/blocks/block_config.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/cache/coherence/hard_link_check.h"
#include "ragfs/cache/policy.h"
#include "ragfs/cache/read/client_request.h"
#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

class BackgroundChecker;
class ObjectLockSupport;

struct MountCacheConfig {
  std::string mount_path = "/";  // the path prefixes of `policy` are made relative to this path
  // If not empty, this replaces the backend's own identity. For example, if another directory has been moved to the
  // root path of a local mount, this is the identity of the new directory.
  std::string identity;
  bool enabled = true;
  bool cacheable = true;       // false keeps the cache off, even after set_enabled()
  bool may_be_mapped = false;  // other programs can write the files through mmap(), which may keep their versions
  IdentityUse use;
  HardLinkCheck::Probes version_probes;  // set for a local directory whose entries can be older than one second
  // An entry is revalidated when it is older than this; 0 = never.
  int64_t revalidate_ms = 0;
  // If set, a read checks a file's content with the backend, unless that was done within this time; see ContentChecker.
  std::optional<int64_t> content_revalidate_ms;
  // Returns whether a lock set of this process covers a path of the mount. It must not block. May be empty.
  std::function<bool(PathView)> is_in_lock_set;
  // If true, no other program is expected to write the backend. An entry that is older than `revalidate_ms` is then
  // served first and revalidated afterwards; see AgePolicy.
  bool exclusive = false;
  bool is_openviking_storage = false;   // lets more writes omit a check; see WriteHints
  bool is_long_running = true;          // false in a process that runs one command, whose memory cache is empty
  bool cached_grep = false;             // grep reads files through the cache and fills it
  bool cached_encrypted_grep = true;    // like `cached_grep`, for a grep that decrypts the files
  bool grep_keeps_small_files = false;  // without `cached_grep`, a local grep still adds small files to the memory
  // True if mkdir() in an object store writes a marker key for the directory. Otherwise mkdir() may store nothing.
  bool has_markers = false;
  // If true, a file that only listings have confirmed for `revalidate_ms` is revalidated after its next read. A listing
  // can confirm a file's version, but does not show that the permission to read the file was revoked.
  bool checks_access = false;
  std::shared_ptr<KeyLister> key_lister;  // lists the backend's keys for scans; nullptr if the mount should not scan
  int64_t scan_requests_per_minute = 0;
  std::shared_ptr<ObjectLockSupport> object_locks;  // nullptr unless the backend is an object store
  CachePolicyConfig policy;
  BlockConfig blocks;
  // Called from any thread when an exclusive mount finds a change of another program. May be empty.
  std::function<void(PathView)> on_outside_change;
  // Called from any thread when a scan of the whole tree has failed. `pause_ms` is the time until the next scan may
  // start. May be empty.
  std::function<void(const Error&, int64_t pause_ms)> on_tree_scan_failure;

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

class MountCacheState {
 public:
  // `config` must be valid. The other arguments must outlive this object. Joins the invalidation log of the backend's
  // identity.
  MountCacheState(FileSystem& backend, const MountCacheConfig& config, BackendRegistry& backends,
                  const CacheClock& clock, bool tracks_hot_keys);

  FileSystem& backend() const { return backend_; }
  const ObjectLockSupport* object_store() const { return object_store_.get(); }  // nullptr for other backends
  const std::shared_ptr<BackendCacheState>& identity() const { return identity_; }
  // The result may be used for only one file system call. It does not copy the text of `path`.
  CachePath cache_path(PathView path) const {
    return {*identity_, path, ages_, confirmations_, scanner_, hard_links_.get()};
  }
  // Like cache_path(), for a read whose content is checked. No scan can save its request, so it starts and earns none.
  CachePath checked_path(PathView path) const {
    return {*identity_, path, ages_, confirmations_, nullptr, hard_links_.get()};
  }
  // True for the paths that OpenViking polls for as long as it runs (PollingScope): those in the directory `_system` of
  // the tree or of an account, and the root, which lists the accounts. Every hit calls this, so it tests only two
  // names.
  bool is_polled(PathView path) const {
    constexpr std::string_view kSystem = "/_system/";
    const std::string_view text = path.text();
    if (path.is_root()) return is_openviking_storage_;
    return text.starts_with(kSystem) || text.substr(std::min(text.find('/', 1), text.size())).starts_with(kSystem);
  }
  bool is_openviking_storage() const { return is_openviking_storage_; }
  bool is_long_running() const { return is_long_running_; }
  const MountPolicy& policy() const { return policy_; }
  const BlockConfig& blocks() const { return blocks_; }
  // False if the configuration forbids caching, or if the backend has no identity.
  bool is_cacheable() const { return cacheable_; }

  // Records that the mount has been removed. A mutation that is still running must then wait for its late requests
  // itself, because unmount() may no longer wait for them. A late request is an unanswered request that the backend
  // could still apply (deferred_wait.h).
  void on_unmounted() { is_unmounted_.store(true); }
  bool is_unmounted() const { return is_unmounted_.load(); }

  void set_enabled(bool enabled) { enabled_.store(enabled); }
  bool enabled() const { return enabled_.load(std::memory_order_relaxed); }
  bool uses_cache() const { return enabled() && cacheable_; }
  // True if the cache may serve and store `path` as an object of this kind; see MountPolicy::bypasses().
  bool serves(PathView path, ObjectKind kind) const { return uses_cache() && !policy_.bypasses(path, kind); }
  // True if the cache may serve `path`. This is cheaper than serves(), because it omits the test for the names of lock
  // files and of control files such as `enqueue`. Those files are never stored, so they cannot hit.
  bool may_hit(PathView path) const { return uses_cache() && !policy_.is_excluded(path); }

  // True if the mount has a working log in which all RAGFS writers are expected to announce their mutations. It is
  // false during an upgrade period, with `shared`, and after the warning `unannounced_writes`. Only while it is true
  // may the cache save requests of writes (WriteHints) and of path locks (KnownLockFiles). Does no I/O.
  bool trusts_log() const {
    const Coordinator& log = *identity_->coordinator;
    return log.has_working_log() && !log.has_unannounced_writes() && !identity_->shared.load();
  }

  // The rules for the age of entries, which limit how long a change by another program stays unnoticed.
  const AgePolicy& ages() const { return ages_; }
  // True if the mount's reads need a recent check of a file's content, and its stats one of an absence.
  bool checks_content() const { return content_age_ns_.has_value(); }
  // Likewise for one call of this thread. Only an abstract can be exempt, because OpenViking reads one for each entry
  // of a listing; see ClientRequest.
  bool checks_content(PathView path) const { return checks_content() && !(is_abstract(path) && is_exempt(path)); }
  static bool is_abstract(PathView path) { return path.name() == ".abstract.md"; }
  // The request or job of the calling thread. It is nullptr if there is none, or if the mount checks no content.
  ClientRequest* request() const { return checks_content() ? RequestScope::current() : nullptr; }
  // Tells that request, if there is one, that it has listed `directory`.
  void on_listed(PathView directory) const;
  // How long such a check lasts. Requires checks_content().
  int64_t content_age_ns() const { return content_age_ns_.value_or(0); }
  // True if that request holds a lock set that covers `path`.
  bool is_locked_by_caller(PathView path) const;
  // True if a listing that was read at `listed_at_ns` (CacheClock::now_ns()) is recent enough to prove that `path` is
  // absent.
  bool trusts_absence(PathView path, int64_t listed_at_ns) const {
    return ages_.is_recent(listed_at_ns) || ages_.relies_on_log(path, listed_at_ns);
  }
  // True if a write may rely on the cache to know that its path is not a directory; see WriteHints.
  bool omits_directory_check() const { return omits_directory_check_; }
  // True if plain writes may get a condition (CachedTarget). The first such write probes the object store, which a
  // single command should not pay for unless it is expected to run beside RAGFS servers.
  bool adds_write_conditions() const { return is_long_running_ || omits_directory_check_; }
  // A reader may share another caller's running backend read (single-flight) only if that read began less than this
  // long ago. INT64_MAX = no limit.
  int64_t max_flight_age_ns() const { return max_age_ns_; }

  // Call this before the mount serves its first call. `scanner` must exist until the mount's last call has returned.
  void set_scanner(ScanListener* scanner) { scanner_ = scanner; }
  // Tells the scanner, if the mount has one, that this object is now cached, so that scans can keep it valid.
  void report_cached(PathView path, ObjectKind kind) const;
  // Call this before the mount serves its first call. `checker` must exist until the mount's last call has returned.
  void set_checker(BackgroundChecker* checker) { checker_ = checker; }
  // Must be called for each entry that answers a read.
  void on_served(PathView path, const CacheHit& entry) const {
    if (entry.needs_revalidation_after_serving()) check_later(path, entry.envelope.info.kind);
  }
  // Queues a background revalidation of an entry that was used although its age requires a revalidation. The kind
  // `subtree` means the record in KnownDirectories that `path` is a directory.
  void check_later(PathView path, ObjectKind kind) const;

  bool may_be_mapped() const { return may_be_mapped_; }

  // Hot keys are the most frequently read entries (HotKeys). They are used for reports, prefetching and warm-up.
  bool tracks_hot_keys() const { return tracks_hot_keys_; }
  void track_read(PathView path, ObjectKind kind) {  // samples the read, to find the most frequently read paths
    const uint64_t reads = tracks_hot_keys_ ? identity_->hot.sample() : 0;
    if (reads != 0) [[unlikely]] {
      identity_->hot.record_sample(path, kind, reads);
    }
  }

  CacheCounters& counters() { return counters_; }
  const CacheCounters& counters() const { return counters_; }
  // The latencies of the backend calls that read files and listings after a miss.
  LatencyHistogram& read_latency() const { return read_latency_; }
  LatencyHistogram& list_latency() const { return list_latency_; }
  // Those reads of read_latency() that only confirmed what the cache already had.
  LatencyHistogram& check_latency() const { return check_latency_; }

 private:
  bool is_exempt(PathView abstract) const;

  FileSystem& backend_;
  const Path mount_path_;
  const std::shared_ptr<ObjectLockSupport> object_store_;
  const CacheClock& clock_;
  const std::shared_ptr<BackendCacheState> identity_;
  const bool cacheable_;
  const bool may_be_mapped_;
  const bool tracks_hot_keys_;
  const bool is_long_running_;
  const bool is_openviking_storage_;
  const bool omits_directory_check_;
  const std::unique_ptr<HardLinkCheck> hard_links_;  // nullptr without MountCacheConfig::version_probes
  const int64_t max_age_ns_;                         // the shorter of `revalidate_ms` and the TTL
  const std::optional<int64_t> content_age_ns_;
  const std::function<bool(PathView)> is_in_lock_set_;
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
  mutable LatencyHistogram check_latency_;
};

}  // namespace ragfs
