#include "ragfs/cache/read/reply_checker.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <tuple>
#include <utility>

#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/read/listing_recheck.h"

namespace ragfs {
namespace {

// If more than this many children of a directory have changed, one outside change is reported for the whole directory
// instead of one for each child.
constexpr size_t kMaxChangedChildren = 100;

Reach reach_of(const Context& ctx) { return ctx.bypass.cache ? Reach::provider : Reach::memory; }

// Returns the children of `directory` that differ between the two listings: they are in only one listing, or have
// another kind or version.
std::vector<Path> changed_children(PathView directory, const ListingView& cached,
                                   const std::vector<FileInfo>& entries) {
  using Child = std::tuple<std::string_view, FileKind, uint64_t>;
  const auto child_of = [](const auto& entry) {
    return Child(entry.name, entry.kind, entry.kind == FileKind::file ? entry.version_hash : 0);
  };
  std::vector<Child> before;
  std::vector<Child> after;
  for (size_t i = 0; i < cached.size(); ++i) before.push_back(child_of(cached.packed_entry(i)));
  for (const FileInfo& entry : entries) after.push_back(child_of(entry));
  if (before == after) return {};

  std::ranges::sort(before);
  std::ranges::sort(after);
  std::vector<Child> different;
  std::ranges::set_symmetric_difference(before, after, std::back_inserter(different));
  std::set<Path> paths;
  for (const Child& child : different) {
    if (Result<Path> path = Path::join(directory, std::get<std::string_view>(child))) paths.insert(*std::move(path));
  }
  return {paths.begin(), paths.end()};
}

// Whether each of `changed` is a directory that is in `entries`, but not in `cached`.
bool are_new_directories(const std::vector<Path>& changed, const ListingView& cached,
                         const std::vector<FileInfo>& entries) {
  std::set<std::string_view> names;
  for (const Path& child : changed) names.insert(child.view().name());
  for (const FileInfo& entry : entries) {
    if (entry.is_dir() && names.contains(entry.name) && !cached.find(entry.name)) names.erase(entry.name);
  }
  return names.empty();
}

}  // namespace

// --- Backend calls ---

ReadStart ReplyChecker::begin(const Context& ctx, const CachePath& target) const {
  // If the backend is a local directory, do not compare its replies with the cache, unless the call bypasses the cache.
  // The comparison would cost too much relative to a local miss, and inotify reports the changes there anyway.
  const FileSystemTraits& traits = mount_.backend().traits();
  const bool is_worthwhile = ctx.bypass.cache || traits.costs.at_least(CallCost::local_query);
  // A reply need not be compared if nothing about its path can be cached. serves() tests that with the kind `listing`,
  // because every path that may be cached as a file may also be cached as a listing. The reverse is not true: a file
  // named `enqueue`, as in a message queue, is never cached, but a directory of that name may be.
  if (!is_worthwhile || !mount_.serves(target.path, ObjectKind::listing)) return {};
  return core_.fills().begin_fill(target, ctx.deadline);
}

ReplyChecker::Finding ReplyChecker::finding_of(const Error& error) {
  if (error.flags.aliased) return Finding::nothing;
  if (is_absence(error.code)) return Finding::absent;
  if (error.code == ErrorCode::is_a_directory) return Finding::directory;
  return error.code == ErrorCode::permission_denied ? Finding::denied : Finding::nothing;
}

ReplyChecker::Reply ReplyChecker::reply_of(Stamp start, const FlaggedResult<std::string>& version) {
  if (!version) return {start, finding_of(version.error())};
  const bool is_usable = !version->empty() && !flags_of(version).aliased;
  return {start, Finding::file, is_usable ? hash64(*version) : 0};
}

Result<FileInfo> ReplyChecker::stat(const Context& ctx, const CachePath& target, Reach ancestors) {
  const ReadStart start = begin(ctx, target);
  Result<FileInfo> info = mount_.backend().stat(ctx, target.path);
  if (flags_of(info).aliased) return info;
  if (!info) {
    compare(ctx, target, {start.stamp, finding_of(info.error())});
  } else if (info->is_dir()) {
    compare(ctx, target, {.start = start.stamp, .finding = Finding::directory, .ancestors = ancestors});
    directories_.add(target.path, *info, start.stamp, start.time_ns);
  } else {
    compare(ctx, target, {start.stamp, Finding::file, info->version_hash, ancestors});
  }
  return info;
}

Result<bool> ReplyChecker::exists(const Context& ctx, const CachePath& target) {
  const Stamp start = begin(ctx, target).stamp;
  Result<bool> exists = mount_.backend().exists(ctx, target.path);
  if (exists) {
    compare(ctx, target, {start, *exists ? Finding::file_or_directory : Finding::absent});
  } else {
    compare(ctx, target, {start, finding_of(exists.error())});
  }
  return exists;
}

FlaggedResult<std::string> ReplyChecker::version(const Context& ctx, const CachePath& target) {
  const Stamp start = begin(ctx, target).stamp;
  FlaggedResult<std::string> version = mount_.backend().version(ctx, target.path);
  compare(ctx, target, reply_of(start, version));
  return version;
}

ReplyChecker::PendingRead ReplyChecker::begin_read(const Context& ctx, const CachePath& target) const {
  const Stamp start = begin(ctx, target).stamp;
  if (start.epoch == 0 || !mount_.ages().is_exclusive()) return {start, std::nullopt};
  return {start, peek(ctx, target, ObjectKind::file, reach_of(ctx))};
}

void ReplyChecker::check_read(const Context& ctx, const CachePath& target, const PendingRead& read,
                              const Result<FileContent>& content) {
  if (!content) return compare(ctx, target, {read.start, finding_of(content.error())});
  if (content->meta.version.empty() || !content->is_cacheable()) return;
  const std::string_view previous = read.entry ? read.entry->envelope.info.version : std::string_view();
  if (!previous.empty() && previous != content->meta.version) {
    announce_file_if_unexplained(ctx, target, *read.entry, read.start);
  }
  compare(ctx, target, {read.start, Finding::file, hash64(content->meta.version)});
}

void ReplyChecker::check_entry(const Context& ctx, const CachePath& target, const CacheHit& entry, Stamp start,
                               const Result<FileContent>& content) {
  if (content ? content->meta.version == entry.envelope.info.version
              : finding_of(content.error()) == Finding::nothing) {
    return;
  }
  if (!content) core_.tiers().erase_file(target, ctx.deadline);
  if (start.epoch == 0 && mount_.trusts_log()) outside_.require_revalidation(target.path);
}

// Like a fill, a revalidation takes its stamp before it reads the version from the backend.
Result<Revalidation> ReplyChecker::revalidate(const Context& ctx, const CachePath& target, const CacheHit& entry) {
  if (entry.envelope.info.version.empty()) return Revalidation::rejected;
  const ReadStart start = core_.fills().begin_fill(target, ctx.deadline);
  const FlaggedResult<std::string> version = mount_.backend().version(ctx, target.path);
  const Reply reply = reply_of(start.stamp, version);
  if (renew_or_mark(ctx, target, entry, start, reply)) return Revalidation::renewed;
  if (reply.finding == Finding::nothing) return std::unexpected(version.error());
  const bool is_removed = !version && version.error().code == ErrorCode::not_found;
  return is_removed ? Revalidation::removed : Revalidation::rejected;
}

Result<FileInfo> ReplyChecker::revalidate_by_stat(const Context& ctx, const CachePath& target, const CacheHit& entry) {
  const ReadStart start = core_.fills().begin_fill(target, ctx.deadline);
  Result<FileInfo> info = mount_.backend().stat(ctx, target.path);
  Reply reply{start.stamp, Finding::directory};
  if (!info) {
    reply.finding = finding_of(info.error());
  } else if (!info->is_dir()) {
    reply = {start.stamp, Finding::file, info->version_hash};
  }
  renew_or_mark(ctx, target, entry, start, reply);
  return info;
}

bool ReplyChecker::renew_or_mark(const Context& ctx, const CachePath& target, const CacheHit& entry,
                                 const ReadStart& start, const Reply& reply) {
  if (core_.fills().renew(ctx, mount_, target, entry, reply.version_hash, start, ObjectKind::file)) return true;
  if (reply.finding == Finding::nothing) return false;
  if (!target.is_valid_without_locks(start.stamp)) {
    const bool has_other_version = reply.version_hash != 0 && reply.version_hash != hash64(entry.envelope.info.version);
    if (has_other_version || reply.finding == Finding::absent) outside_.defer(target, entry);
    return false;
  }
  Objects stale;
  compare_file(ctx, target, reply, entry, stale);
  compare_ancestors(ctx, target, reply, stale);
  mark(target, stale);
  return false;
}

Result<SharedListing> ReplyChecker::read_dir(const Context& ctx, const CachePath& target) {
  const Stamp start = begin(ctx, target).stamp;
  if (start.epoch == 0) return core_.fills().read_dir(ctx, mount_, target);
  // Get the cached listing now, because the fill below replaces it.
  const std::optional<CacheHit> cached = peek(ctx, target, ObjectKind::listing, reach_of(ctx));
  Result<SharedListing> listing = core_.fills().read_dir(ctx, mount_, target);
  // Do not compare the new listing with the cache if the directory was mutated during the read. Mutations inside its
  // subdirectories are an exception: the fill stores the listing despite them, so the listing must be compared too.
  const bool is_comparable = target.is_valid_without_locks(start) || (listing && may_pass_recheck(target, start));
  if (!is_comparable) return listing;

  Objects stale;
  const Finding finding = listing ? Finding::directory : finding_of(listing.error());
  if (listing) {
    if (cached) compare_listing(ctx, target, start, *cached, **listing, stale);
    compare_children(ctx, target, **listing, stale);
    compare_ancestors(ctx, target, {start, finding}, stale);
  } else if (finding == Finding::absent) {
    if (cached) compare_listing(ctx, target, start, *cached, {}, stale);
    compare_directory(ctx, target, {start, Finding::no_directory}, stale);
    compare_ancestors(ctx, target, {start, Finding::no_directory}, stale);
  } else if (finding == Finding::denied && cached) {
    stale.push_back(target.backend->object_id(target.path, ObjectKind::listing));
  }
  mark(target, stale);
  return listing;
}

// --- Comparisons ---

std::optional<CacheHit> ReplyChecker::peek(const Context& ctx, const CachePath& at, ObjectKind kind,
                                           Reach reach) const {
  std::optional<CacheHit> entry = core_.reader().peek(at, kind, reach, ctx.deadline);
  const bool is_unconfirmed = entry && entry->validity == Validity::unconfirmed;
  if (is_unconfirmed && !at.is_valid_without_locks(stamp_of(entry->envelope.info))) entry.reset();
  return entry;
}

void ReplyChecker::compare(const Context& ctx, const CachePath& target, const Reply& reply) {
  if (reply.start.epoch == 0 || reply.finding == Finding::nothing) return;
  // Do not compare the reply with the cache if the path was mutated during the backend call. Each of its entries is
  // then either invalid already or possibly newer than the reply.
  if (!target.is_valid_without_locks(reply.start)) return;
  Objects stale;
  if (const auto file = core_.reader().peek(target, ObjectKind::file, reach_of(ctx), ctx.deadline)) {
    compare_file(ctx, target, reply, *file, stale);
  }
  compare_directory(ctx, target, reply, stale);
  compare_ancestors(ctx, target, reply, stale);
  if (reply.finding == Finding::file && core_.reader().is_known_absent(target, ctx.deadline)) {
    stale.push_back(target.backend->object_id(target.path, ObjectKind::file));
  }
  mark(target, stale);
}

void ReplyChecker::compare_file(const Context& ctx, const CachePath& target, const Reply& reply, const CacheHit& entry,
                                Objects& stale) {
  const std::string_view version = entry.envelope.info.version;
  const bool is_file = reply.finding == Finding::file;
  if (reply.finding == Finding::file_or_directory) return;
  if (is_file && (version.empty() || reply.version_hash == hash64(version))) return;

  const bool is_denied = reply.finding == Finding::denied || (is_file && reply.version_hash == 0);
  if (!is_denied) announce_file_if_unexplained(ctx, target, entry, reply.start);
  // Delete the entry instead of only forcing its revalidation. If the backend has denied access to the file, the
  // parent's listing may still show the cached version, and a revalidation through that listing would then succeed.
  core_.tiers().erase_file(target, ctx.deadline);
  if (entry.validity != Validity::unconfirmed) {
    stale.push_back(target.backend->object_id(target.path, ObjectKind::file));
  }
}

void ReplyChecker::compare_directory(const Context& ctx, const CachePath& target, const Reply& reply, Objects& stale) {
  if (reply.finding == Finding::directory || reply.finding == Finding::file_or_directory) return;
  bool was_directory = directories_.validity_of(target.path) != Validity::revalidate_before_serving;
  // If the path has a cached listing, only a reply that says "absent" or "no directory" contradicts it. A reply that
  // shows a file or denies access does not, because an object store can have a file and a directory with the same name.
  if (!was_directory && (reply.finding == Finding::absent || reply.finding == Finding::no_directory)) {
    was_directory = peek(ctx, target, ObjectKind::listing, reach_of(ctx)).has_value();
  }
  if (was_directory) stale.push_back(target.backend->object_id(target.path, ObjectKind::subtree));
}

bool ReplyChecker::contradicts(const Reply& reply, const FileInfo& listed) {
  switch (reply.finding) {
    case Finding::absent: return listed.kind != FileKind::other;
    case Finding::no_directory: return listed.is_dir();
    case Finding::directory: return listed.kind == FileKind::file;
    case Finding::file:
      if (listed.is_dir()) return true;
      return listed.version_hash != 0 && reply.version_hash != 0 && listed.version_hash != reply.version_hash;
    default: return false;
  }
}

void ReplyChecker::compare_ancestors(const Context& ctx, const CachePath& target, const Reply& reply,
                                     Objects& stale) const {
  if (reply.finding == Finding::denied) return;
  const FileSystemTraits& traits = mount_.backend().traits();
  const bool exists = reply.finding != Finding::absent && reply.finding != Finding::no_directory;
  const bool must_be_listed = exists && traits.guarantees.listings_prove_absence && !traits.is_unlistable(target.path);
  for (PathView child = target.path; !child.is_root(); child = child.parent()) {
    const bool is_parent = child == target.path;
    const CachePath dir = mount_.cache_path(child.parent());
    dir.make_current_like(target);
    const auto listing =
        peek(ctx, dir, ObjectKind::listing, is_parent && ctx.bypass.cache ? Reach::provider : reply.ancestors);
    const auto view = listing ? ListingView::parse(listing->envelope.payload) : std::nullopt;
    if (!view) continue;
    const std::optional<FileInfo> listed = view->find(child.name());
    const bool is_stale = listed ? is_parent && contradicts(reply, *listed) : must_be_listed;
    if (!is_stale) return;
    stale.push_back(dir.backend->object_id(dir.path, ObjectKind::listing));
  }
}

void ReplyChecker::compare_listing(const Context& ctx, const CachePath& target, Stamp start, const CacheHit& cached,
                                   const std::vector<FileInfo>& entries, Objects& stale) {
  const std::optional<ListingView> view = ListingView::parse(cached.envelope.payload);
  if (!view) return;
  std::vector<Path> changed = changed_children(target.path, *view, entries);
  if (!target.is_valid_without_locks(start)) {
    std::erase_if(changed, [&](const Path& child) { return !mount_.cache_path(child).is_valid_without_locks(start); });
  }
  if (changed.empty()) return;
  for (const Path& child : changed) {
    if (view->find(child.view().name())) stale.push_back(target.backend->object_id(child, ObjectKind::subtree));
  }
  // Invalidate the cached listing too, because the fill may have failed to replace it.
  if (is_servable(cached.validity)) stale.push_back(target.backend->object_id(target.path, ObjectKind::listing));

  changed = outside_.unexplained(target, cached, start, std::move(changed), ctx.deadline);
  if (changed.empty()) return;
  // In an object store, RAGFS's own lock files and OpenViking's snapshots also make directories appear. New directories
  // therefore count as an outside change only if they contain something else.
  const bool may_be_own =
      mount_.backend().traits().has_implicit_directories() && are_new_directories(changed, *view, entries);
  if (may_be_own && !has_foreign_content(ctx, changed)) return;
  if (changed.size() > kMaxChangedChildren) changed = {Path(target.path)};
  outside_.announce(cached, changed, ctx.deadline);
}

void ReplyChecker::compare_children(const Context& ctx, const CachePath& target, const std::vector<FileInfo>& entries,
                                    Objects& stale) {
  bool asks_backend = mount_.ages().is_exclusive();
  for (const FileInfo& listed : entries) {
    if (listed.kind != FileKind::file || listed.version_hash == 0) continue;
    const Result<Path> path = Path::join(target.path, listed.name);
    if (!path) continue;
    const CachePath child = mount_.cache_path(*path);
    child.make_current_like(target);
    const std::optional<CacheHit> entry = peek(ctx, child, ObjectKind::file, Reach::memory);
    if (!entry || hash64(entry->envelope.info.version) == listed.version_hash) continue;
    // The listing shows another version than the cached file has, so the file is added to `stale`. An exclusive mount
    // must also report outside changes, and only a request for the file itself can prove one. Send that request for the
    // first such file only, because one report makes all processes revalidate all their entries.
    if (std::exchange(asks_backend, false) && revalidate(ctx, child, *entry) == Revalidation::renewed) continue;
    stale.push_back(child.backend->object_id(child.path, ObjectKind::file));
  }
}

void ReplyChecker::announce_file_if_unexplained(const Context& ctx, const CachePath& target, const CacheHit& entry,
                                                Stamp start) {
  const std::vector<Path> changed = outside_.unexplained(target, entry, start, {Path(target.path)}, ctx.deadline);
  if (!changed.empty()) outside_.announce(entry, changed, ctx.deadline);
}

bool ReplyChecker::has_foreign_content(const Context& ctx, std::vector<Path> directories) const {
  constexpr int kMaxListings = 32;
  for (int i = 0; i < kMaxListings && !directories.empty(); ++i) {
    const Path directory = std::move(directories.back());
    directories.pop_back();
    const Result<std::vector<FileInfo>> entries =
        mount_.backend().read_internal_dir(ctx, directory, {.max_entries = kMaxChangedChildren});
    // Skip a directory that has disappeared. It may have existed only because it held a lock file, now deleted.
    if (!entries && is_absence(entries.error().code)) continue;
    // If the directory has more than kMaxChangedChildren entries (too_large), assume that another program has written
    // some of them. Any other error proves nothing.
    if (!entries) return entries.error().code == ErrorCode::too_large;
    // A directory that exists only because of RAGFS's own files contains those files. An empty directory must therefore
    // have been created on purpose.
    if (entries->empty()) return true;
    for (const FileInfo& entry : *entries) {
      Result<Path> child = Path::join(directory, entry.name);
      if (!child || outside_.is_own_file(*child)) continue;
      if (!entry.is_dir()) return true;
      directories.push_back(*std::move(child));
    }
  }
  return false;
}

void ReplyChecker::mark(const CachePath& target, const Objects& stale) const {
  if (stale.size() > kMaxLogObjects) return outside_.require_revalidation(target.path);
  if (!stale.empty()) target.backend->coordinator->require_revalidation(stale);
}

}  // namespace ragfs
