// FillCoordinator: reads from a backend after a miss and stores the result. It owns the fill protocol (docs/design.md
// 3.4), which has four steps:
//
//   1. Register the fill, and take the current epoch and sequence number.
//   2. Join another caller's read of the same path (single-flight), or read the backend. A read may be joined only if
//      it began in the same epoch and after every recorded mutation of the path, and no such mutation is running.
//   3. Store the result with the values of step 1, unless a mutation has intervened. A mutation that races with the put
//      is harmless, because validate_entry() rejects the older sequence number.
//   4. Deregister, which allows the InvalidationWorker to drop newer records.
//
// A "direct read" is a backend read outside single-flight. It is used, for example, while a mutation of the path is
// running, if other processes write the backend, or if the table of flights is full.
//
// A MountPath has two forms: `path`, relative to the mount, and `at`, relative to the identity's root. An Observation
// holds the records that cover an entry: `own` for its path and `above` for the enclosing subtrees.
// Bounds: beyond `max_fills`, results are not stored. At most `max_direct_reads` direct reads run at a time.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/epoch_state.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/single_flight.h"
#include "ragfs/file_system.h"

namespace ragfs {

class MountPath;
class MountState;

using SharedListing = std::shared_ptr<const std::vector<FileInfo>>;

// Removes RAGFS's own lock files, so that locking does not invalidate listings, and sorts the entries.
void normalize_listing(std::vector<FileInfo>& entries);

// The envelope fields that depend only on the path and the file. The result points into both.
EnvelopeInfo describe_entry(const CachePath& at, ObjectKind kind, const FileMeta& meta);

// While it exists, the records of mutations that commit after its creation are kept.
class FillRegistration {
 public:
  FillRegistration(FillRegistry& registry, InvalidationWorker& worker, FillRegistry::Fill fill)
      : registry_(&registry), worker_(worker), fill_(fill) {}
  FillRegistration(FillRegistration&& other) noexcept
      : registry_(std::exchange(other.registry_, nullptr)), worker_(other.worker_), fill_(other.fill_) {}
  ~FillRegistration() {
    if (registry_ == nullptr) return;
    registry_->end(fill_);
    worker_.on_fill_ended();
  }

  uint64_t sequence() const { return fill_.start; }

 private:
  FillRegistry* registry_;
  InvalidationWorker& worker_;
  FillRegistry::Fill fill_;
};

struct Prefetched {
  uint64_t bytes = 0;
  bool filled = false;  // by this call; false if it joined another read or could not register
};

class FillCoordinator {
 public:
  FillCoordinator(const CoherenceConfig& config, const DomainClock& clock, EpochState& epochs, MutationTable& table,
                  CacheTiers& tiers, NegativeCache& negatives, RunningFills& running, InvalidationWorker& worker,
                  CacheCounters& counters);

  // Errors: timeout, the backend's.
  Result<FileContent> read_file(const Context& ctx, MountState& mount, const MountPath& target);
  Result<SharedListing> read_dir(const Context& ctx, MountState& mount, const MountPath& target);
  // Like read_file() or read_dir(), for a caller that does not need the data.
  Result<Prefetched> prefetch(const Context& ctx, MountState& mount, const MountPath& target, ObjectKind kind);
  // FileSystem::read_dirs_below() as one fill. Empty after an error.
  std::vector<DirectoryListing> read_dirs_below(const Context& ctx, MountState& mount, PathView dir,
                                                size_t max_requests);
  // Calls `read_backend` and stores only a not_found, for `ttl_ms`.
  Result<Bytes> read_caching_absence(const MountState& mount, const MountPath& target, int64_t ttl_ms,
                                     const std::function<Result<Bytes>()>& read_backend);
  // True if the backend still has the version of `entry`, which is then stored again as a current entry.
  // `listed_version` returns the hash of that version from a cached listing, or 0 if it is unknown.
  bool revalidate(const Context& ctx, MountState& mount, const MountPath& target, const CacheHit& entry,
                  const std::function<uint64_t()>& listed_version);

