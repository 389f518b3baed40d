#include "ragfs/cache/read/ancestor_listings.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {
namespace {

constexpr uint32_t kFirstFetchEntries = 1'000;  // one page of an S3 listing
// If a remote directory has more entries than the limit of its listing, the next attempt has this many times the limit.
constexpr uint32_t kFetchGrowth = 10;
constexpr size_t kPackedEntryBytes = 40;  // the size of one entry of a cached listing, without its name
constexpr size_t kTypicalEntryBytes = 84;
constexpr size_t kMaxAncestors = 8;         // the number of ancestors that are searched for one path
constexpr size_t kMaxMissingPerSearch = 2;  // in an object store, where each missing ancestor costs a round trip
// Listing this many entries costs about as much as one stat.
constexpr size_t kRemoteEntriesPerMiss = 250;
constexpr size_t kLocalEntriesPerMiss = 16;
// If listing a directory has failed, or if the result could not be cached, this many misses must occur in the directory
// before it is listed again.
constexpr uint32_t kMissesAfterFailure = 100;
constexpr uint32_t kMissesIfUncacheable = 10'000;
constexpr int64_t kBackgroundFetchTimeoutMs = 120'000;
// The most backend stats that recheck_between_fetches() may use to verify an invalidated listing.
constexpr size_t kMaxStatsBetweenFetches = 4;

// Returns the key of a flag in PathHints. The flag is set if an attempt to verify and reuse the invalidated listing of
// `dir` has failed since `dir` was last listed.
uint64_t failed_recheck_key(const CachePath& dir) { return mix64(dir.absence_id() + 1); }

CachedStat cached_not_found(PathView path) { return CachedStat(std::in_place, fail_at(ErrorCode::not_found, path)); }

bool says_absent(const CachedStat& answer) { return answer && !answer->has_value(); }

bool says_directory(const CachedStat& answer) { return answer && *answer && (*answer)->is_dir(); }

// The child of `dir` that is `path` or contains it.
PathView child_toward(PathView dir, PathView path) {
  return PathView::from_normal(path.text().substr(0, path.prefix_bytes(dir.depth() + 1)));
}

}  // namespace

AncestorListings::AncestorListings(MountCacheState& mount, CacheReader& reader, FillCoordinator& fills,
                                   PathHints& hints, KnownDirectories& directories)
    : mount_(mount),
      reader_(reader),
      fills_(fills),
      hints_(hints),
      directories_(directories),
      traits_(mount.backend().traits()),
      lists_at_first_miss_(traits_.costs.at_least(CallCost::local_query)) {}

// --- Cached listings ---

CachedStat AncestorListings::judge(PathView path, PathView child, std::optional<FileInfo> entry) const {
  // A listing describes a symlink itself, whereas stat() follows it.
  if (entry && entry->kind == FileKind::other && rule_enabled(Rule::kStatPlainEntries)) return std::nullopt;
  if (entry && child == path) return CachedStat(std::in_place, *std::move(entry));
  if (entry && entry->is_dir()) return std::nullopt;
  // `child`, which is `path` or one of its ancestors, is missing, or is a file above `path`. In both cases `path` is
  // absent, provided that the backend's listings would show such a path.
  if (!traits_.guarantees.listings_prove_absence || traits_.is_unlistable(path)) return std::nullopt;
  return cached_not_found(path);
}

CachedStat AncestorListings::stat_from_parent(PathView path, const CacheHit& parent_listing) const {
  const std::optional<ListingView> view = ListingView::parse(parent_listing.envelope.payload);
  if (!view) return std::nullopt;
  CachedStat answer = judge(path, path, view->find(path.name()));
  if (says_absent(answer) && !mount_.trusts_absence(path, parent_listing.envelope.info.filled_at_ns)) answer.reset();
  if (answer) mount_.on_served(path.parent(), parent_listing);
  return answer;
}

