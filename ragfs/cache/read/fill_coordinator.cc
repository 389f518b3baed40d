#include "ragfs/cache/read/fill_coordinator.h"

#include <algorithm>
#include <string>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/blocks/file_blocks.h"
#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/scan/listing_version.h"
#include "ragfs/coordination/rules.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// A reader whose view of the log is not current cannot join a running backend read, because that read may have missed a
// mutation. With a remote backend, the reader waits up to this long for that read to end, and then shares the next read
// with the other readers that have waited.
constexpr int64_t kMaxWaitForNextFlightNs = 250 * kNsPerMs;
// A reader that must check a file's content waits only this long, so that its read still costs one round trip. The
// readers that arrive within this time share one request.
constexpr int64_t kMaxWaitForNextCheckNs = 2 * kNsPerMs;
constexpr int kMaxRepeatedListings = 2;

// False if the fill began without a current view of the log.
bool has_stamp(const ReadStart& fill) { return fill.stamp.epoch != 0; }

bool has_uncacheable_entry(const std::vector<FileInfo>& entries) {
  return std::ranges::any_of(entries, [](const FileInfo& entry) { return !entry.is_cacheable(); });
}

// True if a directory in `entries` may not really exist. MinIO lists the name of a file as a directory while it creates
// or deletes that file.
bool may_have_transient_directory(MountCacheState& mount, const std::vector<FileInfo>& entries) {
  return mount.backend().traits().has_prefix_directories() && std::ranges::any_of(entries, &FileInfo::is_dir);
}

// Brings the view of the log up to date even if a lease would allow skipping the poll, so that the view also shows the
// mutations that are still running. MinIO briefly lists a file as a directory while it creates or deletes that file.
// Only the intent of that mutation tells us to correct such a listing, and to keep it out of the cache.
void learn_running_mutations(const Context& ctx, MountCacheState& mount) {
  (void)mount.identity()->coordinator->learn_all_intents(Deadline::earlier(ctx.deadline, Deadline::in_ms(kLeaseMs)));
}

// MinIO briefly lists a file as a directory while it creates or deletes that file. This function therefore calls stat()
// for each listed directory whose path has been mutated as a file since `start`, and removes the entry if the path does
// not exist, or replaces the entry if the path is a file.
Result<void> correct_transient_directories(const Context& ctx, MountCacheState& mount, const CachePath& listed,
                                           Stamp start, std::vector<FileInfo>& entries) {
  const auto is_doubtful = [&](const FileInfo& entry) {
    if (!entry.is_dir()) return false;
    const Result<Path> path = Path::join(listed.path, entry.name);
    return path && listed.view().check(listed.backend->object_id(*path, ObjectKind::file), start) >= Validity::changed;
  };
  // If a name is listed both as a file and as a directory, list the directory again. One page of the listing may have
  // shown the file and the next page a directory, which MinIO lists briefly while it creates or deletes the file. A
  // stat() cannot tell that case from a file and a directory that really have the same name.
  const auto is_listed_twice = [&](const FileInfo& entry) { return entry.hides_file && is_doubtful(entry); };
  for (int attempt = 0; attempt < kMaxRepeatedListings && std::ranges::any_of(entries, is_listed_twice); ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(entries, mount.backend().read_dir(ctx, listed.path));
  }
  for (FileInfo& entry : entries) {
    if (entry.hides_file || !is_doubtful(entry)) continue;
    Result<FileInfo> info = mount.backend().stat(ctx, Path::join(listed.path, entry.name).value());
    if (!info && !is_absence(info.error().code)) return std::unexpected(std::move(info.error()));
    if (!info) {
      entry.name.clear();
    } else if (!info->is_dir()) {
      entry = *std::move(info);
    }
  }
  std::erase_if(entries, [](const FileInfo& entry) { return entry.name.empty(); });
  return {};
}

// Passes the result of a shared backend read to the readers that wait for it. If the read failed because its own caller
// was interrupted or reached its deadline, that failure does not apply to the waiting readers. They then receive
// `cancelled`, and read the backend themselves.
template <typename Lead, typename T>
void publish_to_followers(const Context& ctx, Lead& lead, const Result<T>& result, bool aliased) {
  const bool was_abandoned = !result && (ctx.deadline.expired() || is_interrupted());
  if (was_abandoned) return lead.publish(fail(ErrorCode::cancelled, "the read was abandoned"));
  lead.publish(result, aliased);
}

