#include "ragfs/coordination/mutation_announcer.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/intent_lock.h"

namespace ragfs {
namespace {

// A writer waits this long for the mutex of the log in shared memory (the ring). It then assumes that the holder is
// stopped, and replaces the ring.
constexpr int64_t kWriteRingTimeoutMs = 1'000;
constexpr int64_t kBeginTimeoutMs = 30'000;
constexpr int64_t kWriteRetryMs = 100;
constexpr size_t kMaxSeenIntents = 16'384;

// Sleeps until `until`. Returns false if `deadline` or an interrupt comes first.
bool sleep_before_deadline(Deadline until, Deadline deadline) {
  while (!until.expired()) {
    if (caller_gave_up(deadline)) return false;
    sleep_interruptibly(Deadline::earlier(until, deadline));
  }
  return true;
}

// Shows the other processes on this host that this one writes, by taking the presence lock `writing`. If a process on
// this host caches the tree with another log, waits until that process has stopped serving hits, because it would not
// see our intent.
Result<void> wait_for_foreign_readers(LogSession& session, Deadline deadline) {
  if (session.grant.presence == nullptr || session.writable_at_ns == 0) return {};
  if (session.writable_at_ns < 0) {
    RAGFS_ASSIGN_OR_RETURN(const Presence::ForeignReaders readers, session.grant.presence->announce_writer());
    const bool waits = readers == Presence::ForeignReaders::found && rule_enabled(Rule::kForeignWriterWaits);
    // Several threads may look for readers with another log at the same time. Each of their results is valid, so keep
    // the first result.
    int64_t unset = -1;
    const Deadline presence_lease_end = Deadline::in_ms(with_slack(kLeaseMs));
    session.writable_at_ns.compare_exchange_strong(unset, waits ? presence_lease_end.at_monotonic_ns() : 0);
  }
  if (sleep_before_deadline(Deadline::at_ns(session.writable_at_ns), deadline)) return {};
  return fail(ErrorCode::timeout, "timed out while waiting for another process to stop serving its cache");
}

Deadline after_read_lease(const LogSession& session) {
  return session.grant.read_lease_ns > 0 ? Deadline::in_ns(session.grant.read_lease_ns) : Deadline::at_ns(0);
}

std::unexpected<Error> not_announced(const Error& cause) {
  // Do not pass on an error such as not_found. Here it means a lost log or a missing bucket, but the caller would
  // mistake it for a missing path.
  const ErrorCode code = is_absence(cause.code) ? ErrorCode::unavailable : cause.code;
  return fail(code, "nothing was changed, because other processes cannot be notified: " + cause.message,
              cause.sys_errno);
}

}  // namespace

bool Coordinator::Intent::State::end_overlap_check() {
  return overlap_checker != nullptr && std::exchange(overlap_checker, nullptr)->end_overlap_check(entry.id);
}

MutationAnnouncer::MutationAnnouncer(const CoordinatorOptions& options, LogFollower& follower, EpochTracker& epochs)
    : options_(options), follower_(follower), epochs_(epochs) {}

void MutationAnnouncer::limit_objects(std::vector<ObjectId>& objects) const {
  if (objects.size() > kMaxLogObjects) objects = {options_.root};
}

void MutationAnnouncer::add_objects(std::vector<ObjectId>& objects, std::span<const ObjectId> added) const {
  if (objects.size() + added.size() > kMaxLogObjects) objects = {options_.root};
  objects.insert(objects.end(), added.begin(), added.end());
}

int64_t MutationAnnouncer::ms_since_first_seen(uint64_t intent_id) {
  const int64_t now_ns = boot_clock().monotonic_ns();
  const MutexLock lock(mutex_);
  // It is safe to forget when the intents were first seen: it can only make a mutation wait longer for another intent.
  if (first_seen_ns_.size() == kMaxSeenIntents) first_seen_ns_.clear();
  return (now_ns - first_seen_ns_.try_emplace(intent_id, now_ns).first->second) / kNsPerMs;
}

Result<std::unique_ptr<MutationAnnouncer::IntentState>> MutationAnnouncer::begin(std::vector<ObjectId> objects,
                                                                                 std::vector<ObjectId> covering,
                                                                                 Deadline deadline) {
  auto intent = std::make_unique<IntentState>();
  limit_objects(objects);
  intent->entry = {.kind = LogEntryKind::intent, .objects = std::move(objects), .ttl_ms = kIntentTtlMs};
  if (!covering.empty()) covering.push_back(options_.root);
  intent->covering = std::move(covering);
  RAGFS_RETURN_IF_ERROR(announce(*intent, deadline));
  return intent;
}

Result<void> MutationAnnouncer::announce(IntentState& intent, Deadline deadline) {
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kBeginTimeoutMs));
  for (const LogSession* failed = nullptr;; failed = intent.session.get()) {
    // For the intent, it is enough that the epoch lease was valid within the last kLeaseMs, because commit() checks the
    // epoch again with a valid lease. This matters if the epoch record is missing and `single_host` is not set: every
    // lease then ends at once, so each write would otherwise need one more read of the record.
    const int64_t recently_ns = options_.clock->monotonic_ns() - kLeaseMs * kNsPerMs;
    auto session = epochs_.session_for_write(recently_ns, failed, deadline);
    if (!session) return not_announced(session.error());
    const bool is_repeated = session->get() == failed;
    intent.session = *std::move(session);
    if (const auto waited = wait_for_foreign_readers(*intent.session, deadline); !waited) {
      return not_announced(waited.error());
    }
    const Result<void> appended = append_intent(intent, deadline);
    if (appended) return {};
    if (caller_gave_up(deadline) || (is_repeated && !sleep_before_deadline(Deadline::in_ms(kWriteRetryMs), deadline))) {
      return not_announced(appended.error());
    }
  }
}

