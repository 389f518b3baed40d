#include "ragfs/cache/read/read_path.h"

#include <string>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/blocks/block_reader.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/prefetch/prefetcher.h"
#include "ragfs/coordination/polling_scope.h"
#include "ragfs/coordination/rules.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// The timeout for asking the backend whether a file that is cached in blocks still has the cached version. The read
// still succeeds if the backend does not answer.
constexpr int64_t kOptionalCheckTimeoutMs = 5'000;

Bytes slice_to_range(Bytes file, uint64_t offset, uint64_t size) {
  return std::move(file).slice(offset, size == 0 ? SIZE_MAX : size);
}

// True if the entry has the version that the caller expects, or if the caller expects none. If not, the read must go to
// the backend instead of failing. The caller may expect the version of an outside change that the cached entry does not
// have yet.
bool has_expected_version(const CacheHit& entry, const ReadRange& range) {
  return range.expected_version.empty() || range.expected_version == entry.envelope.info.version;
}

// Returns the directory `session` of one of OpenViking's accounts if `path` is below it.
std::optional<PathView> former_sessions_above(const MountCacheState& mount, PathView path) {
  if (!mount.is_openviking_storage() || path.depth() <= 2) return std::nullopt;
  const PathView sessions = PathView::from_normal(path.text().substr(0, path.prefix_bytes(2)));
  return sessions.name() == "session" ? std::optional(sessions) : std::nullopt;
}

// True if `path` is in the directory `session` of one of OpenViking's accounts, and `stat_of` shows that directory as
// missing. Such an absence needs no check. Only OpenViking's earliest versions wrote there. Version 0.5.2 merely reads
// there, but does so with about 17 stats in turn whenever it misses a file of a session.
template <typename CachedStatOf>
bool is_in_unused_session_layout(const MountCacheState& mount, PathView path, const CachedStatOf& stat_of) {
  const std::optional<PathView> sessions = former_sessions_above(mount, path);
  if (!sessions) return false;
  const CachedStat info = stat_of(*sessions);
  return info && !*info;
}

Result<bool> existence_of(const Result<FileInfo>& info) {
  if (!info && !is_absence(info.error().code)) return std::unexpected(info.error());
  return info.has_value();
}

}  // namespace

// --- Files ---

Result<Bytes> ReadPath::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size, ReadPurpose purpose) {
  if (std::optional<Bytes> data = try_read(ctx, path, offset, size, purpose)) return *std::move(data);
  // Within a request, EarlyChecker needs the file's version.
  const ReadRange range{.offset = offset, .size = size, .data_only = mount_.request() == nullptr};
  RAGFS_ASSIGN_OR_RETURN(FileContent content, read_blocking(ctx, path, range, purpose));
  return std::move(content.data);
}

Result<FileContent> ReadPath::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  const PollingScope polling(mount_.is_polled(path));
  const ReadPurpose purpose = range.expected_version.empty() ? ReadPurpose::content : ReadPurpose::known_version;
  if (!ctx.bypass.cache && mount_.may_hit(path)) {
    std::optional<CacheHit> hit = try_find_file(path, purpose);
    if (hit && has_expected_version(*hit, range)) return serve(path, {std::move(hit)}, range);
  }
  return read_blocking(ctx, path, range, purpose);
}

std::optional<Bytes> ReadPath::try_read(const Context& ctx, PathView path, uint64_t offset, uint64_t size,
                                        ReadPurpose purpose) {
  if (ctx.bypass.cache || !mount_.may_hit(path)) return std::nullopt;
  const PollingScope polling(mount_.is_polled(path));
  std::optional<Bytes> data =
      mount_.checks_content()
          ? try_find_file(path, purpose).transform([](CacheHit hit) { return std::move(hit).payload(); })
          : try_payload(mount_.cache_path(path));
  if (!data) return std::nullopt;
  if (offset != 0 || size != 0) data = slice_to_range(*std::move(data), offset, size);
  count_served_file(path, *data, /*waited=*/false, /*triggers_prefetch=*/true);
  return data;
}

