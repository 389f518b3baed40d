// Keeps a listing of an object store in use after mutations inside its subdirectories.
//
// Such a mutation invalidates the listing, because it may make a subdirectory appear or disappear. The log tells which
// subdirectory is concerned (ListingHistory). The listing is still correct if it shows that subdirectory, and if either
// the mutation removes nothing, or KnownDirectories or a stat still finds the subdirectory. This test is a "recheck".
// docs/internals/consistency.md explains why it is correct.
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

class KnownDirectories;

struct RecheckedListing {
  CacheHit cached;  // with the stamp and the time at which the listing was last known to be correct before this recheck
  std::vector<FileInfo> entries;
  int64_t listed_at_ns = 0;  // when the backend listed the directory, as CacheClock::now_ns()
  bool waited = false;       // true if verifying the listing needed a backend call
};

// Call this after the lookup of the listing of `dir` has missed. If this process's memory holds an invalidated listing
// that is still correct, returns that listing, and records that it is valid at the current stamp, without resetting its
// age. Returns nullopt if the directory must be listed again. That is also the result after any error, if verifying the
// listing would need more than `max_stats` stats, or if the listing has more than `max_entries` entries.
// `known` may be nullptr; it only saves requests.
std::optional<RecheckedListing> recheck_listing(const Context& ctx, MountCacheState& mount, CacheTiers& tiers,
                                                const CachePath& dir, size_t max_stats, size_t max_entries,
                                                KnownDirectories* known);

// True if the mutations since `stamp` may have left the listing of `dir` unchanged, so that recheck_listing() may be
// able to reuse it. Such a listing is worth storing, even if the log already shows it as invalid.
bool may_pass_recheck(const CachePath& dir, Stamp stamp);

// True if at most one mutation since `stamp` concerns the listing of `dir`, apart from those of the lock files in
// `dir`.
bool has_one_change_besides_locks(const CachePath& dir, Stamp stamp);

}  // namespace ragfs