template <typename Find>
AncestorListings::Search AncestorListings::search(PathView path, const Find& find_listing) const {
  if (std::optional<FileInfo> known = directories_.find(path)) {
    return {CachedStat(std::in_place, *std::move(known)), path};
  }
  PathView child = path;
  for (size_t i = 0; i < kMaxAncestors && !child.is_root(); ++i, child = child.parent()) {
    const PathView dir = child.parent();
    if (!mount_.serves(dir, ObjectKind::listing)) break;
    const std::optional<CacheHit> listing = find_listing(dir);
    if (!listing) continue;
    const std::optional<ListingView> view = ListingView::parse(listing->envelope.payload);
    if (!view) break;
    CachedStat answer = judge(path, child, view->find(child.name()));
    if (says_absent(answer) && !mount_.trusts_absence(path, listing->envelope.info.filled_at_ns)) {
      return {std::nullopt, dir};
    }
    if (answer) mount_.on_served(dir, *listing);
    if (says_directory(answer)) {
      directories_.add(path, **answer, stamp_of(listing->envelope.info), listing->envelope.info.filled_at_ns);
    }
    // The second value is the directory to list in the backend if there is no answer: normally the parent. If this
    // listing is already the parent's, listing it again would not help, so return `path`, which means "list nothing".
    return {std::move(answer), child == path ? path : path.parent()};
  }
  return {std::nullopt, path.parent()};
}

AncestorListings::Search AncestorListings::search_memory(PathView path) const {
  return search(path, [&](PathView dir) { return reader_.try_lookup(mount_.cache_path(dir), ObjectKind::listing); });
}

CachedStat AncestorListings::try_stat(PathView path) const { return search_memory(path).answer; }

bool AncestorListings::try_not_found(const CachePath& target) const {
  return (lists_at_first_miss_ || hints_.get(target.absence_id()) >= kAbsent) && says_absent(try_stat(target.path));
}

CachedStat AncestorListings::find(const Context& ctx, const CachePath& target) {
  if (!target.make_current(ctx.deadline)) return std::nullopt;
  const bool was_absent = hints_.get(target.absence_id()) >= kAbsent;
  const auto find_listing = [&](PathView dir) {
    const CachePath ancestor = mount_.cache_path(dir);
    // Ask the provider only for the parent's listing, because each lookup may be a round trip, and the parent usually
    // exists. If an earlier call found the path absent, the parent may be missing too, so ask for higher ancestors
    // also.
    if (dir != target.path.parent() && !was_absent) return reader_.try_lookup(ancestor, ObjectKind::listing);
    ancestor.make_current_like(target);
    return reader_.lookup(ancestor, ObjectKind::listing, ctx.deadline).hit;
  };
  return remember(target, search(target.path, find_listing).answer);
}

CachedStat AncestorListings::remember(const CachePath& target, CachedStat answer) {
  const uint64_t key = target.absence_id();
  if (answer) hints_.set(key, answer->has_value() ? kNothing : std::max<uint32_t>(hints_.get(key), kAbsent));
  return answer;
}

// --- Fetching ---

FetchedStat AncestorListings::fetch(const Context& ctx, const CachePath& target) {
  const PathView path = target.path;
  if (path.is_root() || !target.make_current(ctx.deadline)) return {};
  Search found = search_memory(path);
  if (found.answer || found.to_fetch == path) return {remember(target, std::move(found.answer))};
  if (!lists_at_first_miss_ && hints_.get(target.absence_id()) == kNothing) {
    hints_.set(target.absence_id(), kMissed);
    return {};
  }
  if (!traits_.guarantees.listings_prove_absence || traits_.is_unlistable(path)) return {};
  // Do not list ancestors that an earlier search found missing (kAbsentAncestor), but start above them. Clear their
  // flags, because they may exist by now. fetch_upward() sets the flag again if it finds such an ancestor missing.
  PathView dir = found.to_fetch;
  PathView above = dir;
  for (size_t i = 1; i < kMaxAncestors && !above.is_root() && mount_.serves(above, ObjectKind::listing);
       ++i, above = above.parent()) {
    if (hints_.get(history_key(above)) != kAbsentAncestor) continue;
    hints_.set(history_key(above), kNothing);
    dir = above.parent();
  }
  const Stamp start = target.view().now();
  FetchedStat fetched = fetch_upward(ctx, path, dir);
  if (says_directory(fetched.answer)) {
    // Do not trust the listing if the path was mutated while its parent was being listed. MinIO lists the name of a
    // file as a directory while it creates or deletes that file.
    if (target.check_entry(ObjectKind::file, start) != Validity::valid) return {};
    // Add the directory to KnownDirectories. That needs the listing's stamp, which fetch_upward() does not return, so
    // call find(): it reads the listing that was just cached, and adds the directory as a side effect.
    if (directories_.is_enabled()) (void)find(ctx, target);
  }
  return {remember(target, std::move(fetched.answer)), fetched.is_current};
}