// True if a reader that began at `start` and joined another reader's backend read (`flight`) may use its `result`. The
// joining reader is called the follower, and the other one the leader.
template <typename T>
bool answers_follower(const Context& ctx, const Flight<T>& flight, const Result<T>& result, Stamp start,
                      bool wants_all) {
  const auto failed_with = [&](ErrorCode code) { return !result && result.error().code == code; };
  if (failed_with(ErrorCode::cancelled)) return false;  // the other reader has given up, but this one has not
  if (wants_all && failed_with(ErrorCode::too_large)) return false;  // the other reader had a lower size limit
  if (!flight.aliased()) return true;

  // An aliased file can be mutated through another path, and the log then shows no change for this path. The result of
  // the shared read is therefore usable only if nothing at all was appended to the log between the start of that read
  // and the start of this reader.
  if (flight.stamp().position < start.position) return false;
  // A caller can be confined to a root directory, which decides whether it may follow a symlink. The caller that has
  // read the backend may have another root than this reader. A confined reader therefore cannot use the shared result,
  // and no reader can use a shared permission_denied.
  return !ctx.is_confined() && !failed_with(ErrorCode::permission_denied);
}

}  // namespace

void normalize_listing(std::vector<FileInfo>& entries) {
  std::erase_if(entries, [](const FileInfo& entry) { return is_lock_file_name(entry.name); });
  sort_entries(entries);
}

// Outcome of single-flight admission: another caller's result, or permission to read the backend.
template <typename T>
struct FillCoordinator::FlightTicket {
  Stamp start;                    // the stamp at which this caller's read began
  std::optional<ReadStart> fill;  // empty if the result must not be stored
  std::optional<typename InflightTable<T>::Lead> lead;
  DirectRead direct_read;
  std::optional<Result<T>> result;  // if set, the caller returns this result and does not read the backend
  int64_t began_ns = 0;
  // Set after a listing has been read. True if the listing must not be cached, because the backend has flagged it as
  // aliased or because one of its entries is not FileInfo::is_cacheable().
  bool aliased = false;
  FillKind fill_kind = FillKind::ordinary;
};

FillCoordinator::FillCoordinator(const CacheCoreConfig& config, const CacheClock& clock, CacheTiers& tiers,
                                 NegativeCache& negatives, CacheCounters& counters)
    : config_(config),
      clock_(clock),
      tiers_(tiers),
      negatives_(negatives),
      counters_(counters),
      file_flights_(config.inflight),
      listing_flights_(config.inflight) {}

// --- Admission ---

ReadStart FillCoordinator::begin_fill(const CachePath& at, Deadline deadline) const {
  const Stamp stamp = at.make_current(deadline) ? at.view().now() : Stamp();
  return {stamp, clock_.now_ns()};
}

