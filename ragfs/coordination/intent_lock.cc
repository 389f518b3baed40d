// Each mutation first appends its intent, and then looks at the other open intents. The log orders the appends, so at
// least one of two conflicting mutations sees the other.
// - A mutation that sees a conflicting exclusive intent backs off: it commits its own intent, waits, and starts again.
// - An exclusive mutation that sees shared intents keeps its own intent open while it waits, so that new writers cannot
//   starve it. It backs off after kDrainMs, because it would otherwise block a whole subtree for as long as one slow
//   writer runs.
// No mutation waits for long while its intent is open, so there is no deadlock.
//
// To renew the lock, the holder appends a new intent before it commits the old intent. At least one of the two is
// therefore open at all times.
#include "ragfs/coordination/intent_lock.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/mutation_announcer.h"
#include "ragfs/coordination/ring.h"

namespace ragfs {
namespace {

constexpr int64_t kIntentRenewalMs = 4'000;
// The holder stops relying on an intent 2 s before other processes ignore it, so that a request in transit has time to
// arrive.
constexpr int64_t kIntentUsableMs = IntentLock::kExpiryMs - 2'000;
constexpr int64_t kDrainMs = 1'000;
constexpr int64_t kMaxLockWaitMs = 30'000;
constexpr int kMaxLockPollMs = 25;
constexpr size_t kMaxForbiddenStates = 64;
// If a request of a mutation may still reach the backend, the mutation leaves its lock in the log. A log in shared
// memory has room for only Ring::kSlots open intents. When it is full, it drops the intent that would expire first,
// which is usually such a lock. So if this many intents are open, the mutation does not rely on the log, and waits for
// the lock's expiry before it returns.
constexpr size_t kMaxOpenIntentsToDefer = Ring::kSlots / 2;

ObjectId forbidding_object(uint64_t state) { return mix64(state) & ~ObjectId{1}; }

std::unexpected<Error> still_locked() {
  return fail_client_safe(ErrorCode::lock_conflict, "another process is still changing this path; try again");
}

// Maps the ID of each of `subtrees` to a second ID, which an intent names to lock that subtree exclusively. No cache
// entry depends on these second IDs, so naming them invalidates nothing.
std::vector<ObjectId> exclusive_objects(std::vector<ObjectId> subtrees) {
  for (ObjectId& object : subtrees) object = mix64(object) & ~ObjectId{1};
  std::ranges::sort(subtrees);
  subtrees.erase(std::ranges::unique(subtrees).begin(), subtrees.end());
  return subtrees;
}

std::unexpected<Error> lock_lost() {
  return fail_client_safe(ErrorCode::lock_conflict,
                          "the operation was stopped, because it has lost the lock that excludes other writers");
}

}  // namespace

IntentLock::IntentLock(MutationAnnouncer& announcer, Coordinator::Intent::State& intent, LockedObjects objects)
    : announcer_(announcer),
      intent_(intent),
      changed_(intent.entry.objects),
      exclusive_(exclusive_objects(std::move(objects.subtrees))),
      blocking_(exclusive_objects(objects.enclosing)),
      overlapping_(std::move(objects.entries)),
      only_lock_files_(objects.only_lock_files) {
  // A large batch of writes names an enclosing subtree in its intent instead of each file. An intent that names a
  // subtree around our paths therefore counts as overlapping our lock. The exception is if our paths are lock files: a
  // batch changes no lock file, and waiting for it would delay the renewal of a path lock.
  if (!only_lock_files_) {
    overlapping_.insert(overlapping_.end(), objects.enclosing.begin(), objects.enclosing.end());
  }
  overlapping_.insert(overlapping_.end(), blocking_.begin(), blocking_.end());
  std::ranges::sort(overlapping_);
  intent_.is_lock = true;
  append_to_lock_log();
}

IntentLock::~IntentLock() {
  intent_.entry.objects = changed_;
  // If the epoch has no invalidation log, Coordinator::commit() appends nothing. The intent may be open in the separate
  // log that serves only for locks (LogGrant::lock_log), so commit it here.
  if (intent_.session->grant.log == nullptr) close(intent_.entry.id);
}

bool IntentLock::may_enter(State next) const {
  switch (next) {
    case State::shared: return is_lost() && on_loss_ == OnLoss::take_again;
    case State::exclusive_in_log: return state_ == State::shared || state_ == State::lost_shared;
    case State::exclusive: return state_ == State::exclusive_in_log;
    case State::lost_shared: return state_ == State::shared;
    case State::lost_exclusive: return has_exclusive_intent();
  }
  std::unreachable();
}

void IntentLock::enter(State next) {
  RAGFS_DCHECK(may_enter(next));
  state_ = next;
  if (has_exclusive_intent()) has_been_exclusive_ = true;
}

void IntentLock::lose() {
  if (!is_lost()) enter(has_exclusive_intent() ? State::lost_exclusive : State::lost_shared);
}

template <typename Visit>
bool IntentLock::visit_open_intents(const Visit& visit) const {
  if (!intent_.reply.gap) return announcer_.follower().visit_open_intents(*intent_.session, visit);
  for (const LogEntry& open : intent_.reply.entries) visit(open.id, open.objects);
  return true;
}

void IntentLock::forbid(uint64_t state) {
  RAGFS_DCHECK(kept_ != Kept::no);
  if (forbidden_.size() == kMaxForbiddenStates) return keep_until_expiry(Kept::exclusive);
  forbidden_.push_back(forbidding_object(state));
}

bool IntentLock::is_forbidden(uint64_t state) const {
  if (log() == nullptr) return false;
  // After a change of the epoch, holders_of() returns nullopt, and this method returns false although `state` may still
  // be forbidden. That is safe, because the caller must call confirm() before it sends its request. confirm() then
  // either fails, or waits until the locks that forbid states in the earlier epoch's log have expired.
  const std::optional<std::vector<uint64_t>> holders = holders_of({forbidding_object(state)});
  return holders && !holders->empty();
}

// Our own intent stays open during this wait. That cannot cause a deadlock, because we wait only for locks that
// finished mutations have left in the log, and those mutations wait for nothing.
Result<void> IntentLock::wait_until_allowed(uint64_t state, Deadline deadline) {
  for (int attempt = 0; is_forbidden(state); ++attempt) {
    if (caller_gave_up(deadline)) return still_locked();
    RAGFS_RETURN_IF_ERROR(renew());
    // Ignore a failed poll. Even without replies from the log, holders_of() omits the lock that we wait for once that
    // lock has expired.
    (void)poll(attempt);
  }
  return {};
}

bool IntentLock::can_defer_wait() const {
  if (backend_wait_ != Wait::deferred || intent_.session->grant.log == nullptr) return false;
  size_t open_intents = 0;
  const bool is_same_epoch = visit_open_intents([&](uint64_t, const std::vector<ObjectId>&) { ++open_intents; });
  return is_same_epoch && open_intents < kMaxOpenIntentsToDefer && has_common_log();
}

Deadline IntentLock::guard_late_requests(Wait wait) {
  const Deadline at_once = Deadline::at_ns(0);
  if (kept_ == Kept::no) return at_once;
  const Deadline expiry = Deadline::in_ms(kExpiryMs);
  // A request of this mutation may still reach the backend, so its lock must stay in force until `expiry`. Record that
  // in this process's memory first, because the append below may fail. Other processes learn of the lock from the log
  // if the append succeeds.
  if (!only_lock_files_) announcer_.follower().deferred_wait().on_kept_lock(intent_.session->grant.epoch, expiry);
  if (is_lost()) return expiry;
  LogEntry kept = intent_.entry;
  kept.id = announcer_.follower().next_id();
  kept.ttl_ms = kExpiryMs;
  const bool is_kept_exclusive = kept_ == Kept::exclusive || (kept_ == Kept::as_held && has_been_exclusive_);
  kept.objects = changed_;
  std::vector<ObjectId> further = is_kept_exclusive ? exclusive_ : forbidden_;
  if (!only_lock_files_) further.push_back(kKeptLockObject);
  announcer_.add_objects(kept.objects, further);
  if (!exchange(&kept)) return expiry;
  if (intent_.session->grant.mode == CoordinationMode::redis) return at_once;

  // The lock is not in a Redis invalidation log, so a later writer may miss it: a log in shared memory (a ring) is
  // freed when its last process exits, and other hosts may use another log. The caller therefore waits for the lock's
  // expiry, unless the wait can be deferred. In that case, this process keeps the ring open until the expiry.
  if (wait == Wait::by_caller || !can_defer_wait()) return expiry;
  announcer_.follower().deferred_wait().stay_until(expiry);
  return at_once;
}

InvalidationLog* IntentLock::log() const {
  const LogGrant& grant = intent_.session->grant;
  if (grant.log != nullptr) return grant.log.get();
  // This epoch has no invalidation log, so the intent was sent to lock_log, a log that serves only for locks. The
  // mutation has a lock only if that append has succeeded, which the reply's flag `gap` shows. The flag normally means
  // that the reader has missed entries. We read lock_log from position 0, so every real reply has the flag set, whereas
  // a failed append leaves an empty reply without it.
  return intent_.reply.gap ? grant.lock_log.get() : nullptr;
}

int64_t IntentLock::age_ms() const { return (boot_clock().monotonic_ns() - intent_.sent_ns) / kNsPerMs; }

Result<LogReply> IntentLock::exchange(const LogEntry* entry) const {
  constexpr int64_t kTimeoutMs = LogFollower::kRequestTimeoutMs;
  if (log() == nullptr) return fail(ErrorCode::unavailable, "no log");
  if (intent_.session->grant.log == nullptr) return log()->exchange(0, entry, Deadline::in_ms(kTimeoutMs));
  return announcer_.follower().exchange(*intent_.session, entry, kTimeoutMs, Deadline::never());
}

void IntentLock::append_to_lock_log() {
  InvalidationLog* const lock_log = intent_.session->grant.lock_log.get();
  if (lock_log == nullptr) return;
  const Deadline timeout = Deadline::in_ms(LogFollower::kRequestTimeoutMs);
  intent_.reply = lock_log->exchange(0, &intent_.entry, timeout).value_or(LogReply());
}

bool IntentLock::close(uint64_t id) const {
  const LogEntry commit{.kind = LogEntryKind::commit, .id = id, .objects = changed_};
  const Result<LogReply> reply = exchange(&commit);
  return reply && reply->intent_was_open;
}

Result<void> IntentLock::reopen(Deadline deadline) {
  RAGFS_DCHECK(!is_lost());
  std::vector<ObjectId>& objects = intent_.entry.objects = changed_;
  if (has_exclusive_intent()) announcer_.add_objects(objects, exclusive_);
  const Result<void> announced = announcer_.announce(intent_, deadline);
  if (announced) append_to_lock_log();
  return announced;
}

std::optional<std::vector<uint64_t>> IntentLock::holders_of(const std::vector<ObjectId>& objects) const {
  std::vector<uint64_t> holders;
  const auto visit = [&](uint64_t id, const std::vector<ObjectId>& named) {
    const auto is_wanted = [&](ObjectId object) { return std::ranges::binary_search(objects, object); };
    if (id == intent_.entry.id || std::ranges::none_of(named, is_wanted)) return;
    if (std::ranges::find(named, kLateCallObject) == named.end()) holders.push_back(id);
  };
  if (!visit_open_intents(visit)) return std::nullopt;
  std::erase_if(holders, [&](uint64_t id) { return announcer_.ms_since_first_seen(id) >= kExpiryMs; });
  return holders;
}

bool IntentLock::poll(int attempt) {
  // Pause for a random time, so that two mutations that have backed off from each other do not collide again.
  const auto limit_ns = static_cast<uint64_t>(std::min(2 + attempt, kMaxLockPollMs) * kNsPerMs);
  sleep_interruptibly(Deadline::in_ns(static_cast<int64_t>(random_u64() % limit_ns)));
  // Check for an interrupt explicitly, because the pause may have been too short to run the check.
  (void)is_interrupted();
  Result<LogReply> reply = poll_log();
  if (!reply) return false;
  intent_.reply = *std::move(reply);
  return true;
}

std::optional<std::vector<uint64_t>> IntentLock::find_blockers(Deadline deadline) {
  std::optional<std::vector<uint64_t>> blockers = holders_of(blocking_);
  if (!has_exclusive_intent() || !blockers || !blockers->empty()) return blockers;
  for (int attempt = 0;; ++attempt) {
    blockers = holders_of(overlapping_);
    if (!blockers || blockers->empty() || age_ms() >= kDrainMs || caller_gave_up(deadline)) return blockers;
    if (!poll(attempt)) return std::nullopt;
  }
}

void IntentLock::wait_for(const std::vector<uint64_t>& blockers, Deadline deadline) {
  for (int attempt = 0; !caller_gave_up(deadline) && poll(attempt); ++attempt) {
    const std::optional<std::vector<uint64_t>> holders = holders_of(overlapping_);
    if (!holders || std::ranges::find_first_of(*holders, blockers) == holders->end()) return;
  }
}

Result<void> IntentLock::finish_deferred_wait(Deadline deadline) {
  const Deadline end = announcer_.follower().deferred_wait().end_in(intent_.session->grant.epoch);
  if (only_lock_files_ || end.expired()) return {};
  close(intent_.entry.id);
  while (!end.expired() && !caller_gave_up(deadline)) sleep_interruptibly(Deadline::earlier(end, deadline));
  if (end.expired()) return reopen(deadline);
  lose();
  return still_locked();
}

Result<void> IntentLock::acquire(Deadline deadline) {
  RAGFS_DCHECK(state_ == State::shared || state_ == State::exclusive_in_log);
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxLockWaitMs));
  while (true) {
    RAGFS_RETURN_IF_ERROR(finish_deferred_wait(deadline));
    if (log() == nullptr) return {};
    const std::optional<std::vector<uint64_t>> blockers = find_blockers(deadline);
    if (blockers && blockers->empty()) return {};
    close(intent_.entry.id);
    if (blockers) wait_for(*blockers, deadline);
    if (caller_gave_up(deadline)) {
      lose();
      return still_locked();
    }
    RAGFS_RETURN_IF_ERROR(reopen(deadline));
  }
}

