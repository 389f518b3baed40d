#include "ragfs/cache/read_path.h"

#include <algorithm>
#include <string>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/cache/blocks/block_reader.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/prefetch/read_ahead.h"
#include "ragfs/cache/read_after_stat.h"
#include "ragfs/cache/verifier.h"
#include "ragfs/coordination/rules.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr int64_t kResponseTimeoutMs = 5'000;
constexpr uint64_t kMaxRangeFillBytes = 1 << 20;  // a range miss reads at most this much more than was requested

// Both return the data, and store the rest unless `details` is nullptr.
std::optional<Bytes> data_of_hit(std::optional<CacheHit> hit, FileContent* details) {
  if (!hit) return std::nullopt;
  if (details != nullptr) details->meta = hit->meta();
  return std::move(*hit).payload();
}

Result<Bytes> data_of_file(Result<FileContent> content, FileContent* details) {
  if (!content) return std::unexpected(std::move(content.error()));
  Bytes data = std::move(content->data);
  if (details != nullptr) *details = *std::move(content);
  return data;
}

// The key of the hint that a range of this file cannot fill the cache.
uint64_t unfillable_hint(const CachePath& target) { return mix64(target.absence_id() + kMaxRangeFillBytes); }

template <typename T>
bool is_not_found(const Result<T>& result) {
  return !result && result.error().code == ErrorCode::not_found;
}

}  // namespace

// --- Files ---

Result<Bytes> ReadPath::read(const Context& ctx, PathView path, const ReadRange& range, FileContent* details) {
  const CachePath target = mount_.cache_path(path);
  // Try this process's memory first. try_payload() is faster than try_find(), but returns no metadata.
  // A hit needs only may_hit(). The slower serves() also rejects lock and control files, which are never stored.
  std::optional<Bytes> data = ctx.bypass_cache || !mount_.may_hit(path) ? std::nullopt
                              : details == nullptr                      ? try_payload(target)
                                                   : data_of_hit(try_find(target, ObjectKind::file), details);
  if (!data && !mount_.serves(path)) return read_uncached(ctx, target, range, details);
  if (ctx.bypass_cache) {
    mount_.counters().add(CacheCounter::bypass);
  } else {
    if (!data && !reader_.is_certain_miss(target, ObjectKind::file)) {
      if (auto ok = check_responsive(ctx, target); !ok) return std::unexpected(std::move(ok.error()));
      std::optional<CacheHit> hit = find_for_read(ctx, target, range);
      if (hit && !hit->has_content()) return data_of_file(read_blocks(ctx, target, range, hit->meta()), details);
      data = data_of_hit(std::move(hit), details);
    }
    // The caller may know of an outside change that the entry lacks, so only the backend can reject its version.
    if (details != nullptr && data && !check_expected_version(path, range, details->meta.version)) data.reset();
    if (data && verifier_.accepts_hit(ctx, path)) {  // a sample of hits is compared with the backend
      if (!range.is_whole()) data = std::move(*data).slice(range.offset, range.size == 0 ? SIZE_MAX : range.size);
      if (ReadAfterStat::stat_has_waited()) target.waited_for_backend = true;
      count_hit(target, *data, /*triggers_read_ahead=*/true);
      return *std::move(data);
    }
    if (is_known_absent(ctx, target) || is_unlisted(ctx, target)) return fail_at(ErrorCode::not_found, path);
    count_miss(path, /*triggers_read_ahead=*/true);
  }
  return data_of_file(load_range(ctx, target, range), details);
}

Result<FileContent> ReadPath::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  FileContent content;
  Result<Bytes> data = read(ctx, path, range, &content);
  if (!data) return std::unexpected(std::move(data.error()));
  content.data = *std::move(data);
  return content;
}

std::optional<Bytes> ReadPath::try_read(const Context& ctx, PathView path) {
  if (ctx.bypass_cache || !mount_.may_hit(path)) return std::nullopt;
  const CachePath target = mount_.cache_path(path);
  std::optional<Bytes> data = try_payload(target);
  if (data && verifier_.defers_hit()) data.reset();  // sampled: the comparison would block, so report a miss
  if (data) count_hit(target, *data, /*triggers_read_ahead=*/true);
  return data;
}