template <typename T>
FillCoordinator::FlightTicket<T> FillCoordinator::admit(const Context& ctx, const MountCacheState& mount,
                                                        const CachePath& target, ObjectKind kind,
                                                        InflightTable<T>& flights, uint64_t range_hash) {
  const ReadStart start = begin_fill(target, ctx.deadline);
  FlightTicket<T> ticket{.start = start.stamp, .fill = start};
  // True if this reader may join a backend read that began at `stamp`. The path must be unchanged since then both as a
  // file and as a listing, because the reader would also share that read's error. For example, a write of /a/b may
  // create the directory /a, which the log shows only as a change of the listing of /a. Reading /a as a file then fails
  // with is_a_directory instead of not_found.
  const auto is_valid = [&](Stamp stamp) {
    if (!has_stamp(start)) {
      return mount.backend().traits().costs.at_least(CallCost::round_trip) || !rule_enabled(Rule::kNoJoinWithoutLog);
    }
    return target.check_path(stamp) == Validity::valid || !rule_enabled(Rule::kJoinChecksRecords);
  };
  if (!ctx.bypass.cache && is_valid(start.stamp)) {
    const FlightKey key{tiers_.key_hash(target, kind) ^ range_hash, target.backend->identity_hash, target.path.text()};
    // Without a log, do not join a backend read that is already running. Only a read that begins after the start of
    // this call is known to include every completed mutation.
    std::shared_ptr<Flight<T>> too_early;
    if (kind == ObjectKind::file && mount.checks_content(target.path)) {
      too_early = flights.await_present_flight(key, Deadline::in_ns(kMaxWaitForNextCheckNs));
    } else if (!has_stamp(start) && rule_enabled(Rule::kNoJoinWithoutLog)) {
      const int64_t wait_ns = std::min(kMaxWaitForNextFlightNs, ctx.deadline.remaining_ns() / 4);
      too_early = flights.await_present_flight(key, Deadline::in_ns(wait_ns));
    }
    const int64_t now_ns = too_early ? clock_.now_ns() : start.time_ns;
    auto entry = flights.enter(key, start.stamp, now_ns, mount.max_flight_age_ns(), is_valid, too_early.get());
    if (entry.role == InflightTable<T>::Role::leader) {
      ticket.lead.emplace(*std::move(entry.lead));
      ticket.began_ns = now_ns;
      RAGFS_PAUSE_POINT("flight.leads");
      return ticket;
    }
    if (entry.role == InflightTable<T>::Role::follower) {
      ticket.fill.reset();  // only the reader that calls the backend stores the result
      const Result<T>& result = ticket.result.emplace(flights.follow(*entry.flight, ctx.deadline));
      ticket.aliased = entry.flight->aliased();
      // A caller that reads a file, or lists a directory without a limit, must not share another reader's error
      // too_large, because that reader may have had a lower limit. For a listing, `range_hash` identifies the limit on
      // the number of entries, and 0 means no limit.
      const bool wants_all = kind == ObjectKind::file || range_hash == 0;
      if (answers_follower(ctx, *entry.flight, result, start.stamp, wants_all)) return ticket;
      ticket.result.reset();  // the shared result is unusable, so read the backend below
    }
  }
  if (Result<DirectRead> direct_read = begin_direct_read(ctx.deadline)) {
    ticket.direct_read = *std::move(direct_read);
    ticket.began_ns = clock_.now_ns();
  } else {
    ticket.result.emplace(std::unexpected(std::move(direct_read.error())));
  }
  return ticket;
}

Result<FillCoordinator::DirectRead> FillCoordinator::begin_direct_read(Deadline deadline) {
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(config_.inflight.follower_timeout_ms));
  MutexLock lock(direct_mutex_);
  while (direct_reads_ >= config_.max_direct_reads) {
    if (!wait_interruptibly(direct_read_ended_, direct_mutex_, until) && direct_reads_ >= config_.max_direct_reads) {
      counters_.add(CacheCounter::direct_read_timeout);
      return fail(ErrorCode::timeout, "timed out waiting to read the backend: too many concurrent reads");
    }
  }
  ++direct_reads_;
  return DirectRead(this);
}

void FillCoordinator::ReleaseDirectRead::operator()(FillCoordinator* coordinator) const {
  MutexLock lock(coordinator->direct_mutex_);
  RAGFS_DCHECK(coordinator->direct_reads_ > 0);
  --coordinator->direct_reads_;
  coordinator->direct_read_ended_.notify_one();
}

// --- Backend reads ---

Result<FileContent> FillCoordinator::read_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                               const ReadRange& range) {
  // Only reads with the same `range_hash` share a backend read. The secret seed keeps users from constructing different
  // ranges with equal hashes.
  uint64_t range_hash = range.is_whole() ? 0 : mix64(range.offset ^ target.backend->absence_seed) + range.size;
  if (!range.cached_version.empty()) range_hash ^= hash64(range.cached_version, target.backend->absence_seed);
  FlightTicket<FileContent> ticket = admit(ctx, mount, target, ObjectKind::file, file_flights_, range_hash);
  return load_file(ctx, mount, target, ticket, range);
}