Result<FileContent> ReadPath::read_blocking(const Context& ctx, PathView path, const ReadRange& range,
                                            ReadPurpose purpose) {
  Result<FileContent> content = fetch_file(ctx, path, range, purpose);
  if (mount_.request() == nullptr) return content;
  const bool is_checked = needs_check(path, purpose) && !ctx.bypass.cache && mount_.serves(path, ObjectKind::file);
  if (content) {
    early_.on_file(path, content->meta, is_checked);
  } else {
    early_.on_error(path, content.error().code, CheckedCall::Kind::read, is_checked);
  }
  return content;
}

Result<FileContent> ReadPath::fetch_file(const Context& ctx, PathView path, const ReadRange& range,
                                         ReadPurpose purpose) {
  const PollingScope polling(mount_.is_polled(path));
  const bool is_checked = needs_check(path, purpose);
  const CachePath target = is_checked ? mount_.checked_path(path) : mount_.cache_path(path);
  if (!mount_.serves(path, ObjectKind::file)) return read_uncached(ctx, target, range);
  if (ctx.bypass.cache) return read_bypassing(ctx, target, range);
  if (is_checked) {
    const bool waited = early_.await(ctx, path, CheckedCall::Kind::read);
    target.skip_lease_wait();
    const bool is_miss = reader_.is_certain_miss(target, ObjectKind::file);
    LookupResult lookup = is_miss ? LookupResult() : reader_.lookup(target, ObjectKind::file, ctx.deadline);
    return read_checked(ctx, target, range, std::move(lookup), /*triggers_prefetch=*/true, waited);
  }

  Found found = find_for_read(ctx, target, range);
  if (found.error) {
    count_miss(path, /*triggers_prefetch=*/false);
    return std::unexpected(*std::move(found.error));
  }
  if (found.entry && found.entry->has_content()) return serve(path, std::move(found), range);
  if (found.entry) return read_blocks(ctx, target, found, range);
  if (is_known_absent(ctx, target) || is_unlisted(ctx, target, found.waited)) {
    return fail_at(ErrorCode::not_found, path);
  }

  count_miss(path, /*triggers_prefetch=*/true);
  return ranges_.load(ctx, target, range);
}

// In an object store, a missing file costs a listing, which only decides between not_found and is_a_directory. For a
// polled file, the cached listing of an ancestor decides that instead, and does so for its missing siblings too. The
// file itself is always requested.
Result<FileContent> ReadPath::read_bypassing(const Context& ctx, const CachePath& target, ReadRange range) {
  mount_.counters().add(CacheCounter::bypass);
  const bool is_poll = mount_.is_openviking_storage() && mount_.is_long_running() && mount_.is_polled(target.path);
  if (!is_poll || !mount_.backend().traits().has_prefix_directories()) return ranges_.load(ctx, target, range);
  Context cached = ctx;
  cached.bypass.cache = false;
  range.is_not_directory = ancestors_.find_absence(cached, target) != Absence::unproven;
  Result<FileContent> content = ranges_.load(ctx, target, range);
  if (!content && content.error().code == ErrorCode::not_found) ancestors_.on_not_found(cached, target);
  return content;
}

Result<FileContent> ReadPath::read_checked(const Context& ctx, const CachePath& target, const ReadRange& range,
                                           LookupResult lookup, bool triggers_prefetch, bool waited) {
  if (lookup.hit && checks_.is_checked(target, *lookup.hit)) {
    if (!lookup.hit->has_content()) return read_blocks(ctx, target, {std::move(lookup.hit), waited}, range);
    return serve(target.path, {std::move(lookup.hit), waited}, range);
  }
  std::optional<CacheHit> entry = lookup.hit ? std::move(lookup.hit) : std::move(lookup.unconfirmed);
  if (!entry && target.make_current(ctx.deadline) && checks_.is_checked_absent(target)) {
    mount_.counters().add(waited ? CacheCounter::file_miss : CacheCounter::negative_hit);
    return fail_at(ErrorCode::not_found, target.path);
  }
  early_.before_check(ctx, target.path, CheckedCall::Kind::read);
  Result<ContentChecker::Checked> checked = checks_.read(ctx, target, range, std::move(entry));
  if (checked && checked->is_cached) {
    count_served_file(target.path, checked->content.data, /*waited=*/true, triggers_prefetch);
  } else {
    count_miss(target.path, triggers_prefetch);
  }
  RAGFS_RETURN_IF_ERROR(checked);
  return std::move(checked->content);
}

