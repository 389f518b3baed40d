// FillCoordinator: reads from a backend after a miss and stores the result. A fill has three steps:
//
//   1. Take a stamp from the view of the invalidation log.
//   2. Join another caller's read of the same path (single-flight), or read the backend. A read may be joined only if
//      an entry with its stamp would be valid.
//   3. Store the result with the stamp of step 1, unless a mutation has intervened. A mutation that races with the put
//      is harmless, because its commit has a higher position than the stamp.
//
// If the view is not current, the stamp is empty and never valid. A file is then still stored, and each later read
// revalidates it. Listings and negative entries are not stored. A reader without a stamp cannot join a read that is
// already running, because that read may have missed a mutation. With a remote backend, such readers wait briefly for
// the running read to end, and then share the next read.
//
// If a file's content must be checked (content_checker.h), a reader likewise joins only a read that began after it.
//
// A "direct read" is a backend read outside single-flight. It is used, for example, while a mutation of the path is
// running, or if the table of shared reads ("flights", see single_flight.h) is full.
// Bounds: at most `max_direct_reads` direct reads run at a time.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/cache/cache_core_config.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/cache/coherence/single_flight.h"
#include "ragfs/cache/read/listing_recheck.h"
#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/cache/tiers/negative_cache.h"
#include "ragfs/file_system.h"

namespace ragfs {

using SharedListing = std::shared_ptr<const std::vector<FileInfo>>;

// Sorts the entries and removes RAGFS's own lock files from them, so that taking a path lock does not change a cached
// listing.
void normalize_listing(std::vector<FileInfo>& entries);

enum class FillKind : uint8_t {
  ordinary,
  speculative,  // a prefetch whose entry may never be read, so it must not evict entries that have been used
};

struct Prefetched {
  uint64_t bytes = 0;
  bool filled = false;  // true if this call read the backend; false if it joined another caller's read
};

struct FetchedListing {
  Result<SharedListing> entries;
  // True if this call has listed the backend itself. A listing that is cached or shared may predate the call.
  bool is_current = false;
};

class FillCoordinator {
 public:
  FillCoordinator(const CacheCoreConfig& config, const CacheClock& clock, CacheTiers& tiers, NegativeCache& negatives,
                  CacheCounters& counters);

  // Reads a file or a range of it. Concurrent reads share one backend read only if their ranges are equal. `range` must
  // have no expected version, and must begin at a block boundary. The result is stored if it is a whole small file, or
  // a part of a file that is cached in blocks. Errors: timeout, the backend's.
  Result<FileContent> read_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                const ReadRange& range = {});
  Result<SharedListing> read_dir(const Context& ctx, MountCacheState& mount, const CachePath& target);
  // Like read_dir(), for a caller that wants to find a path below `target` in the listing.
  // Errors: those of read_dir(); not_supported if the listing is aliased or has an entry that is not
  // FileInfo::is_cacheable(); too_large if it has more than `max_entries` entries.
  FetchedListing read_ancestor(const Context& ctx, MountCacheState& mount, const CachePath& target, size_t max_entries);
  // Returns the invalidated listing of `target` if it can be shown to be still correct (listing_recheck.h). The caller
  // then need not call read_dir().
  std::optional<RecheckedListing> recheck_listing(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                                  KnownDirectories* known = nullptr, size_t max_stats = SIZE_MAX,
                                                  size_t max_entries = SIZE_MAX) {
    return ragfs::recheck_listing(ctx, mount, tiers_, target, max_stats, max_entries, known);
  }
  // Loads a file or listing into the cache, like read_file() or read_dir(), but does not return the data.
  Result<Prefetched> prefetch(const Context& ctx, MountCacheState& mount, const CachePath& target, ObjectKind kind,
                              FillKind fill_kind = FillKind::ordinary);
  // Calls FileSystem::read_dirs_below() and caches the returned listings, all with the same stamp. Returns no listings
  // after an error.
  std::vector<DirectoryListing> read_dirs_below(const Context& ctx, MountCacheState& mount, PathView dir,
                                                const ListingRange& range);
  // Returns the result of `read_backend`. If that is not_found, caches the absence for `ttl_ms`. It caches no content.
  Result<FileContent> read_caching_absence(const Context& ctx, const CachePath& target, int64_t ttl_ms,
                                           const std::function<Result<FileContent>()>& read_backend);
  // Completes the revalidation of the cached file `entry`. The caller's backend read began at `fill`, and found the
  // version with `version_hash` (0 = it found no version). Returns true if this confirms the entry. If `fill` has a
  // stamp, later lookups then use that stamp and the time of `fill` for the entry. `source` says whether the backend
  // read was of the file itself or of its parent's listing.
  bool renew(const Context& ctx, MountCacheState& mount, const CachePath& target, const CacheHit& entry,
             uint64_t version_hash, ReadStart fill, ObjectKind source);
  // Stores the cached file `entry` again, with the stamp and the time of `fill`.
  void store_again(const Context& ctx, const MountCacheState& mount, const CachePath& target, const CacheHit& entry,
                   const ReadStart& fill);