Result<SharedListing> FillCoordinator::read_dir(const Context& ctx, MountCacheState& mount, const CachePath& target) {
  FlightTicket<SharedListing> ticket = admit(ctx, mount, target, ObjectKind::listing, listing_flights_);
  return load_listing(ctx, mount, target, ticket);
}

FetchedListing FillCoordinator::read_ancestor(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                              size_t max_entries) {
  // Only reads with the same `max_entries` share a backend read. Otherwise a stat could join an unlimited listing, and
  // wait for all pages of a large directory.
  FlightTicket<SharedListing> ticket =
      admit(ctx, mount, target, ObjectKind::listing, listing_flights_, mix64(max_entries));
  const bool is_own_request = !ticket.result;
  Result<SharedListing> listing =
      load_listing(ctx, mount, target, ticket, {.max_entries = max_entries, .ignores_kind_of_absence = true});
  if (ticket.aliased) return {fail_at(ErrorCode::not_supported, target.path)};
  return {std::move(listing), is_own_request};
}

Result<Prefetched> FillCoordinator::prefetch(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                             ObjectKind kind, FillKind fill_kind) {
  if (kind == ObjectKind::file) {
    FlightTicket<FileContent> ticket = admit(ctx, mount, target, kind, file_flights_);
    ticket.fill_kind = fill_kind;
    RAGFS_ASSIGN_OR_RETURN(const FileContent content, load_file(ctx, mount, target, ticket));
    return Prefetched{content.data.size(), ticket.fill.has_value()};
  }
  FlightTicket<SharedListing> ticket = admit(ctx, mount, target, kind, listing_flights_);
  ticket.fill_kind = fill_kind;
  RAGFS_ASSIGN_OR_RETURN(const SharedListing listing, load_listing(ctx, mount, target, ticket));
  return Prefetched{pack_listing(*listing).size(), ticket.fill.has_value()};
}

Result<FileContent> FillCoordinator::load_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                               FlightTicket<FileContent>& ticket, const ReadRange& range) {
  if (ticket.result) return *std::move(ticket.result);
  RAGFS_DCHECK(ticket.lead.has_value() != (ticket.direct_read != nullptr));
  RAGFS_PAUSE_POINT("fill.before_backend_read");
  Result<FileContent> content = mount.backend().read_range(ctx, target.path, range);
  const int64_t elapsed_ns = clock_.now_ns() - ticket.began_ns;
  mount.read_latency().add(elapsed_ns);
  tiers_.provider().record_backend_read(elapsed_ns);
  RAGFS_PAUSE_POINT("fill.after_backend_read");
  // An aliased path can change or appear without a mutation of that path, so nothing about it is stored.
  const bool aliased = flags_of(content).aliased;
  if (ticket.lead) publish_to_followers(ctx, *ticket.lead, content, aliased);
  const bool was_absent = !content && content.error().code == ErrorCode::not_found && range.is_not_directory;
  if (was_absent || (content && content->is_unchanged)) {
    mount.counters().add(CacheCounter::content_check);
    mount.check_latency().add(elapsed_ns);
    return content;
  }
  if (!ticket.fill) return content;
  if (content) mount.counters().add(CacheCounter::bytes_from_backend, content->data.size());
  if (aliased || (content && !content->meta.is_exact)) return content;

  if (content) {
    store_file(ctx, mount, target, ticket, range, *content);
    return content;
  }
  const int64_t ttl_ms = mount.policy().cache_policy(target.path, CacheOp::read, ctx).negative_ttl_ms;
  const bool absent = content.error().code == ErrorCode::not_found || !rule_enabled(Rule::kNegativeTrueNotFound);
  if (absent && ttl_ms > 0) store_absence(target, *ticket.fill, ttl_ms);
  return content;
}