std::optional<CacheHit> ReadPath::try_find_checked(PathView path) {
  const CachePath target = mount_.checked_path(path);
  std::optional<CacheHit> hit = reader_.try_lookup(target, ObjectKind::file);
  if (hit && !checks_.is_checked(target, *hit)) hit.reset();
  return hit;
}

std::optional<CacheHit> ReadPath::try_find_file(PathView path, ReadPurpose purpose) {
  const bool is_checked = needs_check(path, purpose);
  std::optional<CacheHit> hit =
      is_checked ? try_find_checked(path) : try_find(mount_.cache_path(path), ObjectKind::file);
  if (hit && mount_.request() != nullptr) early_.on_file(path, hit->meta(), is_checked);
  return hit;
}

// Reads a path whose content is not cached. In the subtrees of the setting `negative_only_prefixes`, the result "not
// found" is still cached.
Result<FileContent> ReadPath::read_uncached(const Context& ctx, const CachePath& target, const ReadRange& range) {
  mount_.counters().add(CacheCounter::bypass);
  const auto read_backend = [&] { return mount_.backend().read_range(ctx, target.path, range); };
  if (!mount_.policy().has_negative_only() || !mount_.uses_cache() || mount_.checks_content(target.path)) {
    return read_backend();
  }
  const CacheDecision policy = mount_.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (policy.negative_ttl_ms == 0) return read_backend();
  if (policy.may_hit && is_known_absent(ctx, target)) return fail_at(ErrorCode::not_found, target.path);
  return fills_.read_caching_absence(ctx, target, policy.negative_ttl_ms, read_backend);
}

ReadPath::Found ReadPath::find_for_read(const Context& ctx, const CachePath& target, const ReadRange& range) {
  if (reader_.is_certain_miss(target, ObjectKind::file)) return Found();
  LookupResult lookup = reader_.lookup(target, ObjectKind::file, ctx.deadline);
  // A caller that reads a large file in parts passes the version of the first part as `expected_version`. It wants that
  // version, so do not ask the backend whether the version is still current. Otherwise a mount without a usable log,
  // which revalidates every hit, would send one request for each part.
  if (lookup.unconfirmed && !lookup.unconfirmed->has_content() && !range.expected_version.empty()) {
    lookup.hit.swap(lookup.unconfirmed);
  }
  Found found = accept(ctx, target, std::move(lookup));
  if (found.entry && !has_expected_version(*found.entry, range)) found.entry.reset();
  return found;
}

FileContent ReadPath::serve(PathView path, Found found, const ReadRange& range) {
  RAGFS_DCHECK(found.entry && found.entry->has_content());
  FileContent content;
  if (!range.data_only) content.meta = found.entry->meta();
  content.data = slice_to_range(std::move(*found.entry).payload(), range.offset, range.size);
  count_served_file(path, content.data, found.waited, /*triggers_prefetch=*/true);
  return content;
}

Result<FileContent> ReadPath::read_blocks(const Context& ctx, const CachePath& target, const Found& found,
                                          const ReadRange& range) {
  const auto load = [&] {
    count_miss(target.path, /*triggers_prefetch=*/false);
    return ranges_.load(ctx, target, range);
  };
  FileMeta meta = found.entry->meta();
  // Read the backend if this mount's settings do not allow blocks for the file. The entry, which holds only the file's
  // attributes, may have been stored by a process with other settings.
  if (!FileBlocks::applies_to(mount_, meta)) return load();

  ReadRange wanted = range;
  const bool was_revalidated = found.waited && !target.waited_for_lease();
  if (was_revalidated) wanted.following_bytes = 0;
  Result<BlockRead> read = blocks_.read(ctx, target, wanted, {.meta = std::move(meta)});
  if (read && read->needs_version_check) {
    if (is_version_gone(ctx, target, read->content.meta.version)) return load();
    read->waited = true;
  }
  if (read) {
    mount_.counters().add(found.waited || read->waited ? CacheCounter::file_miss : CacheCounter::file_hit);
    return std::move(read->content);
  }
  const bool was_replaced = read.error().code == ErrorCode::stale_handle;
  if (was_replaced && range.expected_version.empty()) return load();
  mount_.counters().add(CacheCounter::file_miss);
  return std::unexpected(std::move(read.error()));
}

