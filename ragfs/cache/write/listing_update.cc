#include "ragfs/cache/write/listing_update.h"

#include <algorithm>
#include <ranges>
#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/scan/listing_version.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// A write normally adds its file to the parent's cached listing, which copies the whole listing. Importing many files
// into one directory would therefore take quadratic time, even if nobody reads the listing. To prevent that, a write
// skips the update if the number of entries would reach a multiple of this number. The listing is then invalid, and is
// not updated again until a reader has listed the directory.
constexpr size_t kDropEveryEntries = 1'000;
constexpr int64_t kListingPollTimeoutMs = 100;

bool may_hold_listing_above(MountCacheState& mount, CacheCore& core, PathView path) {
  while (!path.is_root()) {
    path = path.parent();
    if (core.tiers().may_hold_in_memory(mount.cache_path(path), ObjectKind::listing)) return true;
  }
  return false;
}

FileInfo object_store_directory(PathView path) {
  return {.name = std::string(path.name()), .mode = kDefaultDirMode, .kind = FileKind::directory};
}

// Keeps the order of sort_entries(), and replaces an entry of the same name and kind.
void insert_sorted(std::vector<FileInfo>& entries, FileInfo entry) {
  const auto at = std::ranges::partition_point(entries, [&](const FileInfo& other) {
    return other.is_dir() != entry.is_dir() ? other.is_dir() : compare_listing_names(other.name, entry.name) < 0;
  });
  if (at != entries.end() && at->name == entry.name) {
    *at = std::move(entry);
  } else {
    entries.insert(at, std::move(entry));
  }
}

// Stores an updated listing only in the near cache, which is in this process's memory. The remote provider does not get
// it, because the write would wait for one round trip per ancestor.
void store_near_listing(CacheCore& core, const CachePath& dir, const ReadStart& start, const FileMeta& meta,
                        std::string_view packed) {
  const std::string header =
      encode_envelope(describe_entry(dir, ObjectKind::listing, meta, start, core.clock()), packed);
  PutOptions options{.preferred = true};
  options.ttl_ms = core.clock().ttl_ms();
  core.tiers().put_near(start.stamp, core.tiers().key(dir, ObjectKind::listing), {header, packed}, options);
}

void store_updated_listing(const Context& ctx, CacheCore& core, const MountCacheState& mount, const CachePath& dir,
                           const ReadStart& start, const std::vector<FileInfo>& entries) {
  if (core.near() == nullptr) return core.fills().store_listing(ctx, mount, dir, start, entries);
  const CacheDecision policy = mount.policy().cache_policy(dir.path, CacheOp::list, ctx);
  const std::string packed = pack_listing(entries);
  if (!policy.may_fill || packed.size() > policy.max_bytes) return;
  FileMeta meta;
  meta.version = ListingVersion(entries).text();
  store_near_listing(core, dir, start, meta, packed);
}

}  // namespace

ListingUpdate::ListingUpdate(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, PathView path,
                             ObjectKind kind)
    : mount_(mount), core_(core), directories_(directories), path_(path), log_(mount.identity()->coordinator->view()) {
  const FileSystemTraits& traits = mount.backend().traits();
  if (!traits.has_prefix_directories() || !core.tiers().has_memory_tier() || path.is_root()) return;
  const bool is_served =
      is_lock_file_name(path.name()) ? mount.serves(path.parent(), ObjectKind::listing) : mount.serves(path, kind);
  if (!is_served) return;
  if (traits.is_unlistable(path)) return;
  // The lookups below do not block, so they miss if the view of the log is not current. With a log in Redis, the lease
  // on that view ends soon after the last read. Therefore poll the log first if a listing may be cached, unless that
  // would also need a backend request (needs_epoch_lease()).
  if (!mount.identity()->coordinator->needs_epoch_lease() && may_hold_listing_above(mount, core, path)) {
    (void)mount.cache_path(path).make_current(Deadline::in_ms(kListingPollTimeoutMs));
  }
  before_ = log_.now();
  found_.stamp = before_;
  if (collect()) return;
  before_ = Stamp();
  found_.absent_at_ns.reset();
}