// Reads a path whose content is not cached. Below `negative_only_prefixes`, "not found" is still cached.
Result<Bytes> ReadPath::read_uncached(const Context& ctx, const CachePath& target, const ReadRange& range,
                                      FileContent* details) {
  mount_.counters().add(CacheCounter::bypass);
  const auto read_backend = [&] {
    return details == nullptr ? mount_.backend().read(ctx, target.path, range.offset, range.size)
                              : data_of_file(mount_.backend().read_range(ctx, target.path, range), details);
  };
  if (!mount_.policy().has_negative_only() || !mount_.uses_cache()) return read_backend();
  const CacheDecision policy = mount_.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (policy.negative_ttl_ms == 0) return read_backend();
  if (policy.may_hit && is_known_absent(ctx, target)) return fail_at(ErrorCode::not_found, target.path);
  return fills_.read_caching_absence(ctx, target, policy.negative_ttl_ms, read_backend);
}

// A caller that names the version of a large file has found it with an earlier read. Revalidating each further part
// would cost a mount without a log one request per part.
std::optional<CacheHit> ReadPath::find_for_read(const Context& ctx, const CachePath& target, const ReadRange& range) {
  LookupResult found = reader_.lookup(target, ObjectKind::file, ctx.deadline);
  std::optional<CacheHit>& entry = found.hit ? found.hit : found.unconfirmed;
  if (entry && !entry->has_content() && !range.expected_version.empty()) return std::move(entry);
  return accept(ctx, target, std::move(found));
}

Result<FileContent> ReadPath::read_blocks(const Context& ctx, const CachePath& target, const ReadRange& range,
                                          FileMeta meta) {
  // The entry may come from a process with other settings.
  if (FileBlocks::applies_to(mount_, meta) && check_expected_version(target.path, range, meta.version) &&
      verifier_.accepts_hit(ctx, target.path)) {
    Result<FileContent> content = blocks_.read(ctx, target, range, {.meta = std::move(meta)});
    if (content || content.error().code != ErrorCode::stale_handle || !range.expected_version.empty()) {
      if (!content || ReadAfterStat::stat_has_waited()) target.waited_for_backend = true;
      count_answer(target, CacheCounter::file_hit, CacheCounter::file_miss);
      return content;
    }
  }
  count_miss(target.path, /*triggers_read_ahead=*/false);
  return load_range(ctx, target, range);
}

Result<Bytes> ReadPath::load_file(const Context& ctx, const CachePath& target) {
  return data_of_file(load_range(ctx, target, {}), nullptr);
}

// Asking for the size first would cost a request, so a range is extended to cover any small file, and to whole blocks.
// The result may end before `range` does: the rest is read in parallel once the version is known.
std::optional<ReadRange> ReadPath::range_to_fill(const Context& ctx, const CachePath& target, const ReadRange& range) {
  constexpr uint64_t kMaxBytes = uint64_t{1} << 62;  // no file is larger, and sums cannot overflow
  const BlockConfig& blocks = mount_.blocks();
  const std::optional<ReadRange> unchanged = range.is_whole() ? std::optional(ReadRange()) : std::nullopt;
  if (ctx.bypass_cache || (range.is_whole() && !blocks.enabled())) return unchanged;
  const CacheDecision policy = mount_.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (!policy.may_fill || range.offset >= kMaxBytes || hints_.get(unfillable_hint(target)) != 0) return unchanged;

  const uint64_t small_bytes = std::min(kMaxRangeFillBytes, policy.max_bytes);
  const CachedStat listed = target.path.is_root() ? std::nullopt : ancestors_.try_stat(target.path);
  const bool is_listed = listed && *listed;
  const bool is_large = is_listed && (*listed)->size > small_bytes;
  const bool may_be_small = !is_large && range.offset < small_bytes;
  Extent extent{range.offset, range.size == 0 ? kMaxBytes : range.offset + std::min(range.size, kMaxBytes)};
  if (may_be_small) extent = {0, std::max(extent.end, small_bytes)};
  if (!blocks.enabled()) {
    return may_be_small ? std::optional(ReadRange{.size = extent.end >= kMaxBytes ? 0 : extent.end}) : std::nullopt;
  }
  // A whole read can join a prefetch. It also saves a request for an empty object, of which S3 sends no range.
  if (may_be_small && (is_listed || range.is_whole())) return ReadRange();
  extent = extent.aligned(blocks.block_bytes);
  const uint64_t max_bytes = std::max(blocks.first_request_bytes(), policy.max_bytes);
  return ReadRange{.offset = extent.begin, .size = std::min(extent.size(), max_bytes)};
}