  // Must precede the lookup whose result is copied. Empty if too many copies are running.
  std::optional<FillRegistration> begin_near_copy() { return register_in(running_.near_copies); }
  void copy_to_near(const CachePath& at, const CacheHit& hit, bool prefetch);

  // Called after a put in `epoch` timed out or lost its connection. The provider may still apply that put, even after a
  // later delete, and only a record would then reject the old data. So this marks the key, which keeps its present and
  // future records until the entry has expired or the epoch ends (docs/design.md 3.5).
  void mark_unknown_put(const CachePath& at, ObjectKind kind, uint64_t epoch);
  // Keeps later readers from joining a running read of this key. A mutation calls it when it commits, because that read
  // may return the old data. Does nothing for a subtree; admit() rejects those flights by the subtree's record.
  void close_flight(const CacheKey& key, ObjectKind kind);
  // For a child of fork(), in which the other readers do not exist.
  void abandon_in_child() noexcept;

  const RunningFills& running() const { return running_; }
  const InflightTable<FileContent>& file_flights() const { return file_flights_; }
  const InflightTable<SharedListing>& listing_flights() const { return listing_flights_; }

 private:
  struct Fill {
    FillRegistration registration;
    uint64_t epoch;
    int64_t began_ns;  // the entry's age counts from here, however slow the backend is
    uint64_t sequence() const { return registration.sequence(); }
  };
  struct ReleaseDirectRead {
    void operator()(FillCoordinator* coordinator) const;
  };
  using DirectRead = std::unique_ptr<FillCoordinator, ReleaseDirectRead>;
  template <typename T>
  struct FlightTicket;

  std::optional<FillRegistration> register_in(FillRegistry& registry);
  std::optional<Fill> begin_fill();
  // Steps 1 and 2, up to the backend read; unrelated to the admission of mutations. A follower waits here, and its
  // ticket holds the leader's result. Otherwise the ticket permits a read, as a leader or directly, or holds a timeout.
  template <typename T>
  FlightTicket<T> admit(const Context& ctx, const MountState& mount, const MountPath& target, ObjectKind kind,
                        InflightTable<T>& flights);
  // Waits for one of the `max_direct_reads` permits, which the result holds. Errors: timeout.
  Result<DirectRead> begin_direct_read(Deadline deadline);
  Result<FileContent> load_file(const Context& ctx, MountState& mount, const MountPath& target,
                                FlightTicket<FileContent>& ticket);
  Result<SharedListing> load_listing(const Context& ctx, MountState& mount, const MountPath& target,
                                     FlightTicket<SharedListing>& ticket);
  void store_listing(const Context& ctx, const MountState& mount, const MountPath& target, const Fill& fill,
                     const std::vector<FileInfo>& entries);
  void store(const CachePath& at, ObjectKind kind, const Fill& fill, const FileMeta& meta, std::string_view payload,
             PutOptions options, Deadline deadline);
  void store_absence(const CachePath& at, const Fill& fill, int64_t ttl_ms);
  // Returns the records that cover `at`. It first reads them without locks, which may also report the mutations of
  // unrelated paths. If that shows a mutation that is running or newer than `sequence`, it reads them again with locks.
  Observation observe_since(const CachePath& at, ObjectKind kind, uint64_t sequence) const;

  const CoherenceConfig& config_;
  const DomainClock& clock_;
  EpochState& epochs_;
  MutationTable& table_;
  CacheTiers& tiers_;
  NegativeCache& negatives_;
  RunningFills& running_;
  InvalidationWorker& worker_;
  CacheCounters& counters_;

  InflightTable<FileContent> file_flights_;
  InflightTable<SharedListing> listing_flights_;
  Mutex direct_mutex_;
  CondVar direct_read_ended_;
  size_t direct_reads_ RAGFS_GUARDED_BY(direct_mutex_) = 0;
};

}  // namespace ragfs
