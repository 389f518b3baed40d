#include "ragfs/coordination/coordinator.h"

#include <utility>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/coordination/lease_renewer.h"
#include "ragfs/coordination/mutation_announcer.h"
#include "ragfs/coordination/ring_log.h"

namespace ragfs {
namespace {

// A LogSource that always returns the same invalidation log, a ring buffer in this process's own memory. That suffices
// for a backend that no other process can reach.
class PrivateLogSource final : public LogSource {
 public:
  explicit PrivateLogSource(const Clock& clock) {
    grant_.epoch = random_u64() | 1;
    grant_.mode = CoordinationMode::host;
    grant_.log = private_ring(clock);
  }
  Result<LogGrant> acquire(LogNeed, uint64_t, Deadline) override { return grant_; }

 private:
  LogGrant grant_;
};

}  // namespace

struct Coordinator::Parts {
  Parts(std::unique_ptr<LogSource> source, CoordinatorOptions given)
      : options(std::move(given)),
        needs_thread(source != nullptr),
        follower(options),
        epochs(needs_thread ? std::move(source) : std::make_unique<PrivateLogSource>(*options.clock), follower),
        announcer(options, follower, epochs),
        renewer(options, follower, epochs) {}

  const CoordinatorOptions options;
  const bool needs_thread;
  bool abandoned = false;
  LogFollower follower;
  EpochTracker epochs;
  MutationAnnouncer announcer;
  // Declared last so that it is destroyed first, because its threads use the other members.
  LeaseRenewer renewer;
};

Coordinator::Intent::Intent(std::unique_ptr<State> state) : state_(std::move(state)) {}
Coordinator::Intent::Intent(Intent&&) noexcept = default;
Coordinator::Intent& Coordinator::Intent::operator=(Intent&&) noexcept = default;
Coordinator::Intent::~Intent() = default;

Coordinator::Coordinator(std::unique_ptr<LogSource> source, CoordinatorOptions options)
    : parts_(std::make_unique<Parts>(std::move(source), std::move(options))) {
  if (!parts_->options.caches) return;
  parts_->renewer.join_log();
  parts_->follower.report_change();
  if (parts_->needs_thread) parts_->renewer.start();
}

Coordinator::~Coordinator() {
  // In a child of fork(), leak the parts instead of destroying them. Their threads do not exist in the child, and their
  // mutexes may be locked.
  if (parts_->abandoned) (void)parts_.release();
}

bool Coordinator::is_current() const noexcept { return parts_->follower.is_current(); }

bool Coordinator::try_make_current() {
  if (is_current()) return true;
  return parts_->follower.is_just_behind_ring() && parts_->renewer.try_poll_ring();
}

bool Coordinator::make_current(Deadline deadline) {
  if (is_current() && !parts_->follower.needs_expiry_poll()) return true;
  if (parts_->abandoned || !parts_->options.caches) return false;
  if (parts_->needs_thread) parts_->renewer.start();
  parts_->follower.expire_unwatched();
  const bool is_covered = parts_->renewer.renew_for_read(LeaseRenewer::kReadRingTimeoutMs, deadline);
  parts_->follower.report_change();
  return is_covered;
}

bool Coordinator::needs_epoch_lease() const {
  if (parts_->abandoned || is_current()) return false;
  const std::shared_ptr<LogSession> session = parts_->follower.session();
  return session != nullptr && session->epoch_lease_until_ns <= parts_->options.clock->monotonic_ns();
}

void Coordinator::keep_epoch_lease() { parts_->renewer.note_use(); }

void Coordinator::set_idle_timeout_ms(int64_t timeout_ms) { parts_->renewer.set_idle_timeout_ms(timeout_ms); }

bool Coordinator::may_have_missed_write(int64_t age_ns) const { return parts_->follower.may_have_missed_write(age_ns); }

bool Coordinator::learn_all_intents(Deadline deadline) { return poll(deadline) && !parts_->follower.is_epoch_new(); }

bool Coordinator::poll(Deadline deadline) {
  if (!make_current(deadline)) return false;
  const std::shared_ptr<LogSession> session = parts_->follower.session();
  if (session->grant.log == nullptr) return false;
  return parts_->follower.poll(*session, LeaseRenewer::kMarkRingTimeoutMs, deadline).has_value();
}

const UnknownOutcomes& Coordinator::unknown_outcomes() const { return parts_->follower.unknown_outcomes(); }

bool Coordinator::has_unannounced_writes() const noexcept { return parts_->follower.has_unannounced_writes(); }

bool Coordinator::has_working_log() const noexcept { return !parts_->follower.is_blocked(); }

const LogView& Coordinator::view() const { return parts_->follower.view(); }

Result<Coordinator::Intent> Coordinator::begin(std::vector<ObjectId> objects, std::vector<ObjectId> covering,
                                               Deadline deadline) {
  if (parts_->needs_thread) parts_->renewer.start();
  parts_->renewer.note_use();
  auto state = parts_->announcer.begin(std::move(objects), std::move(covering), deadline);
  parts_->follower.report_change();
  RAGFS_RETURN_IF_ERROR(state);
  return Intent(*std::move(state));
}

std::unique_ptr<IntentLock> Coordinator::lock_of(Intent& intent, LockedObjects objects) {
  return std::make_unique<IntentLock>(parts_->announcer, *intent.state_, std::move(objects));
}

Deadline Coordinator::deferred_wait_end() const { return parts_->follower.deferred_wait().end_of_stay(); }

Result<Coordinator::Committed> Coordinator::commit(Intent intent, std::span<const ObjectId> discovered,
                                                   int64_t may_land_for_ms, int64_t timeout_ms) {
  auto committed = parts_->announcer.commit(*intent.state_, discovered, may_land_for_ms, Deadline::in_ms(timeout_ms));
  parts_->follower.report_change();
  return committed;
}

void Coordinator::report_outside_change(std::vector<ObjectId> objects, Deadline deadline) {
  parts_->follower.require_new_floor(FloorCause::outside_change);
  // This call appends the mark that reports the outside change.
  parts_->renewer.renew_for_read(LeaseRenewer::kMarkRingTimeoutMs, deadline);
  parts_->announcer.invalidate(std::move(objects), deadline);
  parts_->follower.report_change();
}

void Coordinator::defer_outside_change(std::vector<ObjectId> covering, Stamp stamp) {
  parts_->follower.defer_outside_change(std::move(covering), stamp);
}

void Coordinator::require_revalidation(std::span<const ObjectId> objects) {
  parts_->follower.require_revalidation(objects, MarkScope::objects, LeaseRenewer::kMarkRingTimeoutMs);
  parts_->follower.report_change();
}

uint64_t Coordinator::begin_lock_mark(std::span<const ObjectId> objects) {
  const uint64_t id =
      parts_->follower.require_revalidation(objects, MarkScope::locked_objects, LeaseRenewer::kMarkRingTimeoutMs);
  parts_->follower.report_change();
  return id;
}

void Coordinator::end_lock_mark(uint64_t id, KeptEntries kept) {
  if (!parts_->abandoned) parts_->follower.end_lock_mark(id, kept);
}

Deadline Coordinator::upgrade_period_end() const noexcept { return parts_->follower.unwatched_until(); }

void Coordinator::set_unwatched(std::string reason, Deadline until, StartupPhase startup) {
  parts_->follower.set_unwatched(std::move(reason), until, startup);
  // If the call above has ended the revalidation of every hit, the floor must be raised. Do that now instead of at the
  // next read. Otherwise, the cache entries that writes store until then would be below the new floor, and would need a
  // revalidation.
  if (parts_->options.caches) parts_->renewer.renew_for_read(LeaseRenewer::kMarkRingTimeoutMs, Deadline::never());
  parts_->follower.report_change();
}

CoordinationStatus Coordinator::status() const { return parts_->follower.status(); }

void Coordinator::abandon_in_child() noexcept {
  parts_->abandoned = true;
  parts_->follower.abandon_in_child();
}

}  // namespace ragfs