Result<FileContent> ReadPath::load_range(const Context& ctx, const CachePath& target, const ReadRange& range) {
  // One request always yields one version, so this is also the way to read a file that keeps changing.
  const auto read_exactly = [&] { return mount_.backend().read_range(ctx, target.path, range); };
  const std::optional<ReadRange> filled = range_to_fill(ctx, target, range);
  if (!filled) return read_exactly();
  Result<FileContent> content = fills_.read_file(ctx, mount_, target, *filled);
  if (is_not_found(content) && !ctx.bypass_cache) ancestors_.on_not_found(ctx, target);
  // A flight may be older than an outside change that the caller knows of.
  if (content && !check_expected_version(target.path, range, content->meta.version)) return read_exactly();
  if (range.is_whole() && filled->is_whole()) return content;

  // A local file that grows all the time, such as a log, has no snapshot of that length.
  if (!content && content.error().code == ErrorCode::io && !is_remote(mount_.backend().traits())) {
    if (!mount_.blocks().enabled()) hints_.set(unfillable_hint(target), 1);
    return read_exactly();
  }
  if (!content) return content;
  const uint64_t filled_bytes = content->data.size();
  content->data = content->data.slice(range.offset - filled->offset, range.size == 0 ? SIZE_MAX : range.size);
  if (FileBlocks::applies_to(mount_, content->meta)) {
    content = blocks_.read(ctx, target, range, *std::move(content));
    return content || content.error().code != ErrorCode::stale_handle ? content : read_exactly();
  }
  const uint64_t small_bytes = std::min(kMaxRangeFillBytes, mount_.policy().config().max_file_size_bytes);
  if (content->meta.size > small_bytes || !content->meta.cacheable) hints_.set(unfillable_hint(target), 1);
  const bool is_at_end = filled->offset + filled_bytes >= content->meta.size;
  if (!is_at_end && (range.size == 0 || content->data.size() < range.size)) return read_exactly();
  // A few bytes must not keep the whole buffer alive.
  if (content->data.size() < filled_bytes / 2) content->data = Bytes::copy(content->data.view());
  return content;
}

Result<void> ReadPath::check_responsive(const Context& ctx, const CachePath& target) {
  if (!is_remote(mount_.backend().traits()) || ctx.bypass_cache || !mount_.serves(target.path)) return {};
  if (target.make_current(ctx.deadline) || !mount_.identity()->coordinator->is_record_overdue()) return {};
  Context bounded = ctx;
  bounded.deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kResponseTimeoutMs));
  // Any answer is enough, but the root needs no request.
  const auto version =
      mount_.backend().version(bounded, target.path.is_root() ? PathView::from_normal("/probe") : target.path);
  if (version || version.error().code != ErrorCode::timeout) return {};
  if (!mount_.identity()->coordinator->is_record_overdue()) return {};  // it has arrived, so the backend is only slow
  return fail(ErrorCode::timeout,
              "the backend does not respond, so cached content cannot be confirmed: " + version.error().message);
}

// --- Lookups ---