Result<void> MutationAnnouncer::append_intent(IntentState& intent, Deadline deadline) {
  intent.end_overlap_check();
  // Use a new ID for each attempt. With the same ID, a delayed request of an earlier attempt could open the intent
  // again after it has expired.
  intent.entry.id = follower_.next_id();
  intent.sent_ns = boot_clock().monotonic_ns();
  intent.seen_by_all = Deadline::never();
  if (intent.session->grant.log == nullptr) return {};
  if (options_.caches && !intent.covering.empty()) {
    follower_.begin_overlap_check(intent.entry.id, intent.covering);
    intent.overlap_checker = &follower_;
  }
  RAGFS_ASSIGN_OR_RETURN(LogReply reply,
                         follower_.exchange(*intent.session, &intent.entry, kWriteRingTimeoutMs, deadline));
  intent.reply = std::move(reply);
  intent.seen_by_all = after_read_lease(*intent.session);
  return {};
}

Result<Coordinator::Committed> MutationAnnouncer::commit(IntentState& intent, std::span<const ObjectId> discovered,
                                                         int64_t may_land_for_ms, Deadline deadline) {
  RAGFS_DCHECK(intent.entry.kind == LogEntryKind::intent && intent.session != nullptr);
  const UninterruptibleScope uninterruptible;
  intent.entry.kind = LogEntryKind::commit;
  add_discovered(intent, discovered);
  std::shared_ptr<LogSession> session = intent.session;
  const Result<Appended> appended = commit_in_current_epoch(intent, session, may_land_for_ms, deadline);
  if (!appended) {
    // Other nodes cannot be told of the change. Raise our own floor, so that at least this node serves no older cache
    // entry.
    follower_.require_new_floor(FloorCause::append_failed);
    return with_effect(Effect::complete,
                       fail(ErrorCode::cache_not_updated,
                            "other processes may not see the change for a while: " + appended.error().message));
  }
  if (rule_enabled(Rule::kCommitWait)) sleep_before_deadline(appended->seen_by_all, Deadline::never());
  return appended->committed;
}

void MutationAnnouncer::add_discovered(IntentState& intent, std::span<const ObjectId> discovered) const {
  for (const ObjectId object : discovered) {
    if (std::ranges::find(intent.entry.objects, object) != intent.entry.objects.end()) continue;
    intent.entry.objects.push_back(object);
    // The intent did not name this object, so readers learn of it only from the commit. The writer's wait for the
    // readers' leases must therefore start at the commit.
    intent.seen_by_all = Deadline::never();
    limit_objects(intent.entry.objects);
  }
}