// True if the backend shows that the file no longer has `version`, or denies access to the file. Returns false if the
// backend does not answer, so that the read succeeds with the cached blocks, which may be all that the caller needs.
bool ReadPath::is_version_gone(const Context& ctx, const CachePath& target, std::string_view version) {
  Context bounded = ctx;
  bounded.deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kOptionalCheckTimeoutMs));
  // This flag makes ReplyChecker also compare the backend's reply with the entry in a remote provider, and not only
  // with the entries in memory.
  bounded.bypass.cache = true;
  const FlaggedResult<std::string> current = replies_.version(bounded, target);
  if (current) return *current != version;
  const ErrorCode code = current.error().code;
  return is_absence(code) || code == ErrorCode::is_a_directory || code == ErrorCode::permission_denied;
}

Result<Bytes> ReadPath::load_file(const Context& ctx, const CachePath& target) {
  RAGFS_ASSIGN_OR_RETURN(FileContent content, ranges_.load(ctx, target, {}));
  return std::move(content.data);
}

// --- Lookups ---

// Force inlining, because every hit in memory runs this function. The compiler's own limits would leave several calls
// in it.
[[gnu::flatten]] std::optional<Bytes> ReadPath::try_payload(const CachePath& target) {
  Validity validity = Validity::valid;
  std::optional<Bytes> payload = reader_.try_payload(target, ObjectKind::file, validity);
  if (validity == Validity::revalidate_after_serving) mount_.check_later(target.path, ObjectKind::file);
  return payload;
}

std::optional<CacheHit> ReadPath::try_find(const CachePath& target, ObjectKind kind) {
  std::optional<CacheHit> hit = reader_.try_lookup(target, kind);
  if (hit) mount_.on_served(target.path, *hit);
  return hit;
}

ReadPath::Found ReadPath::find_file(const Context& ctx, const CachePath& target) {
  if (reader_.is_certain_miss(target, ObjectKind::file)) return {};
  Found found = find(ctx, target, ObjectKind::file);
  if (found.entry && !found.entry->has_content()) found.entry.reset();
  return found;
}

ReadPath::Found ReadPath::find(const Context& ctx, const CachePath& target, ObjectKind kind) {
  return accept(ctx, target, reader_.lookup(target, kind, ctx.deadline));
}

ReadPath::Found ReadPath::accept(const Context& ctx, const CachePath& target, LookupResult lookup) {
  const bool waited = await_prefetch(ctx, target, lookup);
  if (lookup.unconfirmed) return revalidate(ctx, target, *std::move(lookup.unconfirmed));
  if (lookup.hit) mount_.on_served(target.path, *lookup.hit);
  return {std::move(lookup.hit), waited || target.waited_for_lease()};
}

bool ReadPath::await_prefetch(const Context& ctx, const CachePath& target, LookupResult& lookup) {
  const bool is_old_file = lookup.unconfirmed && lookup.unconfirmed->envelope.info.kind == ObjectKind::file;
  if (!is_old_file || prefetcher_ == nullptr) return false;
  if (!prefetcher_->await_revalidation(target.path, ctx.deadline)) return false;
  lookup = reader_.lookup(target, ObjectKind::file, ctx.deadline);
  return true;
}

ReadPath::Found ReadPath::revalidate(const Context& ctx, const CachePath& target, CacheHit entry) {
  RAGFS_DCHECK(needs_revalidation(entry.validity));
  if (!rule_enabled(Rule::kRevalidate)) return {std::move(entry)};
  Found found{.waited = target.waited_for_lease()};
  // A listing cannot be revalidated here, so it is a miss. Only a scan can confirm the version of a listing.
  if (entry.envelope.info.kind != ObjectKind::file) return found;

  bool is_current = false;
  if (const std::optional<ListedVersion> listed = listed_version(ctx, target)) {
    is_current = fills_.renew(ctx, mount_, target, entry, listed->version_hash, listed->start, ObjectKind::listing);
    if (is_current && target.confirmations->needs_access_check(target, entry.envelope.info)) {
      mount_.check_later(target.path, ObjectKind::file);
    }
  } else {
    const Result<Revalidation> checked = replies_.revalidate(ctx, target, entry);
    is_current = checked == Revalidation::renewed;
    found.waited = true;
    if (!checked && checked.error().code == ErrorCode::timeout) found.error = checked.error();
    if (checked == Revalidation::removed && mount_.backend().traits().has_prefix_directories()) {
      found.error = fail_at(ErrorCode::not_found, target.path).error();
    }
  }
  if (is_current) found.entry = std::move(entry);
  return found;
}