// Every memory hit runs this, and the compiler's inlining limits would leave several calls in it.
[[gnu::flatten]] std::optional<Bytes> ReadPath::try_payload(const CachePath& target) {
  int64_t filled_at_ns = 0;
  std::optional<Bytes> payload = reader_.try_payload(target, ObjectKind::file, filled_at_ns);
  if (payload && mount_.is_due_for_revalidation(filled_at_ns)) payload.reset();
  return payload;
}

std::optional<CacheHit> ReadPath::try_find(const CachePath& target, ObjectKind kind) {
  std::optional<CacheHit> hit = reader_.try_lookup(target, kind);
  if (hit && mount_.is_due_for_revalidation(hit->envelope.info.filled_at_ns)) hit.reset();
  return hit;
}

std::optional<CacheHit> ReadPath::find_file(const Context& ctx, const CachePath& target) {
  if (reader_.is_certain_miss(target, ObjectKind::file)) return std::nullopt;
  std::optional<CacheHit> hit = find(ctx, target, ObjectKind::file);
  if (hit && !hit->has_content()) hit.reset();
  return hit;
}

std::optional<CacheHit> ReadPath::find(const Context& ctx, const CachePath& target, ObjectKind kind) {
  return accept(ctx, target, reader_.lookup(target, kind, ctx.deadline));
}

bool ReadPath::needs_revalidation(const LookupResult& found) const {
  return found.hit ? mount_.is_due_for_revalidation(found.hit->envelope.info.filled_at_ns)
                   : found.unconfirmed.has_value();
}

std::optional<CacheHit> ReadPath::accept(const Context& ctx, const CachePath& target, LookupResult found) {
  std::optional<CacheHit>& entry = found.hit ? found.hit : found.unconfirmed;
  if (needs_revalidation(found) && rule_enabled(Rule::kRevalidate)) {
    if (entry->envelope.info.kind != ObjectKind::file) return std::nullopt;  // only a scan confirms a listing
    if (!fills_.revalidate(ctx, mount_, target, *entry, listed_version(ctx, target))) return std::nullopt;
  }
  return std::move(entry);
}

// A valid listing has the file's current version, because every mutation of the file invalidates the listing.
std::optional<ListedVersion> ReadPath::listed_version(const Context& ctx, const CachePath& target) {
  const PathView path = target.path;
  // Fetching a listing from a remote provider may cost more than asking the backend for one version.
  const bool is_cheap = mount_.backend().traits().listings_include_versions && reader_.has_memory_tier();
  if (!is_cheap || path.is_root() || !mount_.serves(path.parent())) return std::nullopt;
  if (!target.make_current(ctx.deadline)) return std::nullopt;
  const std::optional<CacheHit> listing = find(ctx, mount_.cache_path(path.parent()), ObjectKind::listing);
  const CachedStat listed = listing ? stat_from_listing(path, *listing) : std::nullopt;
  if (!listed || !*listed || (*listed)->kind != FileKind::file || (*listed)->version_hash == 0) return std::nullopt;
  const ReadStart start{stamp_of(listing->envelope.info), listing->envelope.info.filled_at_ns};
  // The file will take the listing's stamp, which is of no use if the file's own records are newer.
  if (target.check_entry(ObjectKind::file, start.stamp) != Freshness::valid) return std::nullopt;
  mount_.report_served_by_listing(path);
  return ListedVersion{(*listed)->version_hash, start};
}

bool ReadPath::is_known_absent(const Context& ctx, const CachePath& target) {
  if (!reader_.is_known_absent(target, ctx.deadline)) return false;
  count_answer(target, CacheCounter::negative_hit, CacheCounter::file_miss);
  return true;
}

bool ReadPath::is_unlisted(const Context& ctx, const CachePath& target, CacheCounter miss) {
  if (!ancestors_.is_absent(ctx, target)) return false;
  count_answer(target, CacheCounter::negative_hit, miss);
  return true;
}

bool ReadPath::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  if (!may_answer_stat(ctx, path) || !ancestors_.try_not_found(mount_.cache_path(path))) return false;
  mount_.counters().add(call == ReadCall::stat ? CacheCounter::stat_hit : CacheCounter::negative_hit);
  return true;
}