bool IntentLock::has_common_log() const {
  const LogGrant& grant = intent_.session->grant;
  if (grant.log == nullptr || grant.presence == nullptr) return log() != nullptr;
  const Result<void> alone = grant.presence->probe_for_writers();
  return alone || alone.error().code != ErrorCode::lock_conflict;
}

Result<Excluded> IntentLock::make_exclusive(Deadline deadline) {
  if (is_lost() && on_loss_ == OnLoss::stop) return lock_lost();
  if (may_enter(State::exclusive_in_log)) {
    enter(State::exclusive_in_log);
    close(intent_.entry.id);
    RAGFS_RETURN_IF_ERROR(reopen(deadline));
    RAGFS_RETURN_IF_ERROR(acquire(deadline));
    if (has_common_log()) enter(State::exclusive);
  }
  return is_exclusive() ? Excluded::all_writers : Excluded::some_writers;
}

Result<void> IntentLock::renew() {
  const bool has_new_epoch = announcer_.follower().session() != intent_.session;
  if (has_new_epoch || (log() != nullptr && age_ms() >= kIntentUsableMs)) lose();
  if (!is_lost() && log() != nullptr && age_ms() >= kIntentRenewalMs) {
    const uint64_t old_id = intent_.entry.id;
    const int64_t usable_until_ns = intent_.sent_ns + kIntentUsableMs * kNsPerMs;
    // Do not cache the written content after the lock has been renewed. The new intent would start a new search for
    // concurrent changes of the same paths, and that search would miss the changes since the first intent.
    intent_.covering.clear();
    const Result<void> appended = announcer_.append_intent(intent_, Deadline::never());
    append_to_lock_log();
    if (!close(old_id) || !appended || boot_clock().monotonic_ns() >= usable_until_ns) lose();
  }
  if (!is_lost() || on_loss_ == OnLoss::take_again) return {};
  return lock_lost();
}