// A valid listing has the file's current version, because every mutation of the file invalidates the listing.
std::optional<ReadPath::ListedVersion> ReadPath::listed_version(const Context& ctx, const CachePath& target) {
  const PathView path = target.path;
  // Use the listing only if this process keeps entries in its memory. Getting a listing from a remote provider may cost
  // more than asking the backend for one version.
  const bool is_cheap = mount_.backend().traits().guarantees.listings_include_versions && reader_.has_memory_tier();
  if (!is_cheap || path.is_root() || !mount_.serves(path.parent(), ObjectKind::listing)) return std::nullopt;
  if (!target.make_current(ctx.deadline)) return std::nullopt;
  const std::optional<CacheHit> listing =
      reader_.lookup(mount_.cache_path(path.parent()), ObjectKind::listing, ctx.deadline).hit;
  if (!listing || listing->needs_revalidation_after_serving()) return std::nullopt;
  const CachedStat listed = stat_from_listing(path, *listing);
  if (!listed || !*listed || (*listed)->kind != FileKind::file || (*listed)->version_hash == 0) return std::nullopt;
  const ReadStart start{stamp_of(listing->envelope.info), listing->envelope.info.filled_at_ns};
  // If the listing revalidates the file, the file's entry gets the listing's stamp. Do not use the listing if the log
  // has a change or a mark for the file after that stamp, because the entry would still not be valid.
  if (target.check_entry(ObjectKind::file, start.stamp) != Validity::valid) return std::nullopt;
  return ListedVersion{(*listed)->version_hash, start};
}

bool ReadPath::is_known_absent(const Context& ctx, const CachePath& target) {
  if (!reader_.is_known_absent(target, ctx.deadline)) return false;
  mount_.counters().add(target.waited_for_lease() ? CacheCounter::file_miss : CacheCounter::negative_hit);
  return true;
}

bool ReadPath::is_unlisted(const Context& ctx, const CachePath& target, bool waited, CacheCounter miss) {
  const Absence absence = ancestors_.find_absence(ctx, target);
  if (absence == Absence::unproven) return false;
  const bool is_hit = absence == Absence::cached && !waited && !target.waited_for_lease();
  mount_.counters().add(is_hit ? CacheCounter::negative_hit : miss);
  return true;
}

bool ReadPath::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  if (call == ReadCall::read && mount_.checks_content(path)) return false;
  const PollingScope polling(mount_.is_polled(path));
  if (!may_answer_stat(ctx, path)) return false;
  const CachePath target = mount_.cache_path(path);
  if (!ancestors_.try_not_found(target)) return false;
  const auto stat_of = [&](PathView dir) { return ancestors_.try_stat(dir); };
  if (call == ReadCall::stat && !trusts_missing(target) && !is_in_unused_session_layout(mount_, path, stat_of)) {
    return false;
  }
  mount_.counters().add(call == ReadCall::stat ? CacheCounter::stat_hit : CacheCounter::negative_hit);
  if (mount_.request() == nullptr) return true;
  if (call == ReadCall::stat) {
    report_stat_error(ctx, path, ErrorCode::not_found);
  } else {
    early_.on_error(path, ErrorCode::not_found, CheckedCall::Kind::read, /*is_checked=*/false);
  }
  return true;
}

void ReadPath::count_served_file(PathView path, const Bytes& payload, bool waited, bool triggers_prefetch) {
  mount_.counters().add(waited ? CacheCounter::file_miss : CacheCounter::file_hit);
  mount_.counters().add(CacheCounter::bytes_from_cache, payload.size());
  mount_.track_read(path, ObjectKind::file);
  if (prefetcher_ != nullptr) [[unlikely]] {
    prefetcher_->on_hit(path, payload, triggers_prefetch);
  }
}