void ReadPath::count_hit(const CachePath& target, const Bytes& payload, bool triggers_read_ahead) {
  const PathView path = target.path;
  count_answer(target, CacheCounter::file_hit, CacheCounter::file_miss);
  mount_.counters().add(CacheCounter::bytes_from_cache, payload.size());
  mount_.track_read(path, ObjectKind::file);
  if (read_ahead_ != nullptr) [[unlikely]]
    read_ahead_->on_hit(path, payload, triggers_read_ahead);
}

void ReadPath::count_miss(PathView path, bool triggers_read_ahead) {
  mount_.counters().add(CacheCounter::file_miss);
  if (read_ahead_ != nullptr) [[unlikely]]
    read_ahead_->on_miss(path, triggers_read_ahead);
  mount_.track_read(path, ObjectKind::file);
}

// --- Listings ---

Result<std::vector<FileInfo>> ReadPath::read_dir(const Context& ctx, PathView path, bool triggers_read_ahead) {
  if (!mount_.serves(path)) {
    mount_.counters().add(CacheCounter::bypass);
    Result<std::vector<FileInfo>> entries = mount_.backend().read_dir(ctx, path);
    if (entries) std::erase_if(*entries, [](const FileInfo& entry) { return is_lock_file_name(entry.name); });
    return entries;
  }
  Result<SharedListing> listing = list(ctx, path);
  if (!listing) return std::unexpected(std::move(listing.error()));
  if (read_ahead_ != nullptr && triggers_read_ahead && !ctx.bypass_cache) {
    read_ahead_->on_listing(ctx, path, *listing);
  }
  return **listing;
}

std::optional<std::vector<FileInfo>> ReadPath::try_read_dir(const Context& ctx, PathView path, size_t max_entries) {
  if (ctx.bypass_cache || !mount_.serves(path)) return std::nullopt;
  const std::optional<CacheHit> hit = try_find(mount_.cache_path(path), ObjectKind::listing);
  if (!hit) return std::nullopt;
  const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload);
  if (!view || view->size() > max_entries) return std::nullopt;
  mount_.track_read(path, ObjectKind::listing);
  count_listing_hit(path);
  std::vector<FileInfo> entries = view->entries();
  if (read_ahead_ != nullptr) {
    read_ahead_->on_listing(ctx, path, std::make_shared<const std::vector<FileInfo>>(entries));
  }
  return entries;
}

Result<SharedListing> ReadPath::list(const Context& ctx, PathView path) {
  const CachePath target = mount_.cache_path(path);
  if (ctx.bypass_cache) {
    mount_.counters().add(CacheCounter::bypass);
    return fills_.read_dir(ctx, mount_, target);
  }
  if (auto ok = check_responsive(ctx, target); !ok) return std::unexpected(std::move(ok.error()));
  mount_.track_read(path, ObjectKind::listing);
  if (const std::optional<CacheHit> hit = find(ctx, target, ObjectKind::listing)) {
    if (const auto view = ListingView::parse(hit->envelope.payload)) {
      count_listing_hit(path, target.waited_for_backend);
      return std::make_shared<const std::vector<FileInfo>>(view->entries());
    }
  }
  return load_listing(ctx, target);
}

Result<SharedListing> ReadPath::load_listing(const Context& ctx, const CachePath& target) {
  if (is_unlisted(ctx, target, CacheCounter::directory_miss)) return fail_at(ErrorCode::not_found, target.path);
  if (std::optional<RecheckedListing> rechecked = fills_.recheck_listing(ctx, mount_, target)) {
    count_listing_hit(target.path, rechecked->waited || target.waited_for_backend);
    return std::make_shared<const std::vector<FileInfo>>(std::move(rechecked->entries));
  }
  mount_.counters().add(CacheCounter::directory_miss);
  if (read_ahead_ != nullptr) read_ahead_->on_listing_miss(target.path);
  Result<SharedListing> listing = fills_.read_dir(ctx, mount_, target);
  if (is_not_found(listing)) ancestors_.on_not_found(ctx, target);
  return listing;
}