bool ListingUpdate::collect() {
  for (size_t depth = 1; depth <= path_.depth(); ++depth) {
    const PathView child = PathView::from_normal(path_.text().substr(0, path_.prefix_bytes(depth)));
    // Give up if the path contains the name of one of RAGFS's internal files, because listings omit such names. The
    // exception is a mutation of a lock file itself, which on_lock_file() handles.
    const bool is_own_lock_file = child == path_ && is_lock_file_name(child.name());
    if (is_internal_name(child.name()) && !is_own_lock_file) return false;
    if (!collect_parent_of(child)) return false;
  }
  return true;
}

bool ListingUpdate::collect_parent_of(PathView child) {
  const PathView dir = child.parent();
  if (!mount_.serves(dir, ObjectKind::listing)) {
    found_.absent_at_ns.reset();
    return true;
  }
  const std::optional<CacheHit> hit = find_listing(dir);
  const bool is_usable = hit && may_update(hit->envelope.info);
  const std::optional<ListingView> view = is_usable ? ListingView::parse(hit->envelope.payload) : std::nullopt;
  if (!view) {
    // No usable listing of `dir` is cached. If a listing further up showed that `dir` is missing, its new listing is
    // known anyway: the mutation creates `dir` with `child` as its only entry.
    if (found_.absent_at_ns) listings_.push_back({dir, child, {}, {}, *found_.absent_at_ns});
    return true;
  }

  const std::optional<FileInfo> entry = view->find(child.name());
  const bool is_target = child == path_;
  const bool is_file = entry && !entry->is_dir();
  if (is_file && !is_target) return false;

  // The listing closest to the path is the most informative, so overwrite the findings from the listings further up.
  const int64_t time_ns = hit->envelope.info.filled_at_ns;
  found_.old_listing = hit->needs_revalidation_after_serving() ? std::optional(dir) : std::nullopt;
  found_.has_parent = is_target || (entry && child == path_.parent());
  found_.kind = entry && is_target ? std::optional(entry->kind) : std::nullopt;
  found_.absent_at_ns = entry ? std::nullopt : std::optional(time_ns);

  const bool is_dropped = !entry && (view->size() + 1) % kDropEveryEntries == 0;
  if (!is_dropped) listings_.push_back({dir, child, hit, entry, time_ns});
  return true;
}

// The lock files of other writes invalidate the parent's listing without changing it, so that listing is worth a
// recheck. The listings further up give no hints that a lock file could have invalidated.
std::optional<CacheHit> ListingUpdate::find_listing(PathView dir) const {
  const CachePath target = mount_.cache_path(dir);
  std::optional<CacheHit> hit = core_.reader().try_lookup(target, ObjectKind::listing);
  if (hit || dir != path_.parent() || !target.is_current()) return hit;
  const std::optional<RecheckedListing> rechecked =
      core_.fills().recheck_listing(Context(), mount_, target, &directories_, /*max_stats=*/0, kDropEveryEntries);
  return rechecked ? std::optional(rechecked->cached) : std::nullopt;
}

bool ListingUpdate::may_update(const EnvelopeInfo& listing) const {
  return listing.stamp >= log_.last_gap_or_foreign_mark();
}

// Tests that no other mutation has changed the listing of `dir`. The view has applied all log items up to this
// mutation's commit, and that commit is one change of the listing. A second change therefore comes from another
// mutation. A mutation that commits later needs no test here, because it invalidates the updated listing as usual.
bool ListingUpdate::was_alone_in(PathView dir) const {
  const CachePath target = mount_.cache_path(dir);
  if (log_.changed_twice_since(mount_.identity()->object_id(target.path, ObjectKind::listing), before_.position)) {
    const bool adds_entry = dir == path_.parent() && !is_lock_file_name(path_.name());
    if (!adds_entry || !has_one_change_besides_locks(target, before_)) return false;
  }
  if (dir != path_ && target.check_own(ObjectKind::file, before_) != Validity::valid) return false;
  // No subtree at or above `dir` may have changed either. check_subtrees() also fails if the view cannot tell, because
  // the epoch has changed or `before_` is below the floor.
  return target.check_subtrees(before_) == Validity::valid;
}