FetchedStat AncestorListings::fetch_upward(const Context& ctx, PathView path, PathView dir) {
  FetchedStat answer;
  // OpenViking repeats its lookups of missing paths, so in its storage and in exclusive mounts the search is completed.
  const bool may_pause = traits_.has_prefix_directories() && !mount_.omits_directory_check();
  size_t missing = 0;
  for (; path.depth() - dir.depth() <= kMaxAncestors && mount_.serves(dir, ObjectKind::listing); dir = dir.parent()) {
    const auto [listing, is_current] = fetch_listing(ctx, dir, path);
    if (!listing) {
      if (!is_absence(listing.error().code) || dir.is_root()) return answer;
      // `dir` is missing, so `path` is missing too. Continue with the parent anyway, in order to cache a listing that
      // answers later calls.
      answer = {cached_not_found(path), answer.is_current || is_current};
      if (!may_pause || ++missing < kMaxMissingPerSearch) continue;
      hints_.set(history_key(dir), kAbsentAncestor);  // the next search continues above `dir`
      return answer;
    }
    const PathView child = child_toward(dir, path);
    const auto entry = std::ranges::find(**listing, child.name(), &FileInfo::name);
    CachedStat listed = judge(path, child, entry == (*listing)->end() ? std::nullopt : std::optional(*entry));
    if (says_absent(listed) && child != path) hints_.set(history_key(child), kAbsentAncestor);
    return listed && !answer.is_current ? FetchedStat{std::move(listed), is_current} : answer;
  }
  // The loop has found no ancestor within kMaxAncestors levels that exists and may be cached. Another search would end
  // the same way, so let kMissesIfUncacheable misses pass in the parent directory before it is listed again.
  hints_.set(~history_key(path.parent()), kMissesIfUncacheable);
  return answer;
}

FetchedListing AncestorListings::fetch_listing(const Context& ctx, PathView dir, PathView path) {
  const CachePath target = mount_.cache_path(dir);
  const uint64_t key = ~target.absence_id();
  const uint32_t misses_left = hints_.get(key);
  const uint32_t limit = hints_.get(mix64(key));
  if (misses_left == 0 && limit <= kFirstFetchEntries) return fetch_bounded(ctx, target, path, kFirstFetchEntries);
  if (std::optional<SharedListing> rechecked = recheck_between_fetches(ctx, target, path)) {
    return {*std::move(rechecked)};
  }
  if (misses_left > 0) {
    hints_.set(key, misses_left - 1);
  } else {
    fetch_in_background(dir, limit);
  }
  return {fail_at(ErrorCode::would_block, dir)};
}

std::optional<SharedListing> AncestorListings::recheck(const Context& ctx, const CachePath& dir, PathView path,
                                                       size_t max_stats, size_t max_entries) {
  std::optional<RecheckedListing> rechecked =
      fills_.recheck_listing(ctx, mount_, dir, &directories_, max_stats, max_entries);
  // Verifying an invalidated listing does not reset its age, so the listing may be too old to prove that `path` is
  // absent.
  if (!rechecked || !mount_.trusts_absence(path, rechecked->listed_at_ns)) return std::nullopt;
  hints_.set(failed_recheck_key(dir), 0);
  return std::make_shared<const std::vector<FileInfo>>(std::move(rechecked->entries));
}