void ReadPath::count_listing_hit(PathView path, bool waited_for_backend) {
  mount_.counters().add(waited_for_backend ? CacheCounter::directory_miss : CacheCounter::directory_hit);
  if (read_ahead_ != nullptr) read_ahead_->on_listing_hit(path);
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

CachedStat ReadPath::stat_from_cache(const Context& ctx, const CachePath& target) {
  const PathView path = target.path;
  if (!may_answer_stat(ctx, path)) return std::nullopt;
  const std::optional<CacheHit> file = find(ctx, target, ObjectKind::file);
  return file ? CachedStat(std::in_place, stat_from_file(path, *file)) : ancestors_.find(ctx, target);
}

std::optional<FileInfo> ReadPath::try_stat(const Context& ctx, PathView path) {
  if (!may_answer_stat(ctx, path)) return std::nullopt;
  const std::optional<CacheHit> file = try_find(mount_.cache_path(path), ObjectKind::file);
  CachedStat cached = file ? CachedStat(std::in_place, stat_from_file(path, *file)) : ancestors_.try_stat(path);
  if (!cached || !*cached) return std::nullopt;
  if (!ReadAfterStat::absorb_stat(false)) mount_.counters().add(CacheCounter::stat_hit);
  return **std::move(cached);
}

Result<FileInfo> ReadPath::stat(const Context& ctx, PathView path) {
  const CachePath target = mount_.cache_path(path);
  if (auto ok = check_responsive(ctx, target); !ok) return std::unexpected(std::move(ok.error()));
  CachedStat cached = stat_from_cache(ctx, target);
  if (!cached) return load_stat(ctx, path);
  if (!*cached || !ReadAfterStat::absorb_stat(target.waited_for_backend)) count_stat_hit(target);
  return *std::move(cached);
}

Result<FileInfo> ReadPath::load_stat(const Context& ctx, PathView path) {
  mount_.counters().add(CacheCounter::stat_miss);
  ReadAfterStat::absorb_stat(true);
  if (!may_answer_stat(ctx, path)) return mount_.backend().stat(ctx, path);
  const CachePath target = mount_.cache_path(path);
  if (CachedStat listed = ancestors_.fetch(ctx, target)) return *std::move(listed);
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  Result<FileInfo> info = mount_.backend().stat(ctx, path);
  if (info && info->is_dir() && !info->aliased) directories_.add(path, *info, start.stamp, start.time_ns);
  return info;
}

Result<bool> ReadPath::exists(const Context& ctx, PathView path) {
  if (path.is_root() && may_answer_stat(ctx, path)) {
    const Result<FileInfo> root = stat(ctx, path);  // unlike the backend's exists(), this fills the cache
    if (!root) return std::unexpected(root.error());
    return true;
  }
  const CachePath target = mount_.cache_path(path);
  if (auto ok = check_responsive(ctx, target); !ok) return std::unexpected(std::move(ok.error()));
  CachedStat cached = stat_from_cache(ctx, target);
  mount_.counters().add(cached && !target.waited_for_backend ? CacheCounter::stat_hit : CacheCounter::stat_miss);
  if (!cached && may_answer_stat(ctx, path)) cached = ancestors_.fetch(ctx, mount_.cache_path(path));
  if (!cached) return mount_.backend().exists(ctx, path);
  return cached->has_value();
}

bool ReadPath::is_known_directory(const Context& ctx, PathView path) {
  if (!ancestors_.lists_at_first_miss() || !may_answer_stat(ctx, path)) return false;
  const CachePath target = mount_.cache_path(path);
  const CachedStat listed = ancestors_.find(ctx, target);  // first, because it adds to KnownDirectories
  return (listed && *listed && (*listed)->is_dir()) || find(ctx, target, ObjectKind::listing).has_value();
}

}  // namespace ragfs