Result<void> IntentLock::wait_for_epoch_lease(Deadline deadline) {
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxLockWaitMs));
  while (!announcer_.confirm_session(Deadline::earlier(deadline, Deadline::in_ms(kIntentRenewalMs)))) {
    if (caller_gave_up(deadline)) lose();
    RAGFS_RETURN_IF_ERROR(renew());
  }
  return {};
}

Result<void> IntentLock::confirm(Deadline deadline) {
  // If the mutation cannot continue without its exclusive lock, also make sure that this process may still rely on the
  // current epoch (its epoch lease). Once all such leases have ended, another process may start writing in a new epoch,
  // whose log does not contain our lock.
  if (on_loss_ == OnLoss::stop && has_exclusive_intent() && intent_.session->grant.log != nullptr) {
    RAGFS_RETURN_IF_ERROR(wait_for_epoch_lease(deadline));
  }
  if (Result<void> renewed = renew(); !renewed || !is_lost()) return renewed;
  close(intent_.entry.id);
  intent_.covering.clear();
  enter(State::shared);
  Result<void> acquired = reopen(deadline);
  if (acquired) acquired = acquire(deadline);
  if (!acquired) {
    lose();
    // Taking the lock again has failed. Call require() to prevent further attempts, so that the other requests of a
    // batch fail at once.
    require();
  }
  return acquired;
}

}  // namespace ragfs