Result<SharedListing> FillCoordinator::load_listing(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                                    FlightTicket<SharedListing>& ticket,
                                                    const ReadDirOptions& options) {
  if (ticket.result) return *std::move(ticket.result);
  RAGFS_DCHECK(ticket.lead.has_value() != (ticket.direct_read != nullptr));
  RAGFS_PAUSE_POINT("fill.before_backend_list");
  FlaggedResult<std::vector<FileInfo>> entries = mount.backend().read_dir(ctx, target.path, options);
  const int64_t elapsed_ns = clock_.now_ns() - ticket.began_ns;
  mount.list_latency().add(elapsed_ns);
  tiers_.provider().record_backend_read(elapsed_ns);
  RAGFS_PAUSE_POINT("fill.after_backend_list");
  bool aliased = flags_of(entries).aliased;
  if (entries && ticket.start.epoch != 0 && may_have_transient_directory(mount, *entries)) {
    learn_running_mutations(ctx, mount);
    Result<void> corrected = correct_transient_directories(ctx, mount, target, ticket.start, *entries);
    if (!corrected) entries = std::unexpected(std::move(corrected.error()));
  }
  Result<SharedListing> listing;
  if (entries) {
    normalize_listing(*entries);
    aliased = aliased || has_uncacheable_entry(*entries);
    listing = std::make_shared<const std::vector<FileInfo>>(*std::move(entries));
  } else {
    listing = std::unexpected(std::move(entries.error()));
  }
  ticket.aliased = aliased;
  if (ticket.lead) publish_to_followers(ctx, *ticket.lead, listing, aliased);
  if (listing && ticket.fill && !aliased) store_listing(ctx, mount, target, *ticket.fill, **listing, ticket.fill_kind);
  return listing;
}

std::vector<DirectoryListing> FillCoordinator::read_dirs_below(const Context& ctx, MountCacheState& mount, PathView dir,
                                                               const ListingRange& range) {
  std::optional<ReadStart> fill;
  if (mount.serves(dir, ObjectKind::listing)) fill = begin_fill(mount.cache_path(dir), ctx.deadline);
  const Result<DirectRead> direct_read = begin_direct_read(ctx.deadline);
  if (!direct_read) return {};
  RAGFS_PAUSE_POINT("walk.before_backend_list");
  FlaggedResult<std::vector<DirectoryListing>> listings = mount.backend().read_dirs_below(ctx, dir, range);
  RAGFS_PAUSE_POINT("walk.after_backend_list");
  if (!listings) return {};
  if (flags_of(listings).aliased) fill.reset();
  const auto is_doubtful = [&](const DirectoryListing& listing) {
    return fill && has_stamp(*fill) && may_have_transient_directory(mount, listing.entries);
  };
  if (std::ranges::any_of(*listings, is_doubtful)) learn_running_mutations(ctx, mount);
  for (DirectoryListing& listing : *listings) {
    if (is_doubtful(listing) &&
        !correct_transient_directories(ctx, mount, mount.cache_path(listing.path), fill->stamp, listing.entries)) {
      return {};
    }
    normalize_listing(listing.entries);
    if (fill && mount.serves(listing.path, ObjectKind::listing) && !has_uncacheable_entry(listing.entries)) {
      store_listing(ctx, mount, mount.cache_path(listing.path), *fill, listing.entries);
    }
  }
  return *std::move(listings);
}

Result<FileContent> FillCoordinator::read_caching_absence(const Context& ctx, const CachePath& target, int64_t ttl_ms,
                                                          const std::function<Result<FileContent>()>& read_backend) {
  const ReadStart fill = begin_fill(target, ctx.deadline);
  Result<FileContent> result = read_backend();
  const bool absent = !result && result.error().code == ErrorCode::not_found;
  if (absent && !flags_of(result).aliased) store_absence(target, fill, ttl_ms);
  return result;
}

Result<Bytes> FillCoordinator::read_for_search(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                               uint64_t size, uint64_t max_bytes) {
  const FlightTicket<FileContent> ticket{.fill = begin_fill(target, ctx.deadline), .fill_kind = FillKind::speculative};
  const ReadRange range{.size = size};
  Result<FileContent> content = mount.backend().read_range(ctx, target.path, range);
  // A file that keeps growing, such as a log, has no version to read, but can still be searched.
  if (!content && content.error().code == ErrorCode::io) return mount.backend().read(ctx, target.path, 0, size);
  RAGFS_RETURN_IF_ERROR(content);
  const bool is_kept = content->is_cacheable() && content->meta.size <= max_bytes && has_stamp(*ticket.fill);
  mount.counters().add(is_kept ? CacheCounter::file_miss : CacheCounter::bypass);
  if (is_kept) {
    mount.counters().add(CacheCounter::bytes_from_backend, content->data.size());
    store_file(ctx, mount, target, ticket, range, *content);
  }
  return std::move(content->data);
}

