#include "ragfs/coordination/log_follower.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/slack.h"

namespace ragfs {
namespace {

constexpr size_t kMaxRecentRings = 8;
// The most differences between cache entries and the backend that are remembered while the log is unreachable. Further
// differences are dropped; the next revalidation of their entries finds them again.
constexpr size_t kMaxDifferences = 64;
// While an intent is open in the log in shared memory (the ring), blocking reads poll the ring at this interval,
// because a ring expires an intent only during a request. Correctness does not depend on these polls: an overdue intent
// that stays open in the view only prevents hits on its own paths.
constexpr int64_t kOpenIntentPollNs = 10 * kNsPerMs;

// Shortens a lease by 1 %, so that it ends in time even if the clock rates of two hosts differ by that much.
constexpr int64_t usable_lease_ns(int64_t lease_ns) { return std::max<int64_t>(lease_ns - lease_ns / 100, 1); }

}  // namespace

LogSession::LogSession(LogGrant granted)
    : grant(std::move(granted)),
      is_ring(grant.log != nullptr && grant.log->shared_head() != nullptr),
      epoch_lease_until_ns(grant.valid_until_ns) {}

bool caller_gave_up(Deadline deadline) { return deadline.expired() || has_noticed_interrupt(); }

const std::string& LogFollower::Problems::first() const {
  for (const std::string* problem : {&unwatched, &source, &grant, &log}) {
    if (!problem->empty()) return *problem;
  }
  return presence;
}

StartupPhase LogFollower::Problems::startup_of_first() const {
  if (&first() == &unwatched) return unwatched_startup;
  return &first() == &grant ? grant_startup : StartupPhase::none;
}

LogFollower::LogFollower(const CoordinatorOptions& options)
    : options_(options), clock_(*options.clock), id_sequence_(random_u64()) {
  problems_.grant = "this process has not joined the invalidation log yet";
}

// --- Reads ---

bool LogFollower::is_just_behind_ring() const noexcept {
  constexpr uint64_t kMaxLag = 4096;  // The most log positions by which the view may be behind.
  const std::atomic<uint64_t>* const head = shared_head_.load(std::memory_order_acquire);
  if (head == nullptr || !is_before(current_until_ns_)) return false;
  const uint64_t position = view_.position();
  return head->load(std::memory_order_acquire) - position <= kMaxLag;
}

int64_t LogFollower::read_lease_until_ns() const {
  if (!rule_enabled(Rule::kReadLease) || session_->is_ring) return INT64_MAX;
  return synchronized_at_ns_ + usable_lease_ns(session_->grant.read_lease_ns);
}

int64_t LogFollower::other_leases_until_ns() const {
  if (!options_.caches || !problems_.first().empty() || floors_raised_ != floors_required_) return INT64_MIN;
  if (!rule_enabled(Rule::kReaderChecksEpoch)) return presence_until_ns_;
  return std::min(session_->epoch_lease_until_ns.load(), presence_until_ns_);
}

bool LogFollower::has_read_lease(int64_t start_ns) const {
  return synchronized_at_ns_ > start_ns || (read_lease_until_ns() > start_ns && is_at_head());
}

bool LogFollower::covers(int64_t start_ns) const {
  const MutexLock lock(mutex_);
  return other_leases_until_ns() > start_ns && has_read_lease(start_ns);
}

bool LogFollower::is_synchronized(int64_t start_ns) const {
  const MutexLock lock(mutex_);
  return session_ != nullptr && problems_.log.empty() && has_read_lease(start_ns) && start_ns < expiry_poll_ns_;
}

void LogFollower::publish() {
  RAGFS_DCHECK(floors_raised_ <= floors_required_);
  const int64_t until_ns = other_leases_until_ns();
  current_until_ns_.store(until_ns == INT64_MIN ? until_ns : std::min(until_ns, read_lease_until_ns()),
                          std::memory_order_release);
  blocked_.store(!problems_.first().empty(), std::memory_order_release);
  const bool polls_for_expiry = session_ != nullptr && session_->is_ring && view_.has_open_intents();
  expiry_poll_ns_.store(polls_for_expiry ? synchronized_at_ns_ + kOpenIntentPollNs : INT64_MAX);
}

// --- The epoch lease ---

std::shared_ptr<LogSession> LogFollower::session() const {
  const MutexLock lock(mutex_);
  return session_;
}

std::shared_ptr<LogSession> LogFollower::adopt(LogGrant grant) {
  if (!grant.may_write) grant.log = nullptr;
  // These two are declared before the lock, so that they are destroyed after the mutex is released. Their destructors
  // close files.
  std::shared_ptr<LogSession> previous;
  std::shared_ptr<InvalidationLog> oldest_ring;
  const MutexLock lock(mutex_);
  if (grant.valid_until_ns != INT64_MAX) ++reported_.record_reads;
  if (grant.has_unannounced_writes) has_unannounced_writes_ = true;
  foreign_user_until_ns_ = grant.foreign_user_until_ns;
  set_problem(problems_.source, "");
  if (grant.log != nullptr) {
    set_problem(problems_.grant, "");
  } else {
    set_problem(problems_.grant, grant.reason.empty() ? "the tree has no invalidation log" : grant.reason);
    problems_.grant_startup = grant.startup;
  }
  previous = session_;
  // Continue the present session only if the grant is unchanged and no request has found the log lost. After such a
  // loss, start a new session with an empty view even if the LogSource returns the same log again. That can happen if
  // the failed request went to another Redis server, which does not have the log.
  if (previous != nullptr && !log_is_lost_ && previous->grant.epoch == grant.epoch &&
      previous->grant.log == grant.log && previous->grant.lock_log == grant.lock_log &&
      previous->grant.may_write == grant.may_write) {
    session_->epoch_lease_until_ns = grant.valid_until_ns;
  } else {
    start_session(std::move(grant));
  }
  if (recent_rings_.size() > kMaxRecentRings) {
    oldest_ring = std::move(recent_rings_.front());
    recent_rings_.pop_front();
  }
  publish();
  return session_;
}

void LogFollower::start_session(LogGrant grant) {
  current_until_ns_ = INT64_MIN;  // Stop all hits before the view changes.
  if (session_ != nullptr && session_->grant.epoch != grant.epoch) {
    ++reported_.epoch_changes;
    epoch_is_new_until_ns_ = clock_.monotonic_ns() + kIntentTtlMs * kNsPerMs;
    const bool is_starting = floors_raised_ == 0;
    if (!is_starting) missed_writes_until_ns_ = epoch_is_new_until_ns_;
  }
  request_floor(FloorCause::new_epoch);
  abandon_open_intents();
  session_ = std::make_shared<LogSession>(std::move(grant));
  const LogGrant& granted = session_->grant;
  view_.reset(granted.log != nullptr ? granted.epoch : 0);
  shared_head_ = session_->is_ring ? granted.log->shared_head() : nullptr;
  if (session_->is_ring) recent_rings_.push_back(granted.log);
  synchronized_at_ns_ = INT64_MIN;
  presence_until_ns_ = granted.presence != nullptr ? INT64_MIN : INT64_MAX;
  log_is_lost_ = false;
  problems_.log.clear();
  problems_.presence.clear();
  status_changed_ = true;
}

void LogFollower::note_source_failure(const Error& error) {
  const int64_t now_ns = clock_.monotonic_ns();
  const MutexLock lock(mutex_);
  ++reported_.record_reads;
  if (session_ != nullptr && session_->epoch_lease_until_ns > now_ns) return;
  // Keep the first error, so that a retry that fails with another message is not reported as a change of the status.
  if (problems_.source.empty()) set_problem(problems_.source, "cannot read the epoch record: " + error.text());
  publish();
}

uint64_t LogFollower::lost_epoch() const {
  const MutexLock lock(mutex_);
  return log_is_lost_ ? session_->grant.epoch : 0;
}

bool LogFollower::needs_epoch_record() const {
  const MutexLock lock(mutex_);
  return !problems_.source.empty() || !problems_.log.empty();
}

bool LogFollower::is_epoch_new() const {
  const MutexLock lock(mutex_);
  return clock_.monotonic_ns() < epoch_is_new_until_ns_;
}

bool LogFollower::may_have_missed_write(int64_t age_ns) const {
  const MutexLock lock(mutex_);
  return clock_.monotonic_ns() - age_ns < missed_writes_until_ns_;
}

// --- The log ---

uint64_t LogFollower::next_id() {
  // mix64() is a bijection, so an ID never repeats in this node. Mixing a counter is cheaper than asking the kernel for
  // a random number.
  const uint64_t id = mix64(id_sequence_++);
  return id != 0 ? id : mix64(id_sequence_++);
}

Result<LogReply> LogFollower::exchange(const LogSession& session, const LogEntry* entry, int64_t ring_timeout_ms,
                                       Deadline deadline) {
  RAGFS_DCHECK(session.grant.log != nullptr);
  // Ask for the log entries after the view's position. A node that does not cache never updates its view, so it always
  // asks from position 0. The reply is still short, because the log answers position 0 with only the open intents.
  const Stamp applied = view_.now();
  const uint64_t after = applied.epoch == session.grant.epoch ? applied.position : 0;
  const int64_t sent_ns = clock_.monotonic_ns();
  const Deadline timeout = Deadline::in_ms(session.is_ring ? ring_timeout_ms : with_slack(kRequestTimeoutMs));
  Result<LogReply> reply = session.grant.log->exchange(after, entry, Deadline::earlier(deadline, timeout));
  if (!reply) {
    if (!caller_gave_up(deadline)) note_log_failure(session, reply.error());
    return reply;
  }
  if (std::ranges::any_of(reply->entries, is_kept_lock)) {
    deferred_wait_.on_kept_lock(session.grant.epoch, Deadline::in_ms(kIntentLockExpiryMs));
  }
  RAGFS_PAUSE_POINT("log.before_apply");
  const MutexLock lock(mutex_);
  if (entry == nullptr) ++reported_.polls;
  if (session_.get() != &session) return reply;
  if (options_.caches) apply(*reply);
  judge_differences(sent_ns);
  synchronized_at_ns_ = std::max(synchronized_at_ns_, sent_ns);
  if (!log_is_lost_ && !problems_.log.empty()) set_problem(problems_.log, "");
  publish();
  return reply;
}

void LogFollower::apply(const LogReply& reply) {
  if (reply.gap && view_.position() != 0 && reply.head > view_.position()) {
    ++reported_.gaps;
    missed_writes_until_ns_ = clock_.monotonic_ns() + kIntentTtlMs * kNsPerMs;
    count_floor_rise(FloorCause::gap);
    abandon_open_intents();
  }
  for (const LogEntry& entry : reply.entries) {
    if (entry.kind == LogEntryKind::expiry) unknown_outcomes_.add(entry.objects);
    if (reports_outside_change(entry) && entry.position > view_.position()) {
      count_floor_rise(FloorCause::outside_change);
    }
  }
  view_.apply(reply);
}

void LogFollower::abandon_open_intents() {
  for (const auto& [id, objects] : view_.open_intents()) unknown_outcomes_.add(objects);
}

void LogFollower::note_log_failure(const LogSession& session, const Error& error) {
  const bool is_lost = error.code == ErrorCode::not_found;
  // A timeout of the log in shared memory (the ring) is not a failure of that log. It means that another process holds
  // the ring's lock, usually only for a moment.
  if (session.is_ring && !is_lost) return;
  const MutexLock lock(mutex_);
  if (session_.get() != &session) return;
  log_is_lost_ = log_is_lost_ || is_lost;
  if (problems_.log.empty()) set_problem(problems_.log, "cannot use the invalidation log: " + error.text());
  publish();
}

void LogFollower::begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering) {
  const MutexLock lock(mutex_);
  view_.begin_overlap_check(intent_id, std::move(covering));
}

