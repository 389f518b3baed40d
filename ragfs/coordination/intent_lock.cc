// Each mutation first appends its intent, and then looks at the other open intents. The log orders the appends, so at
// least one of two conflicting mutations sees the other.
// - A mutation that sees an exclusive intent gives way: it commits its own intent, waits, and starts again.
// - An exclusive mutation that sees shared intents keeps its own open, so that new writers cannot starve it. It gives
//   way after kDrainMs, so that one slow writer does not block a whole subtree.
// No mutation waits for long with an open intent, so there is no deadlock.
//
// A renewal appends a new intent before it commits the old one. Every state of the log thus shows one of them.
#include "ragfs/coordination/intent_lock.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/mutation_announcer.h"

namespace ragfs {
namespace {

constexpr int64_t kIntentRenewalMs = 4'000;
constexpr int64_t kIntentUsableMs = IntentLock::kExpiryMs - 2'000;  // leaves time for a request in transit
constexpr int64_t kDrainMs = 1'000;
constexpr int64_t kMaxLockWaitMs = 30'000;
constexpr int kMaxLockPollMs = 25;

// The objects that stand for exclusive locks of `subtrees`. No cache entry depends on them.
std::vector<ObjectId> exclusive_objects(std::vector<ObjectId> subtrees) {
  for (ObjectId& object : subtrees) object = mix64(object) & ~ObjectId{1};
  std::ranges::sort(subtrees);
  subtrees.erase(std::ranges::unique(subtrees).begin(), subtrees.end());
  return subtrees;
}

}  // namespace

IntentLock::IntentLock(MutationAnnouncer& announcer, Coordinator::Intent::State& intent, LockedObjects objects)
    : announcer_(announcer),
      intent_(intent),
      changed_(intent.entry.objects),
      exclusive_(exclusive_objects(std::move(objects.subtrees))),
      blocking_(exclusive_objects(objects.enclosing)),
      overlapping_(std::move(objects.entries)) {
  // A large batch names a subtree instead of its files. It changes no lock file, and must not delay their renewal.
  if (!objects.only_lock_files) {
    overlapping_.insert(overlapping_.end(), objects.enclosing.begin(), objects.enclosing.end());
  }
  overlapping_.insert(overlapping_.end(), blocking_.begin(), blocking_.end());
  std::ranges::sort(overlapping_);
  intent_.is_lock = true;
  append_to_lock_log();
}

IntentLock::~IntentLock() {
  intent_.entry.objects = changed_;
  if (intent_.session->grant.log == nullptr) close(intent_.entry.id);  // the Coordinator has no log to commit it in
}

Deadline IntentLock::guard_late_requests() {
  const Deadline at_once = Deadline::at_ns(0);
  if (kept_ == Kept::no) return at_once;
  if (is_lost_) return Deadline::in_ms(kExpiryMs);
  LogEntry kept = intent_.entry;
  kept.id = announcer_.follower().next_id();
  kept.ttl_ms = kExpiryMs;
  if (kept_ == Kept::exclusive && !is_exclusive_) announcer_.add_objects(kept.objects, exclusive_);
  const bool is_kept = exchange(&kept).has_value();
  // A ring ends with the last process of its host, and other hosts do not see it.
  const bool outlives_process = is_kept && intent_.session->grant.mode == CoordinationMode::redis;
  return outlives_process ? at_once : Deadline::in_ms(kExpiryMs);
}

InvalidationLog* IntentLock::log() const {
  const LogGrant& grant = intent_.session->grant;
  if (grant.log != nullptr) return grant.log.get();
  return intent_.reply.gap ? grant.lock_log.get() : nullptr;  // without a reply, the append has failed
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
  std::vector<ObjectId>& objects = intent_.entry.objects = changed_;
  if (is_exclusive_) announcer_.add_objects(objects, exclusive_);
  is_lost_ = false;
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
  if (intent_.reply.gap) {
    for (const LogEntry& open : intent_.reply.entries) visit(open.id, open.objects);
  } else if (!announcer_.follower().visit_open_intents(*intent_.session, visit)) {
    return std::nullopt;
  }
  std::erase_if(holders, [&](uint64_t id) { return announcer_.ms_since_first_seen(id) >= kExpiryMs; });
  return holders;
}

bool IntentLock::poll(int attempt) {
  // The random part separates two mutations that have given way to each other.
  const auto limit_ns = static_cast<uint64_t>(std::min(2 + attempt, kMaxLockPollMs) * kNsPerMs);
  sleep_interruptibly(Deadline::in_ns(static_cast<int64_t>(random_u64() % limit_ns)));
  (void)is_interrupted();  // the pause may be too short to run the check
  Result<LogReply> reply = poll_log();
  if (!reply) return false;
  intent_.reply = *std::move(reply);
  return true;
}

std::optional<std::vector<uint64_t>> IntentLock::find_blockers(Deadline deadline) {
  std::optional<std::vector<uint64_t>> blockers = holders_of(blocking_);
  if (!is_exclusive_ || !blockers || !blockers->empty()) return blockers;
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

Result<void> IntentLock::acquire(Deadline deadline) {
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxLockWaitMs));
  while (log() != nullptr) {
    const std::optional<std::vector<uint64_t>> blockers = find_blockers(deadline);
    if (blockers && blockers->empty()) break;
    close(intent_.entry.id);
    if (blockers) wait_for(*blockers, deadline);
    if (caller_gave_up(deadline)) {
      is_lost_ = true;
      return fail_client_safe(ErrorCode::lock_conflict, "another process is still changing this path; try again");
    }
    RAGFS_RETURN_IF_ERROR(reopen(deadline));
  }
  return {};
}