bool FillCoordinator::renew(const Context& ctx, MountCacheState& mount, const CachePath& target, const CacheHit& entry,
                            uint64_t version_hash, ReadStart fill, ObjectKind source) {
  const EnvelopeInfo& info = entry.envelope.info;
  bool same = version_hash == hash64(info.version);
  // A write to a mapped page that is already dirty changes no time of the file. Only a comparison of the content can
  // therefore make such an entry younger.
  if (same && mount.may_be_mapped() && mount.ages().is_recent(info.filled_at_ns)) {
    fill.time_ns = info.filled_at_ns;
  } else if (same && mount.may_be_mapped()) {
    const Result<Bytes> content = mount.backend().read(ctx, target.path, 0, info.size + 1);
    same = content && content->view() == entry.envelope.payload;
  }
  RAGFS_PAUSE_POINT("revalidate.version_read");
  if (!same || (is_racy(info) && !mount.backend().proves_content(info.version, entry.envelope.payload))) {
    counters_.add(CacheCounter::revalidate_failed);
    return false;
  }
  counters_.add(CacheCounter::revalidated);
  // If the revalidation ran without a usable log, it has no stamp. Do not store the entry again then, because the next
  // read would have to revalidate the new copy too.
  if (!has_stamp(fill)) return true;
  // If the provider is this process's cache disk, only record the confirmed version and the new stamp in memory,
  // because a put would write the whole file to the disk again. Other providers get a put. In a shared provider, the
  // renewed entry also saves the other processes their revalidation.
  const ProviderCapabilities& provider = tiers_.provider().capabilities();
  const bool is_on_disk = provider.by_hash && provider.outlives_process;
  // Do not store the entry again after a listing either, because its fill time must still say when the file could last
  // be read (Confirmations::needs_access_check()).
  Confirmations& confirmations = *target.confirmations;
  const bool is_checked = mount.checks_content();
  const bool keeps_fill_time = source == ObjectKind::listing && (confirmations.checks_access() || is_checked);
  if (is_checked && source == ObjectKind::file) confirmations.add_check(target, version_hash, fill);
  if ((is_on_disk || keeps_fill_time) && confirmations.add(target, ObjectKind::file, version_hash, fill)) {
    if (source == ObjectKind::file) confirmations.add_access(target, fill);
    return true;
  }
  store_again(ctx, mount, target, entry, fill);
  return true;
}

void FillCoordinator::store_again(const Context& ctx, const MountCacheState& mount, const CachePath& target,
                                  const CacheHit& entry, const ReadStart& fill) {
  store(target, ObjectKind::file, fill, entry.meta(), entry.envelope.payload,
        {.preferred = mount.policy().cache_policy(target.path, CacheOp::read, ctx).preferred}, ctx.deadline);
}

// --- Storing ---

void FillCoordinator::store_file(const Context& ctx, MountCacheState& mount, const CachePath& target,
                                 const FlightTicket<FileContent>& ticket, const ReadRange& range,
                                 const FileContent& content) {
  const CacheDecision policy = mount.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (!policy.may_fill) return;
  const bool is_speculative = ticket.fill_kind == FillKind::speculative;
  const uint64_t bytes = content.data.size();
  const bool is_complete = range.is_whole() || (range.offset == 0 && bytes == content.meta.size);
  const bool fits_whole = is_complete && bytes <= policy.max_bytes;
  const bool uses_blocks = FileBlocks::applies_to(mount, content.meta) &&
                           (!fits_whole || bytes > tiers_.provider().capabilities().max_value_bytes);
  if (!uses_blocks) {
    if (!fits_whole) return;
    store(target, ObjectKind::file, *ticket.fill, content.meta, content.data.view(),
          {.preferred = policy.preferred, .prefetched = is_speculative}, ctx.deadline);
    return;
  }

  // Do not store a large file for a speculative prefetch, because its blocks could evict entries that have been used.
  if (is_speculative) return;
  // Store the blocks first and the entry with the file's attributes last. Until that entry exists, other readers miss
  // and join this backend read, instead of looking for blocks that are not stored yet.
  FileBlocks(mount, tiers_, clock_, target.path, content.meta, *ticket.fill)
      .put(range.offset, content.data.view(), 0, ctx.deadline);
  store(target, ObjectKind::file, *ticket.fill, content.meta, "", {.preferred = true}, ctx.deadline);
}