bool LogFollower::end_overlap_check(uint64_t intent_id) {
  const MutexLock lock(mutex_);
  return view_.end_overlap_check(intent_id);
}

// --- Changes that are not in the log ---

bool LogFollower::has_presence_lease(int64_t at_ns) const {
  const MutexLock lock(mutex_);
  return presence_until_ns_ > at_ns;
}

void LogFollower::renew_presence_lease(const LogSession& session) {
  if (session.grant.presence == nullptr) return;
  const int64_t sent_ns = clock_.monotonic_ns();
  const Result<void> probe = session.grant.presence->probe_for_writers();
  const int64_t answered_ns = clock_.monotonic_ns();
  const MutexLock lock(mutex_);
  if (session_.get() != &session) return;
  set_problem(problems_.presence, probe ? "" : probe.error().message);
  if (probe) {
    // If the last search for writers with another log is too old (the presence lease has lapsed), raise the floor. Such
    // a writer may have changed files and exited in the meantime.
    if (presence_until_ns_ <= answered_ns && rule_enabled(Rule::kLapseRaisesFloor)) {
      request_floor(FloorCause::presence_lapsed);
    }
    presence_until_ns_ = std::max(presence_until_ns_, sent_ns + usable_lease_ns(with_slack(kLeaseMs) * kNsPerMs));
  } else {
    presence_until_ns_ = INT64_MIN;
  }
  publish();
}