Result<bool> IntentLock::make_exclusive(Deadline deadline) {
  if (std::exchange(is_exclusive_, true)) return is_exclusive();
  close(intent_.entry.id);
  Result<void> acquired = reopen(deadline);
  if (acquired) acquired = acquire(deadline);
  RAGFS_RETURN_IF_ERROR(acquired);
  excludes_all_ = log() != nullptr;
  if (const LogGrant& grant = intent_.session->grant; grant.log != nullptr && grant.presence != nullptr) {
    const Result<void> alone = grant.presence->probe_for_writers();
    excludes_all_ = alone || alone.error().code != ErrorCode::lock_conflict;
  }
  return excludes_all_;
}

Result<void> IntentLock::renew() {
  const bool has_new_epoch = announcer_.follower().session() != intent_.session;
  is_lost_ = is_lost_ || has_new_epoch || (log() != nullptr && age_ms() >= kIntentUsableMs);
  if (!is_lost_ && log() != nullptr && age_ms() >= kIntentRenewalMs) {
    const uint64_t old_id = intent_.entry.id;
    const int64_t usable_until_ns = intent_.sent_ns + kIntentUsableMs * kNsPerMs;
    intent_.covering.clear();  // a new overlap check would miss the changes so far
    const Result<void> appended = announcer_.append_intent(intent_, Deadline::never());
    append_to_lock_log();
    is_lost_ = !close(old_id) || !appended || boot_clock().monotonic_ns() >= usable_until_ns;
  }
  if (!is_lost_ || !is_required_) return {};
  return fail_client_safe(ErrorCode::lock_conflict,
                          "the operation was stopped, because it has lost the lock that excludes other writers");
}

Result<void> IntentLock::confirm(Deadline deadline) {
  // A writer with another log waits only until the epoch lease has ended.
  if (is_required_ && is_exclusive_ && intent_.session->grant.log != nullptr) {
    const Deadline limit = Deadline::earlier(deadline, Deadline::in_ms(kIntentRenewalMs));
    is_lost_ = is_lost_ || !announcer_.confirm_session(limit);
  }
  if (Result<void> renewed = renew(); !renewed || !is_lost_) return renewed;
  close(intent_.entry.id);
  intent_.covering.clear();
  is_exclusive_ = false;
  Result<void> acquired = reopen(deadline);
  if (acquired) acquired = acquire(deadline);
  if (!acquired) is_lost_ = is_required_ = true;  // the other requests of a batch fail at once
  return acquired;
}

}  // namespace ragfs