void FillCoordinator::store_listing(const Context& ctx, const MountCacheState& mount, const CachePath& target,
                                    const ReadStart& fill, const std::vector<FileInfo>& entries, FillKind fill_kind) {
  const CacheDecision policy = mount.policy().cache_policy(target.path, CacheOp::list, ctx);
  const std::string packed = pack_listing(entries);
  if (!policy.may_fill || packed.size() > policy.max_bytes) return;
  FileMeta meta;
  if (mount.backend().traits().costs.lists_subtrees && has_stamp(fill)) meta.version = ListingVersion(entries).text();
  store(target, ObjectKind::listing, fill, meta, packed,
        {.preferred = policy.preferred, .prefetched = fill_kind == FillKind::speculative}, ctx.deadline);
}

void FillCoordinator::store(const CachePath& at, ObjectKind kind, const ReadStart& fill, const FileMeta& meta,
                            std::string_view payload, PutOptions options, Deadline deadline) {
  if (!has_stamp(fill)) {
    // Without a stamp and without a version, do not store the entry: neither the log nor the backend could ever confirm
    // it.
    if (meta.version.empty()) return;
  } else if (at.check_entry(kind, fill.stamp) >= Validity::changed) {
    // A mutation has committed since the fill began, or is still running, so the result is normally discarded. Store a
    // listing anyway if recheck_listing() may be able to use it. Otherwise a large directory whose subdirectories
    // change all the time would never be cached.
    const bool is_useful = kind == ObjectKind::listing && may_pass_recheck(at, fill.stamp);
    if (!is_useful) return counters_.add(CacheCounter::inflight_fill_aborted_by_mutation);
  }
  if (at.scanner != nullptr) at.scanner->report(at.path, kind, ScanListener::Event::stored);
  RAGFS_PAUSE_POINT("fill.before_put");
  EnvelopeInfo info = describe_entry(at, kind, meta, fill, clock_);
  if (kind == ObjectKind::file && payload.empty() && meta.size != 0) info.part = FilePart::attributes;
  const std::string header = encode_envelope(info, payload);
  options.ttl_ms = clock_.ttl_ms();
  const CacheKey key = tiers_.key(at, kind);
  tiers_.put_near(fill.stamp, key, {header, payload}, options);
  // Skip the put if the last provider call has failed. The put is optional, and a reader whose lookup has just timed
  // out should not wait for a second timeout. Puts resume after the next successful provider call, such as another
  // lookup.
  if (tiers_.provider().last_call_failed()) return counters_.add(CacheCounter::fill_failed);
  const Result<void> stored = tiers_.provider().put(key, {header, payload}, options, deadline);
  counters_.add(stored ? CacheCounter::fill : CacheCounter::fill_failed);
}

void FillCoordinator::restamp_listing(const Context& ctx, const MountCacheState& mount, const CachePath& target,
                                      Stamp stamp, const CacheHit& listing) {
  store(target, ObjectKind::listing, {stamp, listing.envelope.info.filled_at_ns}, listing.meta(),
        listing.envelope.payload, {.preferred = mount.policy().cache_policy(target.path, CacheOp::list, ctx).preferred},
        ctx.deadline);
}

void FillCoordinator::store_absence(const CachePath& at, const ReadStart& fill, int64_t ttl_ms) {
  if (at.check_path(fill.stamp) != Validity::valid) return;
  RAGFS_PAUSE_POINT("negative.before_insert");
  negatives_.insert(at.absence_id(), fill.stamp, ttl_ms * kNsPerMs - clock_.age_ns(fill.time_ns));
}

}  // namespace ragfs