  // Reads the first `size` bytes of a local file for a grep. If they are the whole file and at most `max_bytes`, stores
  // them as a speculative fill. The read is not shared with other callers.
  Result<Bytes> read_for_search(const Context& ctx, MountCacheState& mount, const CachePath& target, uint64_t size,
                                uint64_t max_bytes);

  const CacheTiers& tiers() const { return tiers_; }
  const InflightTable<FileContent>& file_flights() const { return file_flights_; }
  const InflightTable<SharedListing>& listing_flights() const { return listing_flights_; }

  // Step 1 of a fill (see the top of this file): returns the stamp and the time. Call it before reading the backend.
  ReadStart begin_fill(const CachePath& at, Deadline deadline) const;
  // The last step of a fill: stores the listing, if the mount's policy allows it. `entries` must have passed through
  // normalize_listing().
  void store_listing(const Context& ctx, const MountCacheState& mount, const CachePath& target, const ReadStart& fill,
                     const std::vector<FileInfo>& entries, FillKind fill_kind = FillKind::ordinary);
  // Stores `listing` again with the new `stamp`, but does not reset its age. The caller must know that the listing
  // includes every commit up to `stamp`.
  void restamp_listing(const Context& ctx, const MountCacheState& mount, const CachePath& target, Stamp stamp,
                       const CacheHit& listing);

 private:
  struct ReleaseDirectRead {
    void operator()(FillCoordinator* coordinator) const;
  };
  using DirectRead = std::unique_ptr<FillCoordinator, ReleaseDirectRead>;
  template <typename T>
  struct FlightTicket;

  // Takes the stamp for a fill, and decides whether the caller reads the backend. If the caller can join another
  // caller's read, it waits here, and the returned ticket holds that read's result. Otherwise the ticket permits a
  // backend read, or holds a timeout error. `range_hash` identifies the range of a file or the entry limit of a
  // listing, and is 0 for the whole object.
  template <typename T>
  FlightTicket<T> admit(const Context& ctx, const MountCacheState& mount, const CachePath& target, ObjectKind kind,
                        InflightTable<T>& flights, uint64_t range_hash = 0);
  // Waits for a permit to read the backend without single-flight. There are `max_direct_reads` permits, and the result
  // holds one. Errors: timeout.
  Result<DirectRead> begin_direct_read(Deadline deadline);
  Result<FileContent> load_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                FlightTicket<FileContent>& ticket, const ReadRange& range = {});
  Result<SharedListing> load_listing(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                     FlightTicket<SharedListing>& ticket, const ReadDirOptions& options = {});
  // Stores the `range` of a file that a fill has read, as one entry or as blocks, if the mount's policy allows it.
  void store_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                  const FlightTicket<FileContent>& ticket, const ReadRange& range, const FileContent& content);
  void store(const CachePath& at, ObjectKind kind, const ReadStart& fill, const FileMeta& meta,
             std::string_view payload, PutOptions options, Deadline deadline);
  void store_absence(const CachePath& at, const ReadStart& fill, int64_t ttl_ms);

  const CacheCoreConfig& config_;
  const CacheClock& clock_;
  CacheTiers& tiers_;
  NegativeCache& negatives_;
  CacheCounters& counters_;

  InflightTable<FileContent> file_flights_;
  InflightTable<SharedListing> listing_flights_;
  Mutex direct_mutex_;
  CondVar direct_read_ended_;
  size_t direct_reads_ RAGFS_GUARDED_BY(direct_mutex_) = 0;
};

}  // namespace ragfs