std::optional<SharedListing> AncestorListings::recheck_between_fetches(const Context& ctx, const CachePath& dir,
                                                                       PathView path) {
  // Do not try again to verify an invalidated listing if that has failed before, because each attempt reads the whole
  // cached listing.
  if (!traits_.has_prefix_directories() || hints_.get(failed_recheck_key(dir)) != 0) return std::nullopt;
  std::optional<SharedListing> listing = recheck(ctx, dir, path, kMaxStatsBetweenFetches);
  if (!listing) hints_.set(failed_recheck_key(dir), 1);
  return listing;
}

// Lists `dir` on a background thread. Does nothing if that thread is busy; the next miss in `dir` then tries again.
void AncestorListings::fetch_in_background(PathView dir, uint32_t limit) {
  (void)background_.try_start([this, path = Path(dir), limit] {
    Context ctx;
    ctx.deadline = Deadline::in_ms(kBackgroundFetchTimeoutMs);
    (void)fetch_bounded(ctx, mount_.cache_path(path), path, limit);
  });
}

FetchedListing AncestorListings::fetch_bounded(const Context& ctx, const CachePath& dir, PathView path,
                                               uint32_t limit) {
  if (std::optional<SharedListing> rechecked = recheck(ctx, dir, path, SIZE_MAX, limit)) return {*std::move(rechecked)};
  // Do not list the directory while a running mutation affects its listing, because the listing could not be stored.
  // The exception is a mutation after which recheck_listing() may still reuse the listing, such as a write inside a
  // subdirectory.
  const Stamp now = dir.view().now();
  if (dir.check_entry(ObjectKind::listing, now) == Validity::open_intent && !may_pass_recheck(dir, now)) {
    return {fail_at(ErrorCode::would_block, dir.path)};
  }
  const uint64_t key = ~dir.absence_id();
  const uint64_t max_bytes = mount_.policy().config().max_listing_bytes;
  FetchedListing fetched = fills_.read_ancestor(ctx, mount_, dir, limit);
  const Result<SharedListing>& listing = fetched.entries;
  if (listing) {
    directories_.on_listed(dir.path, now);
    hints_.set(failed_recheck_key(dir), 0);
    const size_t entries = (*listing)->size();
    const size_t cost =
        entries / (traits_.costs.at_least(CallCost::round_trip) ? kRemoteEntriesPerMiss : kLocalEntriesPerMiss);
    uint64_t bytes = 0;
    for (const FileInfo& entry : **listing) bytes += kPackedEntryBytes + entry.name.size();
    // Test the number of entries too, because a backend may ignore `limit` and return more.
    hints_.set(key, static_cast<uint32_t>(cost) + (entries > limit || bytes > max_bytes ? kMissesIfUncacheable : 0));
  } else if (listing.error().code == ErrorCode::too_large && traits_.costs.at_least(CallCost::round_trip) &&
             limit < max_bytes / kTypicalEntryBytes) {
    hints_.set(mix64(key), limit * kFetchGrowth);
    hints_.set(key, limit / kFirstFetchEntries);
  } else if (const ErrorCode code = listing.error().code; !is_absence(code)) {
    const bool is_lasting =
        code == ErrorCode::too_large || code == ErrorCode::not_supported || code == ErrorCode::permission_denied;
    hints_.set(key, is_lasting ? kMissesIfUncacheable : kMissesAfterFailure);
  } else {
    hints_.set(key, 0);
  }
  return fetched;
}

// --- Reads and listings ---

Absence AncestorListings::find_absence(const Context& ctx, const CachePath& target) {
  if (hints_.get(target.absence_id()) < kAbsent) {
    if (!lists_at_first_miss_ || !target.make_current(ctx.deadline)) return Absence::unproven;
    return says_absent(remember(target, try_stat(target.path))) ? Absence::cached : Absence::unproven;
  }
  if (const CachedStat answer = find(ctx, target)) return says_absent(answer) ? Absence::cached : Absence::unproven;
  return says_absent(fetch(ctx, target).answer) ? Absence::fetched : Absence::unproven;
}

void AncestorListings::on_not_found(const Context& ctx, const CachePath& target) {
  if (hints_.get(target.absence_id()) >= kAbsent) return;  // find_absence() has already tried to fetch a listing.
  hints_.set(target.absence_id(), kAbsent);
  if (lists_at_first_miss_) (void)fetch(ctx, target);
}

}  // namespace ragfs