void LogFollower::request_floor(FloorCause cause) {
  if (floors_required_ == floors_raised_) floor_cause_ = floors_raised_ == 0 ? FloorCause::start : cause;
  ++floors_required_;
}

void LogFollower::defer_outside_change(std::vector<ObjectId> covering, Stamp stamp) {
  const int64_t now_ns = clock_.monotonic_ns();
  const MutexLock lock(mutex_);
  if (problems_.log.empty() || &problems_.first() != &problems_.log || floors_raised_ != floors_required_) return;
  // The difference between the cache entry and the backend may later be reported as an outside change, so remember it
  // only if no RAGFS writer with another log can have caused it. Such a writer is ruled out while our epoch lease and
  // presence lease are valid, and no mutation of the previous epoch can still be running.
  const bool has_leases = now_ns < std::min(session_->epoch_lease_until_ns.load(), presence_until_ns_);
  if (!has_leases || now_ns < epoch_is_new_until_ns_ || differences_.size() == kMaxDifferences) return;
  if (std::ranges::find(differences_, covering, &Difference::covering) != differences_.end()) return;
  differences_.push_back({std::move(covering), stamp, now_ns});
}

void LogFollower::judge_differences(int64_t sent_ns) {
  bool is_unexplained = false;
  std::erase_if(differences_, [&](const Difference& difference) {
    // If the request was sent to the log before the cache entry was found to differ from the backend, its reply may
    // lack the intent that explains the difference. Keep the difference for a later reply.
    if (difference.seen_ns > sent_ns) return false;
    const auto is_unchanged = [&](ObjectId object) { return view_.check(object, difference.stamp) == Validity::valid; };
    is_unexplained = is_unexplained || std::ranges::all_of(difference.covering, is_unchanged);
    return true;
  });
  if (!is_unexplained) return;
  request_floor(FloorCause::outside_change);
  outside_change_request_ = floors_required_;
}

