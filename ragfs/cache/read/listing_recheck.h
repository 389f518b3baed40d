// Keeps a listing of an object store in use after mutations inside its subdirectories.
//
// Such a mutation invalidates the listing, because a subdirectory may appear or disappear with it. The log tells which
// one (ListingHistory). The listing is still correct if it shows that subdirectory, and either the mutation removes
// nothing or a stat still finds the subdirectory. docs/internals/consistency.md has the argument.
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

struct RecheckedListing {
  std::vector<FileInfo> entries;
  int64_t listed_at_ns = 0;  // of CacheClock
  bool waited = false;       // for the backend
};

// Call after a lookup has missed. Returns the invalidated listing in this process's memory if it is still correct, and
// confirms it with its old age. Returns nullopt if the directory must be listed, which includes all errors.
// It also gives up if it would need more than `max_stats` stats, or if the listing exceeds `max_entries`.
std::optional<RecheckedListing> recheck_listing(const Context& ctx, MountCacheState& mount, CacheTiers& tiers,
                                                const CachePath& dir, size_t max_stats, size_t max_entries);

// Whether a listing with this stamp is worth storing for recheck_listing(), although the view rejects it.
bool may_pass_recheck(const CachePath& dir, Stamp stamp);

}  // namespace ragfs