void ReadPath::count_miss(PathView path, bool triggers_prefetch) {
  mount_.counters().add(CacheCounter::file_miss);
  if (prefetcher_ != nullptr) [[unlikely]] {
    prefetcher_->on_miss(path, triggers_prefetch);
  }
  mount_.track_read(path, ObjectKind::file);
}

// --- Listings ---

Result<std::vector<FileInfo>> ReadPath::read_dir(const Context& ctx, PathView path, bool triggers_prefetch,
                                                 const ReadDirOptions& options) {
  Result<std::vector<FileInfo>> entries = fetch_entries(ctx, path, triggers_prefetch, options);
  if (entries) {
    early_.on_listing(path, *entries);
  } else {
    early_.on_listing_error(path, entries.error().code);
  }
  return entries;
}

Result<std::vector<FileInfo>> ReadPath::fetch_entries(const Context& ctx, PathView path, bool triggers_prefetch,
                                                      const ReadDirOptions& options) {
  if (!mount_.serves(path, ObjectKind::listing)) {
    mount_.counters().add(CacheCounter::bypass);
    Result<std::vector<FileInfo>> entries = mount_.backend().read_dir(ctx, path, options);
    if (entries) std::erase_if(*entries, [](const FileInfo& entry) { return is_lock_file_name(entry.name); });
    return entries;
  }
  const PollingScope polling(mount_.is_polled(path));
  // Ignore `options` and read the complete listing, because it is cached and shared with other callers.
  RAGFS_ASSIGN_OR_RETURN(SharedListing listing, list(ctx, path));
  if (prefetcher_ != nullptr && triggers_prefetch && !ctx.bypass.cache) {
    prefetcher_->on_listing(path, listing, options);
  }
  return *listing;
}

std::optional<std::vector<FileInfo>> ReadPath::try_read_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options) {
  if (ctx.bypass.cache || !mount_.serves(path, ObjectKind::listing)) return std::nullopt;
  const PollingScope polling(mount_.is_polled(path));
  const std::optional<CacheHit> hit = try_find(mount_.cache_path(path), ObjectKind::listing);
  if (!hit) return std::nullopt;
  const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload);
  if (!view || view->size() > options.max_entries) return std::nullopt;
  mount_.track_read(path, ObjectKind::listing);
  count_served_listing(path);
  std::vector<FileInfo> entries = view->entries();
  if (prefetcher_ != nullptr) {
    prefetcher_->on_listing(path, std::make_shared<const std::vector<FileInfo>>(entries), options);
  }
  early_.on_listing(path, entries);
  return entries;
}

Result<SharedListing> ReadPath::list(const Context& ctx, PathView path) {
  const CachePath target = mount_.cache_path(path);
  if (ctx.bypass.cache) {
    mount_.counters().add(CacheCounter::bypass);
    return replies_.read_dir(ctx, target);
  }
  mount_.track_read(path, ObjectKind::listing);
  if (const Found found = find(ctx, target, ObjectKind::listing); found.entry) {
    if (const auto view = ListingView::parse(found.entry->envelope.payload)) {
      count_served_listing(path, found.waited);
      return std::make_shared<const std::vector<FileInfo>>(view->entries());
    }
  }
  return load_listing(ctx, target);
}

Result<SharedListing> ReadPath::load_listing(const Context& ctx, const CachePath& target) {
  // Test the kind `file`, although the caller wants a listing, because "not found" also says that no file has this
  // path. That must always come from the backend for names that are never cached as files, such as a queue's `enqueue`.
  const bool caches_absence = mount_.serves(target.path, ObjectKind::file);
  if (caches_absence && is_unlisted(ctx, target, /*waited=*/false, CacheCounter::directory_miss)) {
    return fail_at(ErrorCode::not_found, target.path);
  }
  if (std::optional<RecheckedListing> rechecked = fills_.recheck_listing(ctx, mount_, target, &directories_)) {
    count_served_listing(target.path, rechecked->waited);
    return std::make_shared<const std::vector<FileInfo>>(std::move(rechecked->entries));
  }
  mount_.counters().add(CacheCounter::directory_miss);
  if (prefetcher_ != nullptr) prefetcher_->on_listing_miss(target.path);
  Result<SharedListing> listing = replies_.read_dir(ctx, target);
  const bool is_absent = !listing && listing.error().code == ErrorCode::not_found;
  if (is_absent && caches_absence) ancestors_.on_not_found(ctx, target);
  return listing;
}