void LogFollower::count_floor_rise(FloorCause cause) {
  ++reported_.floor_rises[static_cast<size_t>(cause)];
  ++unreported_rises_[static_cast<size_t>(cause)];
  floor_has_risen_ = true;
}

void LogFollower::require_new_floor(FloorCause cause) {
  const MutexLock lock(mutex_);
  request_floor(problems_.unwatched.empty() ? cause : FloorCause::watch_resumed);
  if (cause == FloorCause::outside_change) outside_change_request_ = floors_required_;
  publish();
}

bool LogFollower::needs_new_floor() const {
  const MutexLock lock(mutex_);
  return options_.caches && floors_raised_ != floors_required_;
}

bool LogFollower::raise_floor(const LogSession& session, int64_t ring_timeout_ms, Deadline deadline) {
  std::vector<ObjectId> objects = {options_.root};
  uint64_t required = 0;
  {
    const MutexLock lock(mutex_);
    required = floors_required_;
    if (outside_change_request_ > floors_raised_) objects.push_back(kOutsideChangeObject);
  }
  const LogEntry mark{.kind = LogEntryKind::mark, .id = next_id(), .objects = std::move(objects)};
  if (!append_mark(session, mark, MarkScope::everything, ring_timeout_ms, deadline)) return false;
  const MutexLock lock(mutex_);
  // Count this rise of the floor, unless its cause is an outside change. apply() has already counted that kind when it
  // saw the mark.
  if (floor_cause_ != FloorCause::outside_change) count_floor_rise(floor_cause_);
  floors_raised_ = std::max(floors_raised_, required);
  publish();
  return true;
}