Result<MutationAnnouncer::Appended> MutationAnnouncer::commit_in_current_epoch(IntentState& intent,
                                                                               std::shared_ptr<LogSession>& session,
                                                                               int64_t may_land_for_ms,
                                                                               Deadline deadline) {
  while (true) {
    const Result<void> waited = wait_for_foreign_readers(*session, deadline);
    Result<Appended> appended =
        waited ? append_commit(intent, *session, may_land_for_ms, deadline) : std::unexpected(waited.error());
    if (!appended && deadline.expired()) return appended;

    RAGFS_PAUSE_POINT("commit.before_epoch_check");
    if (appended && !rule_enabled(Rule::kWriterChecksEpoch)) return appended;
    const bool log_failed = waited && !appended;
    RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<LogSession> current,
                           log_failed ? recover_session(*session, deadline) : confirm_session(deadline));
    if (current != session) {
      // The epoch or its log has changed meanwhile. Readers in the new epoch may not see the earlier commit, so commit
      // again.
      session = std::move(current);
      continue;
    }
    if (appended) return appended;
    if (!sleep_before_deadline(Deadline::in_ms(kWriteRetryMs), deadline)) return appended;
  }
}

Result<MutationAnnouncer::Appended> MutationAnnouncer::append_commit(IntentState& intent, const LogSession& session,
                                                                     int64_t may_land_for_ms, Deadline deadline) {
  if (session.grant.log == nullptr) return Appended{};
  if (may_land_for_ms > 0 && rule_enabled(Rule::kLateCallIntent)) {
    // The backend call may still take effect. Append a second intent that is never committed, so that the objects stay
    // uncached until that is no longer possible and the intent expires.
    LogEntry late{.kind = LogEntryKind::intent,
                  .id = follower_.next_id(),
                  .objects = intent.entry.objects,
                  .ttl_ms = may_land_for_ms};
    if (intent.is_lock) add_objects(late.objects, {&IntentLock::kLateCallObject, 1});
    RAGFS_RETURN_IF_ERROR(follower_.exchange(session, &late, kWriteRingTimeoutMs, deadline));
  }
  RAGFS_ASSIGN_OR_RETURN(const LogReply reply,
                         follower_.exchange(session, &intent.entry, kWriteRingTimeoutMs, deadline));
  const bool is_same_epoch = &session == intent.session.get();
  const bool was_open = is_same_epoch && reply.intent_was_open;
  const bool is_alone = intent.end_overlap_check();
  const bool may_store = is_same_epoch ? was_open && is_alone : !rule_enabled(Rule::kWriteThroughSameEpoch);
  // A reader may serve hits for one read lease after its last poll, so the writer must wait that long before it
  // returns. Normally the wait counts from the intent, because a reader that has seen the open intent no longer serves
  // the old cache entries. If the intent lacked some of the objects or was no longer open, readers must see the commit
  // itself, so the wait starts again now.
  const bool waits_again = intent.seen_by_all.is_never() || (!was_open && rule_enabled(Rule::kWaitAgain));
  return Appended{{{session.grant.epoch, reply.head}, may_store && may_land_for_ms <= 0},
                  waits_again ? after_read_lease(session) : intent.seen_by_all};
}

void MutationAnnouncer::invalidate(std::vector<ObjectId> objects, Deadline deadline) {
  const std::shared_ptr<LogSession> session = follower_.session();
  if (session == nullptr || session->grant.log == nullptr) return;
  limit_objects(objects);
  const LogEntry entry{.kind = LogEntryKind::commit, .id = follower_.next_id(), .objects = std::move(objects)};
  if (!follower_.exchange(*session, &entry, kWriteRingTimeoutMs, deadline)) return;
  sleep_before_deadline(after_read_lease(*session), deadline);
}

Result<std::shared_ptr<LogSession>> MutationAnnouncer::wait_for_session(const LogSession* failed, Deadline deadline) {
  const int64_t now_ns = options_.clock->monotonic_ns();
  while (true) {
    auto session = epochs_.session_for_write(now_ns, failed, deadline);
    if (session || !sleep_before_deadline(Deadline::in_ms(kWriteRetryMs), deadline)) return session;
  }
}

}  // namespace ragfs