bool ListingUpdate::may_store(Stamp commit) const {
  return before_.epoch != 0 && commit.epoch == before_.epoch && log_.last_gap_or_foreign_mark() <= before_.position;
}

void ListingUpdate::restamp(const Context& ctx, const Listing& listing, Stamp commit) {
  const CachePath dir = mount_.cache_path(listing.dir);
  const CacheHit& old = *listing.cached;
  if (core_.near() == nullptr) return core_.fills().restamp_listing(ctx, mount_, dir, commit, old);
  store_near_listing(core_, dir, {commit, listing.time_ns}, old.meta(), old.envelope.payload);
}

bool ListingUpdate::store_ancestors(const Context& ctx, const FileInfo& entry, Stamp commit) {
  if (!may_store(commit)) return false;
  if (!listings_.empty() && listings_.back().child == path_) {
    // If the name was listed with another kind, store nothing. The object store may now have both a file and a
    // directory of this name.
    const std::optional<FileInfo>& old = listings_.back().old_entry;
    if (old && old->kind != entry.kind) return false;
  }
  for (const Listing& listing : listings_) {
    if (!was_alone_in(listing.dir)) continue;
    RAGFS_PAUSE_POINT("listing_update.before_store");
    const CachePath dir = mount_.cache_path(listing.dir);
    if (listing.old_entry && listing.child != path_) {
      restamp(ctx, listing, commit);
      continue;
    }
    std::vector<FileInfo> entries;
    if (listing.cached) entries = ListingView::parse(listing.cached->envelope.payload)->entries();
    insert_sorted(entries, listing.child == path_ ? entry : object_store_directory(listing.child));
    store_updated_listing(ctx, core_, mount_, dir, {commit, listing.time_ns}, entries);
  }
  return true;
}

void ListingUpdate::on_written(const Context& ctx, const FileMeta& meta, Stamp commit) {
  if (!meta.is_exact || meta.version.empty()) return;
  const FileInfo entry{.name = std::string(path_.name()),
                       .size = meta.size,
                       .mode = meta.mode,
                       .mtime_ns = meta.mtime_ns,
                       .kind = FileKind::file,
                       .version_hash = hash64(meta.version)};
  (void)store_ancestors(ctx, entry, commit);
}

void ListingUpdate::on_mkdir(const Context& ctx, Stamp commit, int64_t began_ns) {
  if (!store_ancestors(ctx, object_store_directory(path_), commit) || !was_alone_in(path_)) return;
  // Store an empty listing for the new directory. If a cached listing showed that the path was absent, the backend may
  // have trusted it (CreationHints::is_absent) and not looked for keys below the path. The evidence that the directory
  // is empty is then as old as that cached listing, so the new listing gets the same age.
  const CachePath dir = mount_.cache_path(path_);
  const ReadStart start{commit, found_.absent_at_ns.value_or(began_ns)};
  store_updated_listing(ctx, core_, mount_, dir, start, {});
  // Parallel writes invalidate that listing, but WriteHints still needs to know when the directory was empty.
  if (mount_.omits_directory_check()) {
    dir.confirmations->add(dir, ObjectKind::listing, hash64(ListingVersion().text()), start);
  }
}

void ListingUpdate::on_lock_file(const Context& ctx, Stamp commit, bool exists) {
  if (!may_store(commit)) return;
  bool child_exists = exists;  // true if an S3 key certainly still exists at or below `listing.child`
  for (const Listing& listing : listings_ | std::views::reverse) {
    if (!listing.cached) continue;
    if (!was_alone_in(listing.dir)) return;
    const size_t entries = ListingView::parse(listing.cached->envelope.payload)->size();
    child_exists = child_exists || (listing.child != path_ && directories_.has_key_below(listing.child));
    const bool dir_exists =
        child_exists || entries > (listing.old_entry ? 1U : 0U) || directories_.has_key_below(listing.dir);
    const bool is_unchanged = listing.child == path_ ? dir_exists : child_exists && listing.old_entry.has_value();
    if (is_unchanged) restamp(ctx, listing, commit);
    child_exists = dir_exists;
  }
}

}  // namespace ragfs