uint64_t LogFollower::require_revalidation(std::span<const ObjectId> objects, MarkScope scope,
                                           int64_t ring_timeout_ms) {
  if (!options_.caches || objects.empty()) return 0;
  const std::shared_ptr<LogSession> used = session();
  // Normally, a mark that names `objects` makes this process revalidate only their cache entries. Ask for a new floor
  // instead, which affects all entries, if there is no log or the objects do not fit into one mark. Also do so while
  // every hit is revalidated anyway: one later rise of the floor then replaces many marks, and the caller need not wait
  // for a failing log.
  if (is_blocked() || used == nullptr || used->grant.log == nullptr || objects.size() > kMaxLogObjects) {
    require_new_floor(FloorCause::mark_skipped);
    return 0;
  }
  const LogEntry mark{.kind = LogEntryKind::mark, .id = next_id(), .objects = {objects.begin(), objects.end()}};
  if (!append_mark(*used, mark, scope, ring_timeout_ms, Deadline::never()))
    require_new_floor(FloorCause::append_failed);
  return mark.id;  // Even after an error, another thread's poll may have brought the mark into the view.
}

void LogFollower::end_lock_mark(uint64_t id, KeptEntries kept) {
  const MutexLock lock(mutex_);
  view_.end_lock_mark(id, kept);
}

bool LogFollower::append_mark(const LogSession& session, const LogEntry& mark, MarkScope scope, int64_t ring_timeout_ms,
                              Deadline deadline) {
  {
    const MutexLock lock(mutex_);
    view_.expect_mark(mark.id, scope);
  }
  const bool appended = exchange(session, &mark, ring_timeout_ms, deadline).has_value();
  const MutexLock lock(mutex_);
  view_.forget_mark(mark.id);
  return appended && session_.get() == &session;
}

void LogFollower::set_unwatched(std::string reason, Deadline until, StartupPhase startup) {
  const MutexLock lock(mutex_);
  if (reason.empty() && !problems_.unwatched.empty()) request_floor(FloorCause::watch_resumed);
  set_problem(problems_.unwatched, std::move(reason));
  problems_.unwatched_startup = startup;
  unwatched_until_ = until;
  publish();
}

void LogFollower::expire_unwatched() {
  if (!unwatched_until().expired()) return;
  const MutexLock lock(mutex_);
  if (!unwatched_until().expired()) return;
  request_floor(FloorCause::watch_resumed);
  set_problem(problems_.unwatched, "");
  unwatched_until_ = Deadline::never();
  publish();
}

// --- Status ---

void LogFollower::set_problem(std::string& problem, std::string text) {
  if (problem == text) return;
  problem = std::move(text);
  status_changed_ = true;
}

CoordinationStatus LogFollower::current_status() const {
  CoordinationStatus status = reported_;
  status.reason = problems_.first();
  status.startup = problems_.startup_of_first();
  status.has_foreign_user = clock_.monotonic_ns() < foreign_user_until_ns_;
  status.mode = status.reason.empty() ? session_->grant.mode : CoordinationMode::revalidate;
  return status;
}

CoordinationStatus LogFollower::status() const {
  const MutexLock lock(mutex_);
  return current_status();
}

void LogFollower::report_floor_rises() {
  FloorRises rises;
  {
    const MutexLock lock(mutex_);
    floor_has_risen_ = false;
    rises = std::exchange(unreported_rises_, {});
  }
  for (size_t cause = 0; cause < rises.size(); ++cause) {
    for (uint64_t i = 0; i < rises[cause]; ++i) options_.on_floor_rise(static_cast<FloorCause>(cause));
  }
}

void LogFollower::report_change() {
  if (floor_has_risen_.load() && options_.on_floor_rise) report_floor_rises();
  while (status_changed_.load() && options_.on_change) {
    CoordinationStatus status;
    {
      const MutexLock lock(mutex_);
      // Another thread is inside on_change. That thread checks for further changes after its call returns.
      if (reporting_) return;
      status_changed_ = false;
      status = current_status();
      if (status.mode == reported_.mode && status.reason == reported_.reason) return;
      reported_ = status;
      reporting_ = true;
    }
    options_.on_change(status);
    const MutexLock lock(mutex_);
    reporting_ = false;
  }
}

void LogFollower::abandon_in_child() noexcept {
  current_until_ns_ = INT64_MIN;
  blocked_ = true;
}

}  // namespace ragfs
