#include "ragfs/cache/read/listing_recheck.h"

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/validation.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/read/known_directories.h"

namespace ragfs {
namespace {

constexpr size_t kEntriesPerRecheckStat = 500;  // listing this many entries costs about as much as one stat

// Returns the subtrees at and above `dir`. Its listing cannot be reused if one of them has changed. That includes the
// case that a process has raised its floor with a mark in the log, because such a mark names the root's subtree.
std::vector<ObjectId> enclosing_subtrees(const CachePath& dir) {
  std::vector<ObjectId> enclosing;
  for (PathView at = dir.path;; at = at.parent()) {
    enclosing.push_back(dir.backend->object_id(at, ObjectKind::subtree));
    if (at.is_root()) break;
  }
  return enclosing;
}

std::optional<ListingHistory::Children> children_changed_since(const CachePath& dir, Stamp stamp) {
  const ObjectId listing = dir.backend->object_id(dir.path, ObjectKind::listing);
  return dir.view().listing_history().changed_children(listing, enclosing_subtrees(dir), stamp.epoch, stamp.position);
}

// Returns the listing of `dir` from this process's memory, without validating it. A remote provider is not asked,
// because that would add a second round trip to every miss.
std::optional<CacheHit> listing_in_memory(CacheTiers& tiers, const CachePath& dir) {
  if (!tiers.has_memory_tier()) return std::nullopt;
  const uint64_t key_hash = tiers.key_hash(dir, ObjectKind::listing);
  Bytes object = tiers.near() != nullptr ? tiers.near()->get_by_hash(key_hash) : tiers.provider().get_by_hash(key_hash);
  const std::optional<DecodedEnvelope> entry = decode_envelope(object.view(), /*verify=*/true);
  if (!entry || entry->info.kind != ObjectKind::listing) return std::nullopt;
  if (entry->info.identity_hash != dir.backend->identity_hash || entry->info.path != dir.path.text()) {
    return std::nullopt;
  }
  return CacheHit{std::move(object), *entry};
}

// Returns the subdirectories among the changed `children` that may have disappeared. Returns nullopt unless `listing`
// shows all `children` as directories.
std::optional<std::vector<Path>> subdirectories_in_doubt(const CachePath& dir, const ListingView& listing,
                                                         ListingHistory::Children children) {
  std::vector<Path> in_doubt;
  for (size_t i = 0; i < listing.size() && !children.empty(); ++i) {
    const PackedEntry entry = listing.packed_entry(i);
    if (entry.kind != FileKind::directory) break;  // directories are sorted first
    Result<Path> path = Path::join(dir.path, entry.name);
    if (!path) continue;
    const auto child = children.extract(dir.backend->object_id(*path, ObjectKind::listing));
    if (child && child.mapped() == ChainMarker::child_may_change) in_doubt.push_back(*std::move(path));
  }
  if (!children.empty()) return std::nullopt;
  return in_doubt;
}

bool are_still_directories(const Context& ctx, FileSystem& backend, const std::vector<Path>& paths) {
  if (paths.empty()) return true;
  const auto is_directory = [](const Result<FileInfo>& info) { return info && info->is_dir() && info->is_cacheable(); };
  return std::ranges::all_of(backend.stat_many(ctx, std::vector<PathView>(paths.begin(), paths.end())), is_directory);
}

}  // namespace

bool may_pass_recheck(const CachePath& dir, Stamp stamp) { return children_changed_since(dir, stamp).has_value(); }

bool has_one_change_besides_locks(const CachePath& dir, Stamp stamp) {
  const ObjectId listing = dir.backend->object_id(dir.path, ObjectKind::listing);
  return dir.view().listing_history().has_one_listed_change(listing, stamp.epoch, stamp.position);
}

std::optional<RecheckedListing> recheck_listing(const Context& ctx, MountCacheState& mount, CacheTiers& tiers,
                                                const CachePath& dir, size_t max_stats, size_t max_entries,
                                                KnownDirectories* known) {
  if (!mount.backend().traits().has_prefix_directories() || ctx.bypass.cache ||
      !mount.serves(dir.path, ObjectKind::listing)) {
    return std::nullopt;
  }
  std::optional<CacheHit> cached = listing_in_memory(tiers, dir);
  if (!cached || !dir.make_current(ctx.deadline)) return std::nullopt;
  EnvelopeInfo info = cached->envelope.info;
  const std::optional<ListingView> listing = ListingView::parse(cached->envelope.payload);
  if (!listing || listing->size() > max_entries) return std::nullopt;

  // If a scan or an earlier call of this function has found the listing to be still correct, continue from the stamp of
  // that finding, so that only the later mutations must be examined.
  const std::optional<ReadStart> confirmed = dir.confirmations->find_for(dir, cached->envelope);
  if (confirmed && (confirmed->stamp.epoch != info.epoch || confirmed->stamp.position >= info.stamp)) {
    info.epoch = confirmed->stamp.epoch;
    info.stamp = confirmed->stamp.position;
    // Count the listing's age from the later of two times: when it was stored, and when it was confirmed. The first can
    // be the later one, because a background revalidation may have read and stored the same listing again.
    info.filled_at_ns = std::max(info.filled_at_ns, confirmed->time_ns);
  }
  const Validity by_age = validate_entry(dir, info, Validity::valid);
  if (!is_servable(by_age)) return std::nullopt;

  // Take the new stamp before reading the log's history and the backend, as a fill does.
  const Stamp now = dir.view().now();
  std::optional<ListingHistory::Children> children = children_changed_since(dir, stamp_of(info));
  if (!children || now.epoch != info.epoch) return std::nullopt;
  const auto exists = [&](PathView path) { return known != nullptr && known->has_key_below(path); };
  // An empty directory may have existed only because of a lock file, which listings omit, and may have disappeared when
  // that file was removed.
  if (listing->size() == 0 && !exists(dir.path)) return std::nullopt;
  std::optional<std::vector<Path>> in_doubt = subdirectories_in_doubt(dir, *listing, *std::move(children));
  if (in_doubt) std::erase_if(*in_doubt, exists);
  if (!in_doubt || in_doubt->size() > std::min(max_stats, listing->size() / kEntriesPerRecheckStat)) {
    return std::nullopt;
  }
  if (!are_still_directories(ctx, mount.backend(), *in_doubt)) return std::nullopt;

  // Only record in memory that the listing is correct at the new stamp. Do not store the listing again, because it may
  // be megabytes long.
  (void)dir.confirmations->add(dir, ObjectKind::listing, hash64(info.version), {now, info.filled_at_ns});
  if (by_age == Validity::revalidate_after_serving) mount.check_later(dir.path, ObjectKind::listing);
  cached->envelope.info = info;
  cached->validity = by_age;
  return RecheckedListing{.cached = *cached,
                          .entries = listing->entries(),
                          .listed_at_ns = info.filled_at_ns,
                          .waited = !in_doubt->empty()};
}

}  // namespace ragfs