void ReadPath::count_served_listing(PathView path, bool waited) {
  mount_.counters().add(waited ? CacheCounter::directory_miss : CacheCounter::directory_hit);
  if (prefetcher_ != nullptr) prefetcher_->on_listing_hit(path);
}

// --- Stat ---

FileInfo ReadPath::stat_from_file(PathView path, const CacheHit& file) {
  const EnvelopeInfo& info = file.envelope.info;
  return FileInfo{.name = std::string(path.name()),
                  .size = info.size,
                  .mode = info.mode,
                  .mtime_ns = info.mtime_ns,
                  .kind = FileKind::file,
                  .version_hash = info.version.empty() ? 0 : hash64(info.version)};
}

ReadPath::FoundStat ReadPath::stat_from_cache(const Context& ctx, const CachePath& target) {
  if (!may_answer_stat(ctx, target.path)) return {};
  LookupResult lookup = reader_.lookup(target, ObjectKind::file, ctx.deadline);
  const bool waited = await_prefetch(ctx, target, lookup);
  // In an object store, a version check and a stat are the same request, so send it once even if the file has changed.
  if (lookup.unconfirmed && mount_.backend().traits().has_prefix_directories() && !listed_version(ctx, target)) {
    Result<FileInfo> info = replies_.revalidate_by_stat(ctx, target, *lookup.unconfirmed);
    if (!info && info.error().code != ErrorCode::not_found) return {std::nullopt, true, info.error()};
    return {CachedStat(std::in_place, std::move(info)), true};
  }
  Found file = accept(ctx, target, std::move(lookup));
  file.waited = file.waited || waited;
  if (file.error && file.error->code == ErrorCode::timeout) return {std::nullopt, file.waited, file.error};
  if (file.error) return {CachedStat(std::in_place, std::unexpected(*file.error)), file.waited};
  if (file.entry) return {CachedStat(std::in_place, stat_from_file(target.path, *file.entry)), file.waited};
  FoundStat listed{ancestors_.find(ctx, target), file.waited};
  const auto stat_of = [&](PathView dir) { return ancestors_.find(ctx, mount_.cache_path(dir)); };
  listed.needs_check = needs_check(target, listed.answer) && !is_in_unused_session_layout(mount_, target.path, stat_of);
  return listed;
}

std::optional<FileInfo> ReadPath::try_stat(const Context& ctx, PathView path) {
  if (!may_answer_stat(ctx, path)) return std::nullopt;
  const PollingScope polling(mount_.is_polled(path));
  const std::optional<CacheHit> file = try_find(mount_.cache_path(path), ObjectKind::file);
  CachedStat cached = file ? CachedStat(std::in_place, stat_from_file(path, *file)) : ancestors_.try_stat(path);
  if (!cached || !*cached) return std::nullopt;
  mount_.counters().add(CacheCounter::stat_hit);
  early_.on_stat(path, **cached);
  return **std::move(cached);
}

Result<FileInfo> ReadPath::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = find_or_load_stat(ctx, path);
  if (info) {
    early_.on_stat(path, *info);
  } else if (mount_.request() != nullptr) {
    report_stat_error(ctx, path, info.error().code);
  }
  return info;
}

void ReadPath::report_stat_error(const Context& ctx, PathView path, ErrorCode code) {
  const bool is_checked =
      may_answer_stat(ctx, path) && mount_.checks_content(path) && !former_sessions_above(mount_, path);
  early_.on_error(path, code, CheckedCall::Kind::stat, is_checked);
}

Result<FileInfo> ReadPath::find_or_load_stat(const Context& ctx, PathView path) {
  const PollingScope polling(mount_.is_polled(path));
  const bool waited = !ctx.bypass.cache && early_.await(ctx, path, CheckedCall::Kind::stat);
  const CachePath target = mount_.cache_path(path);
  FoundStat cached = stat_from_cache(ctx, target);
  if (cached.failure) return std::unexpected(*std::move(cached.failure));
  if (!cached.answer) return load_stat(ctx, path);
  if (cached.needs_check) return check_missing(ctx, target);
  count_served_stat(cached.waited || waited);
  return *std::move(cached.answer);
}

