#include "ragfs/cache/coherence/fill_coordinator.h"

#include <algorithm>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/mount_state.h"

namespace ragfs {
namespace {

// A file that was read this soon after a change may have changed again within one tick of its timestamps. An equal
// version then proves nothing (the "racy git" problem).
constexpr int64_t kRacyNs = 2'000'000'000;

bool has_aliased_entry(const std::vector<FileInfo>& entries) {
  return std::ranges::any_of(entries, [](const FileInfo& entry) { return entry.aliased; });
}

// An interrupt concerns only the leader's caller. Followers that receive `cancelled` read the backend themselves.
template <typename Lead, typename T>
void publish_to_followers(Lead& lead, const Result<T>& result, bool aliased) {
  if (!result && is_interrupted()) return lead.publish(fail(ErrorCode::cancelled, "the read was interrupted"));
  lead.publish(result, aliased);
}

}  // namespace

void normalize_listing(std::vector<FileInfo>& entries) {
  std::erase_if(entries, [](const FileInfo& entry) { return is_internal_lock_name(entry.name); });
  sort_entries(entries);
}

EnvelopeInfo describe_entry(const CachePath& at, ObjectKind kind, const FileMeta& meta) {
  EnvelopeInfo info;
  info.kind = kind;
  info.identity_hash = at.backend->identity_hash;
  info.size = meta.size;
  info.mtime_ns = meta.mtime_ns;
  info.mode = meta.mode;
  info.path = at.path.text();
  info.version = meta.version;
  return info;
}

// Outcome of single-flight admission: another caller's result, or permission to read the backend.
template <typename T>
struct FillCoordinator::FlightTicket {
  std::optional<Fill> fill;  // absent: the result is not stored. Declared first, so that it outlives the flight.
  std::optional<typename InflightTable<T>::Lead> lead;
  DirectRead direct_read;
  std::optional<Result<T>> result;  // present: do not read the backend
  int64_t began_ns = 0;
};

FillCoordinator::FillCoordinator(const CoherenceConfig& config, const DomainClock& clock, EpochState& epochs,
                                 MutationTable& table, CacheTiers& tiers, NegativeCache& negatives,
                                 RunningFills& running, InvalidationWorker& worker, CacheCounters& counters)
    : config_(config),
      clock_(clock),
      epochs_(epochs),
      table_(table),
      tiers_(tiers),
      negatives_(negatives),
      running_(running),
      worker_(worker),
      counters_(counters),
      file_flights_(config.inflight),
      listing_flights_(config.inflight) {}

// --- Registration and admission ---

std::optional<FillRegistration> FillCoordinator::register_in(FillRegistry& registry) {
  const std::optional<FillRegistry::Fill> fill = registry.begin();
  if (!fill) return std::nullopt;
  return FillRegistration(registry, worker_, *fill);
}

std::optional<FillCoordinator::Fill> FillCoordinator::begin_fill() {
  if (epochs_.in_child()) return std::nullopt;
  // Read the epoch before the sequence number. Otherwise a mutation and a new epoch, which drops the mutation's record,
  // could come in between, and this fill would combine the new epoch with a sequence number older than that record.
  const int64_t began_ns = clock_.now_ns();
  const uint64_t epoch = epochs_.current();
  std::optional<FillRegistration> registration = register_in(running_.fills);
  if (!registration) return std::nullopt;
  return Fill{*std::move(registration), epoch, began_ns};
}

Observation FillCoordinator::observe_since(const CachePath& at, ObjectKind kind, uint64_t sequence) const {
  const uint64_t clock = table_.clock();
  if (table_.empty()) return Observation::no_records(clock);  // avoids trail(), which hashes every ancestor
  const Observation records = table_.observe(at.trail(), kind);
  return records.exact || !records.changed_since(sequence) ? records : table_.observe_exactly(at.trail(), kind);
}

template <typename T>
FillCoordinator::FlightTicket<T> FillCoordinator::admit(const Context& ctx, const MountState& mount,
                                                        const MountPath& target, ObjectKind kind,
                                                        InflightTable<T>& flights) {
  // Read the records first: we may join only a flight that began after every mutation that they show.
  // A flight also shares errors, so the file record and the listing record both count. For example, an implicitly
  // created directory gets only a listing record, yet changes a file read from not_found to is_a_directory.
  Observation records = observe_since(target.at, ObjectKind::file, 0);
  const Observation as_listing = observe_since(target.at, ObjectKind::listing, 0);
  records.own.include(as_listing.own);
  records.above.include(as_listing.above);
  FlightTicket<T> ticket{.fill = begin_fill()};
  std::optional<Fill>& fill = ticket.fill;
  if (mount.root_moved()) fill.reset();  // the mount's root was renamed or removed, so its keys are wrong
  // If other processes write the backend (is_shared), a flight may be older than one of their mutations.
  const bool may_join = fill && !ctx.bypass_cache && !mount.is_shared() &&
                        !(records.running() && rule_enabled(Rule::kNoJoinWhileRunning));
  if (may_join) {
    const uint64_t sequence = fill->sequence();
    const FlightKey key{tiers_.key_hash(target.at, kind), target.at.backend->identity_hash, target.at.path.text()};
    auto entry = flights.enter(key, records.newest(), sequence, fill->epoch, fill->began_ns, mount.max_age_ns());
    if (entry.role == InflightTable<T>::Role::leader) {
      ticket.lead.emplace(*std::move(entry.lead));
      ticket.began_ns = fill->began_ns;
      RAGFS_PAUSE_POINT("flight.leads");
      return ticket;
    }
    if (entry.role == InflightTable<T>::Role::follower) {
      fill.reset();  // a follower stores nothing, so records need not wait for it
      const Result<T>& result = ticket.result.emplace(flights.follow(*entry.flight, ctx.deadline));
      // An aliased file can be mutated through another name, which leaves no record for this path. Its result is
      // therefore usable only if no mutation of any path has committed between the leader's start and ours.
      const bool may_be_older = entry.flight->aliased() && entry.flight->start() < sequence;
      // Whether a symlink may be followed depends on the caller's root, and the leader's root may differ.
      const bool denied = !result && result.error().code == ErrorCode::permission_denied;
      const bool depends_on_root = entry.flight->aliased() && (ctx.is_confined() || denied);
      const bool leader_interrupted = !result && result.error().code == ErrorCode::cancelled;
      if (!mount.root_moved() && !may_be_older && !depends_on_root && !leader_interrupted) return ticket;
      ticket.result.reset();  // the leader's result is unusable, so read the backend below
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
  counters_.add(CacheCounter::direct_read);
  return DirectRead(this);
}

void FillCoordinator::ReleaseDirectRead::operator()(FillCoordinator* coordinator) const {
  MutexLock lock(coordinator->direct_mutex_);
  --coordinator->direct_reads_;
  coordinator->direct_read_ended_.notify_one();
}

void FillCoordinator::close_flight(const CacheKey& key, ObjectKind kind) {
  if (kind == ObjectKind::file) file_flights_.close(key.hash());
  if (kind == ObjectKind::listing) listing_flights_.close(key.hash());
}

void FillCoordinator::abandon_in_child() noexcept { abandon(&direct_mutex_, &direct_read_ended_, &direct_reads_); }

// --- Backend reads ---

Result<FileContent> FillCoordinator::read_file(const Context& ctx, MountState& mount, const MountPath& target) {
  FlightTicket<FileContent> ticket = admit(ctx, mount, target, ObjectKind::file, file_flights_);
  return load_file(ctx, mount, target, ticket);
}

Result<SharedListing> FillCoordinator::read_dir(const Context& ctx, MountState& mount, const MountPath& target) {
  FlightTicket<SharedListing> ticket = admit(ctx, mount, target, ObjectKind::listing, listing_flights_);
  return load_listing(ctx, mount, target, ticket);
}

Result<Prefetched> FillCoordinator::prefetch(const Context& ctx, MountState& mount, const MountPath& target,
                                             ObjectKind kind) {
  if (kind == ObjectKind::file) {
    FlightTicket<FileContent> ticket = admit(ctx, mount, target, kind, file_flights_);
    const Result<FileContent> content = load_file(ctx, mount, target, ticket);
    if (!content) return std::unexpected(content.error());
    return Prefetched{content->data.size(), ticket.fill.has_value()};
  }
  FlightTicket<SharedListing> ticket = admit(ctx, mount, target, kind, listing_flights_);
  const Result<SharedListing> listing = load_listing(ctx, mount, target, ticket);
  if (!listing) return std::unexpected(listing.error());
  return Prefetched{pack_listing(**listing).size(), ticket.fill.has_value()};
}

Result<FileContent> FillCoordinator::load_file(const Context& ctx, MountState& mount, const MountPath& target,
                                               FlightTicket<FileContent>& ticket) {
  if (ticket.result) return *std::move(ticket.result);
  RAGFS_PAUSE_POINT("fill.before_backend_read");
  Result<FileContent> content = mount.backend().read_file(ctx, target.path);
  mount.read_latency().add(clock_.now_ns() - ticket.began_ns);
  RAGFS_PAUSE_POINT("fill.after_backend_read");
  // An aliased path can change or appear without a mutation of that path, so nothing about it is stored.
  const bool aliased = flags_of(content).aliased;
  if (ticket.lead) publish_to_followers(*ticket.lead, content, aliased);
  if (!ticket.fill) return content;
  if (content) mount.counters().add(CacheCounter::bytes_from_backend, content->data.size());
  if (aliased) return content;
  const CacheDecision policy = mount.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (!content) {
    const bool absent = content.error().code == ErrorCode::not_found || !rule_enabled(Rule::kNegativeTrueNotFound);
    if (absent && !mount.is_shared() && policy.negative_ttl_ms > 0) {
      store_absence(target.at, *ticket.fill, policy.negative_ttl_ms);
    }
  } else if (policy.may_fill && content->data.size() <= policy.max_bytes) {
    store(target.at, ObjectKind::file, *ticket.fill, content->meta, content->data.view(),
          {.preferred = policy.preferred, .prefetched = ctx.is_prefetch}, ctx.deadline);
    // With `write_admission: read_before`, a later write is cached only if the file is in this set.
    if (FilledKeys* filled = mount.filled_keys()) filled->add(tiers_.key_hash(target.at, ObjectKind::file));
  }
  return content;
}

Result<SharedListing> FillCoordinator::load_listing(const Context& ctx, MountState& mount, const MountPath& target,
                                                    FlightTicket<SharedListing>& ticket) {
  if (ticket.result) return *std::move(ticket.result);
  RAGFS_PAUSE_POINT("fill.before_backend_list");
  FlaggedResult<std::vector<FileInfo>> entries = mount.backend().read_dir(ctx, target.path);
  mount.list_latency().add(clock_.now_ns() - ticket.began_ns);
  RAGFS_PAUSE_POINT("fill.after_backend_list");
  bool aliased = flags_of(entries).aliased;
  Result<SharedListing> listing;
  if (entries) {
    normalize_listing(*entries);
    aliased = aliased || has_aliased_entry(*entries);
    listing = std::make_shared<const std::vector<FileInfo>>(*std::move(entries));
  } else {
    listing = std::unexpected(std::move(entries.error()));
  }
  if (ticket.lead) publish_to_followers(*ticket.lead, listing, aliased);
  if (listing && ticket.fill && !aliased) store_listing(ctx, mount, target, *ticket.fill, **listing);
  return listing;
}

std::vector<DirectoryListing> FillCoordinator::read_dirs_below(const Context& ctx, MountState& mount, PathView dir,
                                                               size_t max_requests) {
  std::optional<Fill> fill = begin_fill();
  if (!mount.serves(dir)) fill.reset();  // caching is off for this mount or path
  const Result<DirectRead> direct_read = begin_direct_read(ctx.deadline);
  if (!direct_read) return {};
  RAGFS_PAUSE_POINT("walk.before_backend_list");
  FlaggedResult<std::vector<DirectoryListing>> listings = mount.backend().read_dirs_below(ctx, dir, max_requests);
  RAGFS_PAUSE_POINT("walk.after_backend_list");
  if (!listings) return {};
  if (flags_of(listings).aliased) fill.reset();
  for (DirectoryListing& listing : *listings) {
    normalize_listing(listing.entries);
    if (fill && mount.serves(listing.path) && !has_aliased_entry(listing.entries)) {
      store_listing(ctx, mount, MountPath(mount, listing.path), *fill, listing.entries);
    }
  }
  return *std::move(listings);
}

Result<Bytes> FillCoordinator::read_caching_absence(const MountState& mount, const MountPath& target, int64_t ttl_ms,
                                                    const std::function<Result<Bytes>()>& read_backend) {
  const std::optional<Fill> fill = begin_fill();
  Result<Bytes> result = read_backend();
  const bool absent = !result && result.error().code == ErrorCode::not_found;
  if (fill && absent && !flags_of(result).aliased && !mount.root_moved()) store_absence(target.at, *fill, ttl_ms);
  return result;
}

// Revalidation is a fill too: it registers before it reads the version.
bool FillCoordinator::revalidate(const Context& ctx, MountState& mount, const MountPath& target, const CacheHit& entry,
                                 const std::function<uint64_t()>& listed_version) {
  const EnvelopeInfo& info = entry.envelope.info;
  if (info.kind != ObjectKind::file || info.version.empty()) return false;
  const std::optional<Fill> fill = begin_fill();
  if (mount.root_moved()) return false;
  const uint64_t listed = listed_version();
  bool same = listed == hash64(info.version);
  if (!same && listed == 0) {
    const FlaggedResult<std::string> version = mount.backend().version(ctx, target.path);
    same = version && !flags_of(version).aliased && *version == info.version;
  }
  RAGFS_PAUSE_POINT("revalidate.version_read");
  const bool racy = info.filled_at_ns - info.mtime_ns < kRacyNs && rule_enabled(Rule::kRacyTimestamp);
  if (!same || (racy && !mount.backend().proves_content(info.version, entry.envelope.payload))) {
    counters_.add(CacheCounter::revalidate_failed);
    return false;
  }
  counters_.add(CacheCounter::revalidated);
  // Storing the entry again resets its age. That is useless for a shared backend, where every read revalidates. It is
  // wrong if the mount revalidates entries by age and the version came from a cached listing. That listing may itself
  // be almost due, so an external edit could stay hidden for twice the configured interval.
  if (!fill || mount.is_shared() || (listed != 0 && mount.revalidates())) return true;
  store(target.at, ObjectKind::file, *fill, entry.meta(), entry.envelope.payload,
        {.preferred = mount.policy().cache_policy(target.path, CacheOp::read, ctx).preferred}, ctx.deadline);
  return true;
}

// --- Storing ---

void FillCoordinator::store_listing(const Context& ctx, const MountState& mount, const MountPath& target,
                                    const Fill& fill, const std::vector<FileInfo>& entries) {
  const CacheDecision policy = mount.policy().cache_policy(target.path, CacheOp::list, ctx);
  const std::string packed = pack_listing(entries);
  if (!policy.may_fill || packed.size() > policy.max_bytes) return;
  store(target.at, ObjectKind::listing, fill, FileMeta{}, packed,
        {.preferred = policy.preferred, .prefetched = ctx.is_prefetch}, ctx.deadline);
}

void FillCoordinator::store(const CachePath& at, ObjectKind kind, const Fill& fill, const FileMeta& meta,
                            std::string_view payload, PutOptions options, Deadline deadline) {
  if (!EpochState::is_active(fill.epoch)) return;
  const Observation records = observe_since(at, kind, fill.sequence());
  const bool outdated = records.changed_since(fill.sequence());
  if (outdated && rule_enabled(Rule::kFillCheck)) return counters_.add(CacheCounter::inflight_fill_aborted_by_mutation);
  RAGFS_PAUSE_POINT("fill.before_put");
  EnvelopeInfo info = describe_entry(at, kind, meta);
  // A salt gives one backend its own effective epoch. Entries are written with `write_salt` and validated with `salt`
  // (backend_domain.h). The two are equal unless other processes write the backend. In that case the entry appears to
  // be of another epoch, so every hit is revalidated.
  info.epoch = fill.epoch ^ at.backend->write_salt;
  info.stamp = fill.sequence();
  info.filled_at_ns = fill.began_ns;
  info.expires_at_ns = clock_.expiry_ns(info.filled_at_ns);
  info.scope_generation = records.above.value;  // informational; validation does not read it
  const std::string header = encode_envelope(info, payload);
  options.ttl_ms = clock_.ttl_ms();
  // The check above counts as the entry's first validation (`validated_at` in cache_reader.h). Hits in memory skip the
  // records until a later mutation may cover the entry. `outdated` is true here only if a test has disabled the check.
  options.user_data = outdated ? 0 : records.clock;
  const CacheKey key = tiers_.key(at, kind);
  tiers_.put_near(*at.backend, key, {header, payload}, options);
  // The put is optional. If the lookup has just timed out, the reader should not wait for a second timeout. The next
  // successful provider call, such as another lookup, clears this flag.
  if (tiers_.provider().last_call_failed()) return counters_.add(CacheCounter::fill_failed);
  const Result<void> stored = tiers_.provider().put(key, {header, payload}, options, deadline);
  counters_.add(stored ? CacheCounter::fill : CacheCounter::fill_failed);
  if (!stored && outcome_unknown(stored.error())) mark_unknown_put(at, kind, fill.epoch);
}

void FillCoordinator::store_absence(const CachePath& at, const Fill& fill, int64_t ttl_ms) {
  const Observation as_file = observe_since(at, ObjectKind::file, fill.sequence());
  const Observation as_listing = observe_since(at, ObjectKind::listing, fill.sequence());
  if (as_file.changed_since(fill.sequence()) || as_listing.changed_since(fill.sequence())) return;
  RAGFS_PAUSE_POINT("negative.before_insert");
  negatives_.insert(at.trail().self(), {.start = fill.sequence(), .epoch = fill.epoch}, ttl_ms);
}

// The envelope is copied unchanged, so the copy expires with the provider's entry.
void FillCoordinator::copy_to_near(const CachePath& at, const CacheHit& hit, bool prefetch) {
  const EnvelopeInfo& info = hit.envelope.info;
  PutOptions options;
  options.prefetched = prefetch;
  options.preferred = info.kind == ObjectKind::listing;
  if (info.expires_at_ns != 0) options.ttl_ms = std::max<int64_t>((info.expires_at_ns - clock_.now_ns()) / kNsPerMs, 1);
  tiers_.near()->put(tiers_.key(at, info.kind), {.header = {}, .payload = hit.object.view()}, options,
                     NearCounter::copies);
}

void FillCoordinator::mark_unknown_put(const CachePath& at, ObjectKind kind, uint64_t epoch) {
  counters_.add(CacheCounter::unknown_put);
  if (!rule_enabled(Rule::kUnknownPutMarks)) return;
  // After one TTL the entry has expired, whenever it arrives.
  const int64_t ttl_ns = clock_.ttl_ms() * kNsPerMs;
  const int64_t until_ns = ttl_ns > 0 ? clock_.monotonic_ns() + ttl_ns : INT64_MAX;
  table_.mark(RecordPath(at.backend->seeds, at.path), kind, until_ns, epoch);
  // The table is bounded. A new epoch invalidates all entries, including late ones, so it can drop the older marks.
  if (table_.overflowed()) epochs_.renew();
}

}  // namespace ragfs