Result<FileInfo> ReadPath::check_missing(const Context& ctx, const CachePath& target) {
  mount_.counters().add(CacheCounter::stat_miss);
  early_.before_check(ctx, target.path, CheckedCall::Kind::stat);
  return checks_.stat(ctx, target);
}

CachedStat ReadPath::fetch_stat(const Context& ctx, const CachePath& target) {
  if (!mount_.checks_content(target.path)) return ancestors_.fetch(ctx, target).answer;
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  FetchedStat fetched = ancestors_.fetch(ctx, target);
  if (!needs_check(target, fetched.answer)) return std::move(fetched.answer);
  const auto stat_of = [&](PathView dir) { return ancestors_.find(ctx, mount_.cache_path(dir)); };
  if (fetched.is_current) {
    ContentChecker::add_missing(target, start);
  } else if (!is_in_unused_session_layout(mount_, target.path, stat_of)) {
    return CachedStat(std::in_place, checks_.stat(ctx, target));
  }
  return std::move(fetched.answer);
}

Result<FileInfo> ReadPath::load_stat(const Context& ctx, PathView path) {
  mount_.counters().add(ctx.bypass.cache ? CacheCounter::bypass : CacheCounter::stat_miss);
  const CachePath target = mount_.cache_path(path);
  if (may_answer_stat(ctx, path)) {
    if (CachedStat listed = fetch_stat(ctx, target)) return *std::move(listed);
  } else if (path.is_root()) {
    // For the root, skip ReplyChecker, which compares the backend's replies with the cache. It may wait for the log,
    // and would find nothing, because no cached entry can contradict a stat of the root.
    return mount_.backend().stat(ctx, path);
  }
  return replies_.stat(ctx, target);
}

Result<bool> ReadPath::exists(const Context& ctx, PathView path) {
  const PollingScope polling(mount_.is_polled(path));
  if (path.is_root() && may_answer_stat(ctx, path)) {
    RAGFS_RETURN_IF_ERROR(stat(ctx, path));  // Unlike the backend's exists(), stat() fills the cache.
    return true;
  }
  const CachePath target = mount_.cache_path(path);
  const FoundStat cached = stat_from_cache(ctx, target);
  if (cached.failure) return std::unexpected(*cached.failure);
  if (cached.needs_check) return existence_of(check_missing(ctx, target));
  if (cached.answer) {
    count_served_stat(cached.waited);
    return cached.answer->has_value();
  }
  mount_.counters().add(ctx.bypass.cache ? CacheCounter::bypass : CacheCounter::stat_miss);
  if (may_answer_stat(ctx, path)) {
    if (const CachedStat listed = fetch_stat(ctx, target)) return existence_of(*listed);
  }
  return replies_.exists(ctx, target);
}

bool ReadPath::is_known_directory(const Context& ctx, PathView path) {
  if (!ancestors_.lists_at_first_miss() || !may_describe(ctx, path, ObjectKind::listing)) return false;
  const CachePath target = mount_.cache_path(path);
  // This call must precede directories_.validity_of() below. If find() sees the directory in a cached listing, it adds
  // the directory to `directories_`.
  const CachedStat listed = ancestors_.find(ctx, target);
  if (listed && *listed && (*listed)->is_dir()) {
    if (!mount_.ages().is_exclusive() || directories_.validity_of(path) == Validity::valid) return true;
  } else {
    const std::optional<CacheHit> listing = reader_.lookup(target, ObjectKind::listing, ctx.deadline).hit;
    if (!listing) return false;
    if (!listing->needs_revalidation_after_serving()) return true;
  }
  // The cache shows a directory, but that entry needs a revalidation, so ask the backend. Returning false instead would
  // make the caller run a mutation to create the directory, which would invalidate the listings above it.
  const Result<FileInfo> info = replies_.stat(ctx, target);
  return info && info->is_dir();
}

}  // namespace ragfs
