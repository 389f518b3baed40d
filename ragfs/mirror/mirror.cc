#include "ragfs/mirror/mirror.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <utility>
#include <vector>

#include "ragfs/base/log_value.h"
#include "ragfs/base/slack.h"
#include "ragfs/mirror/completeness.h"
#include "ragfs/mirror/privacy.h"
#include "ragfs/mirror/reconciler.h"
#include "ragfs/mirror/verifier.h"

namespace ragfs {
namespace {

// A change waits this long before it is copied. Several changes then share the requests that every pass of the mirror
// needs, and most writers do not have to wake a thread.
constexpr int64_t kGatherMs = 200;
// Once a pass of the copying task has run this long, a second ("auxiliary") task starts to copy the newer changes.
constexpr int64_t kLongRoundMs = 1'000;
constexpr int64_t kOperatorPollMs = 2'000;
constexpr int64_t kFlushStallMs = 5'000;
constexpr int64_t kFlushLimitMs = 60'000;
// When a short CLI command (not `serve` or `mount`) exits, it waits for its changes to be copied, and gives up after
// this long without progress. The limit is high because no progress is reported while a large directory is listed.
constexpr int64_t kCommandStallMs = 60'000;
// When a short CLI command (not `serve` or `mount`) exits, it waits for its copies as long as they make progress, but
// only for this many passes of the copying task. Then kFlushLimitMs applies. The command could otherwise wait forever,
// because a file that another process keeps writing is queued again in every pass.
constexpr uint64_t kMaxCommandRounds = 8;
constexpr int64_t kDatabasePollMs = 1'000;
constexpr int64_t kDatabaseFlushLimitMs = 10'000;
constexpr int64_t kFlushPollMs = 100;
constexpr int64_t kStopLimitMs = 2'000;
// Limits the passes of a repair, because each pass finds new differences if the primary keeps changing.
constexpr int kMaxRepairPasses = 5;

}  // namespace

// The pause between full comparisons grows with the size of the tree, so that the LIST requests for two S3 buckets cost
// less than $5 a month.
int64_t comparison_pause_ms(uint64_t paths) {
  constexpr int64_t kPausePerPathMs = 10;
  constexpr int64_t kMinPauseMs = 300'000;
  constexpr int64_t kMaxPauseMs = 86'400'000;
  return std::clamp(static_cast<int64_t>(paths) * kPausePerPathMs, kMinPauseMs, kMaxPauseMs);
}

Mirror::Mirror(std::shared_ptr<PrimaryStore> primary, BackupStore::Options backup, std::optional<int64_t> compare_ms,
               std::shared_ptr<Log> log)
    : primary_(std::move(primary)), backup_(std::move(backup)), compare_ms_(compare_ms), log_(std::move(log)) {
  if (!is_short_command()) return;
  comparer_.stop();
  auxiliary_.stop();
}

// The tasks wake each other, so all of them must be stopped before any of them is destroyed.
Mirror::~Mirror() {
  database_task_.stop();
  comparer_.stop();
  auxiliary_.stop();
  copier_.stop();
}

Result<void> Mirror::check_storage(Deadline deadline) {
  const InterruptScope until_deadline([&] { return deadline.expired(); });
  const auto opened = backup_.open({.deadline = deadline}, OnOutage::fail);
  if (opened || opened.error().code != ErrorCode::invalid_data) return {};
  return fail(ErrorCode::config, fmt::format("backup {}: {}", backup_.options().name, opened.error().message));
}

void Mirror::start() {
  if (comparer_.stopping()) return;
  {
    const MutexLock lock(mutex_);
    state_.comparing.paths = 1;
    state_.comparing.oldest_ns = std::min(state_.comparing.oldest_ns, Clock::system().monotonic_ns());
  }
  if (const Result<void> woken = comparer_.wake(); !woken) (void)record_result(&State::comparing, woken, false);
}

void Mirror::start_database_passes(std::function<DatabasePass(const Context&)> pass) {
  database_pass_ = std::move(pass);
  {
    const MutexLock lock(mutex_);
    state_.has_databases = true;
  }
  const Result<void> woken = database_task_.wake_at(Deadline::in_ms(kDatabasePollMs));
  if (!woken) (void)record_result(&State::databases, woken, false);
}

void Mirror::add_change(PathView path, Change change) {
  if (primary_->is_excluded(path) || copier_.stopping()) return;
  if (path.is_root() && change.scope == ChangeScope::path) return;
  if (restoring_ == Restoring::other_tree) return;
  primary_->note_change(path);
  if (restoring_ == Restoring::current_primary) change.cause = ChangeCause::unknown;
  Deadline auxiliary_due;
  {
    const MutexLock lock(mutex_);
    state_.queued.add(path, change, Clock::system().monotonic_ns());
    state_.has_changes_since_close = true;
    auxiliary_due = state_.auxiliary_due;
  }
  const Deadline gathered = Deadline::in_ms(kGatherMs);
  (void)copier_.wake_at(gathered);  // errors are ignored: if no thread can start, the next change tries again
  if (!auxiliary_due.is_never()) {
    (void)auxiliary_.wake_at(Deadline::at_ns(std::max(gathered.at_monotonic_ns(), auxiliary_due.at_monotonic_ns())));
  }
  if (is_inherited_.exchange(false)) (void)comparer_.wake_at(next_comparison());
}

BackupStatus Mirror::status() const {
  const BackupStore::Options& backup = backup_.options();
  const int64_t now_ns = Clock::system().monotonic_ns();
  const MutexLock lock(mutex_);
  const int64_t oldest_ns =
      std::min({now_ns, state_.queued.oldest_ns(), state_.taken_by_auxiliary.oldest_ns(), state_.copying.oldest_ns,
                state_.comparing.oldest_ns, state_.databases.oldest_ns});
  const std::string& file_error = state_.copying.error.empty() ? state_.comparing.error : state_.copying.error;
  return {.mount = backup.mount.text(),
          .name = backup.name,
          .type = backup.type,
          .detail = backup.detail,
          .pending = state_.queued.size() + state_.taken_by_auxiliary.size() + state_.copying.paths +
                     state_.comparing.paths + state_.databases.paths,
          .lag_seconds = static_cast<double>(now_ns - oldest_ns) / 1e9,
          .compared_at_secs = state_.compared_at_secs,
          .copied_files = counters_.copied,
          .removed_files = counters_.removed,
          .errors = state_.errors,
          .error = file_error.empty() ? state_.databases.error : file_error,
          .is_refused = state_.copying.is_refused || state_.comparing.is_refused || state_.databases.is_refused,
          .held_files = state_.held_files,
          .database_refusal = state_.database_refusal};
}

void Mirror::log(LogLevel level, std::string_view action, std::string_view message) const {
  const BackupStore::Options& backup = backup_.options();
  log_->write(level, fmt::format("action={} mount={} backup={}: {}", action, log_value(backup.mount.text()),
                                 log_value(backup.name), message));
}

// --- Rounds ---

Result<BackupStore::Opened> Mirror::open_stores(const Context& ctx, OnOutage on_outage) {
  primary_->follow_root();
  return backup_.open(ctx, on_outage);
}

Result<StoredTree> Mirror::open_for_round(const Context& ctx, Authority authority) {
  const OnOutage on_outage = authority == Authority::copying ? OnOutage::fail : OnOutage::wait;
  primary_->follow_root();
  RAGFS_RETURN_IF_ERROR(primary_->invalidate_upstream_log(ctx));
  RAGFS_RETURN_IF_ERROR(backup_.create());
  RAGFS_ASSIGN_OR_RETURN(BackupStore::Opened opened, open_stores(ctx, on_outage));
  if (opened.has_guard) return opened.tree;
  // The backup has no backend_meta.json, so it seems to be new. Acquire the lease before writing any file there. If the
  // backup's disk is merely not mounted, the lease is refused, and nothing is written into the empty mount point.
  const TreePair trees{ctx, *primary_, backup_, counters_, opened.tree};
  RAGFS_RETURN_IF_ERROR(BackupLease(trees).acquire(authority));
  RAGFS_RETURN_IF_ERROR(mark_incomplete(ctx, *opened.tree.raw));
  has_begun_backup_ = true;
  RAGFS_RETURN_IF_ERROR(backup_.create_guard(ctx, *opened.tree.raw));
  return open_decrypted(ctx, on_outage);
}

Mirror::RoundResult Mirror::run_round(const Context& ctx, Authority authority,
                                      const std::function<Result<void>(Round&)>& body, const FileSink& on_compared) {
  const Result<StoredTree> copies = open_for_round(ctx, authority);
  if (!copies) return {std::unexpected(copies.error())};
  const TreePair trees{ctx, *primary_, backup_, counters_, *copies, on_compared};
  BackupLease lease(trees);
  if (const Result<void> acquired = lease.acquire(authority); !acquired) return {acquired};
  keep_private();
  record_hold(lease.record());
  const BackupHeader before = lease.record().header;

  Round round{trees, lease, removals_, authority, std::bind_front(&Mirror::add_change, this)};
  Result<void> result = body(round);
  if (result) result = round.first_failure;
  if (lease.record().header.lost_files != before.lost_files) record_hold(lease.record());
  if (!result && result.error().code == ErrorCode::full) {
    result.error().message +=
        "; add space to the backup, run `ragfs backup empty-trash`, or set backup_trash_days to 0";
  }
  return {.result = result, .is_down = false};
}

void Mirror::keep_private() {
  if (make_private(options().host_path, options().primary_host_path)) {
    log(LogLevel::info, "backup_restricted", "other users can no longer read " + options().host_path);
  }
  const Result<void> checked = check_privacy();
  if (!is_exposed_.exchange(!checked) && !checked) log(LogLevel::warn, "backup_exposed", checked.error().message);
}

void Mirror::record_hold(const OwnershipRecord& record) {
  const uint64_t held_files = record.header.lost_files;
  {
    const MutexLock lock(mutex_);
    if (std::exchange(state_.held_files, held_files) == held_files) return;
  }
  if (held_files == 0) return log(LogLevel::info, "backup_released", "an operator has ended the hold");
  log(LogLevel::warn, "backup_held", describe_hold(held_files));
  // The backup is on hold after a large loss of files. Make the comparing task poll the backup, so that this process
  // notices when an operator ends the hold.
  (void)comparer_.wake_at(Deadline::in_ms(kOperatorPollMs));
}

Result<void> Mirror::compare_trees(Round& round, Reading reading) {
  Reconciler reconciler(round);
  Result<void> compared = reconciler.apply_all(reading);
  if (compared) compared_paths_ = reconciler.compared_paths();
  const Pruner::Counts& counts = reconciler.counts();
  log(counts.lost_files > 0 ? LogLevel::warn : LogLevel::info, "backup_compared",
      fmt::format("removed={} lost={}", counts.removed_files, counts.lost_files));
  return compared;
}

// A repair may need several passes, because a removal can cause new differences in an object store: a directory
// disappears with its last object, and removing an object can reveal a directory of the same name. The repair handles
// these differences itself instead of queueing them for the background copying task. That task lacks an operator's
// authority, and would treat the copies that the repair has not removed yet as a loss of files in the primary.
Result<void> Mirror::compare_until_settled(const Round& round, Reading reading) {
  for (int passes = 1;; ++passes) {
    ChangeSet remaining;
    const auto enqueue = [&](PathView path, Change change) {
      // Do not start another pass for a file that is still being written; queue it for the background copying task. A
      // growing log file would differ in every pass, and each pass would put another copy of it into the trash.
      if (change.cause == ChangeCause::appended) return round.enqueue(path, change);
      remaining.add(path, change);
    };
    Round pass{round.trees, round.lease, removals_, round.authority, enqueue};
    const uint64_t removed_before = counters_.removed;
    const Result<void> compared = compare_trees(pass, reading);
    const bool is_settled = remaining.empty() && counters_.removed == removed_before;
    if (!compared || is_settled || passes == kMaxRepairPasses) {
      for (const auto& [path, change] : remaining.paths()) round.enqueue(PathView::from_normal(path), change);
      return compared ? pass.first_failure : compared;
    }
    if (pass.failed.empty()) reading = Reading::changed_files;
  }
}

Result<void> Mirror::apply_changes(Round& round, ChangeSet& changes, const Removals& ended,
                                   const ChangeSet& outstanding) {
  Reconciler reconciler(round);
  RAGFS_RETURN_IF_ERROR(reconciler.apply(changes));
  if (changes.paths().contains("/")) {
    RAGFS_RETURN_IF_ERROR(compare_trees(round, Reading::changed_files));
  } else if (reconciler.needs_comparison()) {
    add_change(PathView(), {.scope = ChangeScope::subtree});
  }
  round.unfinished.merge(outstanding);
  removals_.retire(round.trees.ctx, ended, round.unfinished);
  const int64_t oldest_ns = std::exchange(changes, {}).oldest_ns();
  changes.merge(round.failed, oldest_ns);
  return {};
}

// --- Commands ---

Result<void> Mirror::check(const Context& ctx, OnOutage on_outage) {
  RAGFS_ASSIGN_OR_RETURN(const BackupStore::Opened opened, open_stores(ctx, on_outage));
  const TreePair trees{ctx, *primary_, backup_, counters_, opened.tree};
  BackupLease lease(trees);
  RAGFS_RETURN_IF_ERROR(lease.check());
  if (!lease.record().is_held()) return {};
  return fail(ErrorCode::invalid_operation, describe_hold(lease.record().header.lost_files));
}

Result<void> Mirror::check_privacy() const {
  return ragfs::check_privacy(options().host_path, options().primary_host_path);
}

Result<void> Mirror::verify(const Context& ctx, const BackupVerifySinks& sinks) {
  RAGFS_ASSIGN_OR_RETURN(const BackupStore::Opened opened, open_stores(ctx, OnOutage::wait));
  return verify_backup({ctx, *primary_, backup_, counters_, opened.tree}, sinks);
}

Result<void> Mirror::repair(const Context& ctx, Authority authority, Reading reading, const FileSink& on_file) {
  const RoundResult done =
      run_round(ctx, authority, [&](Round& round) { return compare_until_settled(round, reading); }, on_file);
  RAGFS_RETURN_IF_ERROR(done.result);
  return check(ctx, OnOutage::wait);
}

Result<void> Mirror::synchronize(const Context& ctx, bool force, const FileSink& on_file) {
  const Authority authority = force ? Authority::forcing : Authority::repairing;
  return repair(ctx, authority, Reading::all_files, on_file);
}

Result<void> Mirror::take_over(const Context& ctx, const FileSink& on_file) {
  return repair(ctx, Authority::taking_over, Reading::changed_files, on_file);
}

Result<StoredTree> Mirror::open_decrypted(const Context& ctx, OnOutage on_outage) {
  RAGFS_ASSIGN_OR_RETURN(const BackupStore::Opened opened, open_stores(ctx, on_outage));
  if (opened.has_guard || backup_.options().keys == nullptr) return opened.tree;
  return fail(ErrorCode::not_found, "the backup has no backend_meta.json; check that its disk is mounted");
}

bool Mirror::begin_restore(const Context& ctx) {
  restoring_ = Restoring::other_tree;
  // If the backup cannot be opened, we cannot tell whether this mount is its primary. Assume that it is not, so that
  // the restored files are not queued for copying. If that is wrong, the next full comparison copies them.
  const Result<BackupStore::Opened> opened = open_stores(ctx, OnOutage::wait);
  if (!opened) return false;
  const TreePair trees{ctx, *primary_, backup_, counters_, opened->tree};
  BackupLease lease(trees);
  if (!lease.forbid_claim() || !lease.check() || lease.record().header.backup_id == 0) return false;
  restoring_ = Restoring::current_primary;
  return true;
}

Result<void> Mirror::end_restore(const Context& ctx, bool needs_trash) {
  Result<void> ready = check(ctx, OnOutage::wait);
  const bool waits = !ready && ready.error().code == ErrorCode::invalid_operation;
  if (waits && !needs_trash && restoring_ == Restoring::current_primary)
    ready = repair(ctx, Authority::repairing, Reading::changed_files);
  restoring_ = Restoring::no;
  (void)copier_.wake();
  return ready;
}

// --- The tasks ---

Deadline Mirror::copy_changes() {
  if (restoring_ != Restoring::no) return Deadline::never();
  // Get the records of the finished removals and renames before taking the queue of changed paths. In this order, the
  // paths of those mutations are certain to have been queued already.
  const Removals ended = removals_.own_ended();
  ChangeSet changes;
  ChangeSet outstanding;
  bool is_flush = false;
  bool retries = false;
  {
    const MutexLock lock(mutex_);
    is_flush = std::exchange(state_.is_flush_requested, false);
    retries = is_flush || retry_.failed.empty() || retry_.due.expired();
    if (retry_.is_down && !retries) return retry_.due;
    changes = state_.queued.extract_unrelated(state_.taken_by_auxiliary.without_root());
    outstanding = state_.queued;
    outstanding.merge(state_.taken_by_auxiliary);
    state_.taken = changes;
    state_.taken.merge(retry_.failed);
    if (!retry_.is_down) state_.auxiliary_due = Deadline::in_ms(kLongRoundMs);
    state_.copying.paths += changes.size();
    state_.copying.oldest_ns = std::min(state_.copying.oldest_ns, changes.oldest_ns());
    state_.copying.is_running = true;
  }
  if (retries) changes.merge(std::exchange(retry_.failed, {}));
  outstanding.merge(retry_.failed);
  // A new backup has an "incomplete" marker, which the first full comparison removes. A short CLI command (not `serve`
  // or `mount`) runs no background comparison. If the command has created the backup, it therefore checks at its exit
  // whether the backup is complete.
  const auto may_have_filled = [&] { return is_flush && is_short_command() && has_begun_backup_; };
  if (!changes.empty() || (is_flush && backup_.has_unsaved_digests()) || may_have_filled()) {
    const Context ctx{.cancellation = &copier_.cancellation()};
    const RoundResult done = run_round(ctx, Authority::copying, [&](Round& round) -> Result<void> {
      RAGFS_RETURN_IF_ERROR(apply_changes(round, changes, ended, outstanding));
      if (may_have_filled()) RAGFS_RETURN_IF_ERROR(unmark_if_complete(round));
      if (is_flush && round.lease.renew()) backup_.save_digests(ctx, round.trees.target.fs());
      return {};
    });
    retry_.failed.merge(changes);
    retry_.is_down = done.is_down;
    if (retries && !ctx.should_stop()) retry_.due = record_result(&State::copying, done.result, done.is_down);
  }
  const MutexLock lock(mutex_);
  state_.copying.paths = retry_.failed.size();
  state_.copying.oldest_ns = retry_.failed.oldest_ns();
  state_.copying.is_running = false;
  state_.is_down = retry_.is_down;
  state_.taken = {};
  state_.auxiliary_due = Deadline::never();
  ++state_.rounds;
  round_ended_.notify_all();
  return retry_.failed.empty() ? Deadline::never() : retry_.due;
}

// Runs one pass of the auxiliary task, which copies new changes while the main copying task is busy. The two tasks
// never take overlapping paths, so neither repeats the work of the other. Failed changes go back into the queue, and
// the main task retries and reports them.
Deadline Mirror::copy_unrelated_changes() {
  if (restoring_ != Restoring::no) return Deadline::never();
  Removals ended = removals_.own_ended();
  ChangeSet changes;
  ChangeSet outstanding;
  {
    const MutexLock lock(mutex_);
    if (state_.queued.empty()) return Deadline::never();
    if (!state_.auxiliary_due.expired()) return state_.auxiliary_due;
    changes = state_.queued.extract_unrelated(state_.taken.without_root());
    if (changes.empty()) return Deadline::never();
    outstanding = state_.queued;
    outstanding.merge(state_.taken);
    state_.taken_by_auxiliary = changes;
  }
  // apply_changes() keeps every removal record that overlaps a path in `outstanding`. After a queue has overflowed,
  // that set contains "/" in place of the dropped paths, so no record could ever be deleted here. Take "/" out of the
  // set. Because the dropped paths are unknown, delete only the records of removals that this pass itself applies.
  outstanding = outstanding.without_root();
  std::erase_if(ended, [&](const auto& record) {
    const auto change = changes.paths().find(record.second.path.text());
    return change == changes.paths().end() || change->second.scope < record.second.scope;
  });
  const Context ctx{.cancellation = &auxiliary_.cancellation()};
  (void)run_round(ctx, Authority::copying,
                  [&](Round& round) { return apply_changes(round, changes, ended, outstanding); });
  const MutexLock lock(mutex_);
  if (!changes.empty()) state_.auxiliary_due = Deadline::never();
  state_.queued.merge(changes);
  state_.taken_by_auxiliary = {};
  if (!state_.queued.empty()) (void)copier_.wake();
  round_ended_.notify_all();
  return Deadline::never();
}

Deadline Mirror::next_comparison() const {
  return Deadline::in_ms(compare_ms_ > 0 ? *compare_ms_ : comparison_pause_ms(compared_paths_));
}

Deadline Mirror::compare_or_poll() {
  {
    const MutexLock lock(mutex_);
    state_.comparing.is_running = true;
  }
  const Context ctx{.cancellation = &comparer_.cancellation()};
  const bool still_waits = polls_until_ && !polls_until_->expired() && !check(ctx, OnOutage::fail);
  Deadline next = still_waits ? *polls_until_ : compare_all(ctx);
  if (polls_until_) next = Deadline::earlier(*polls_until_, Deadline::in_ms(kOperatorPollMs));
  const MutexLock lock(mutex_);
  state_.comparing.is_running = false;
  round_ended_.notify_all();
  return next;
}

Deadline Mirror::compare_all(const Context& ctx) {
  const int64_t start_ns = Clock::system().monotonic_ns();
  const int64_t start_secs = std::time(nullptr);
  const auto [result, is_down] =
      run_round(ctx, Authority::copying, [&](Round& round) { return compare_trees(round, Reading::changed_files); });
  const Deadline retry = ctx.should_stop() ? Deadline::never() : record_result(&State::comparing, result, is_down);
  const Deadline next = next_comparison();
  const MutexLock lock(mutex_);
  polls_until_.reset();
  if (state_.comparing.is_refused || (result && state_.held_files > 0)) polls_until_ = next;
  if (result) state_.compared_at_secs = start_secs;
  state_.comparing.paths = result ? 0 : 1;
  state_.comparing.oldest_ns = result ? INT64_MAX : std::min(state_.comparing.oldest_ns, start_ns);
  if (retry.is_never() || is_down) return Deadline::earlier(retry, next);
  // Lengthen the retry pause for a large tree. A path that keeps failing would otherwise make the mirror list the whole
  // tree every minute.
  const int64_t extra_pause_ms = comparison_pause_ms(compared_paths_) - comparison_pause_ms(0);
  return Deadline::earlier(Deadline::in_ns(retry.remaining_ns() * (1 + extra_pause_ms / kMaxRetryMs)), next);
}

Deadline Mirror::copy_databases() {
  uint64_t flushes = 0;
  {
    const MutexLock lock(mutex_);
    flushes = state_.requested_database_flushes;
    state_.databases.is_running = true;
    state_.databases.oldest_ns = std::min(state_.databases.oldest_ns, Clock::system().monotonic_ns());
  }
  const Context ctx{.cancellation = &database_task_.cancellation()};
  const DatabasePass pass = database_pass_(ctx);
  const Deadline retry =
      ctx.should_stop() ? Deadline::never() : record_result(&State::databases, pass.result, /*is_down=*/!pass.result);
  bool is_new_refusal = false;
  {
    const MutexLock lock(mutex_);
    is_new_refusal = std::exchange(state_.database_refusal, pass.refusal) != pass.refusal && !pass.refusal.empty();
  }
  if (is_new_refusal) log(LogLevel::warn, "backup_held", pass.refusal);
  const Deadline next = Deadline::in_ms(kDatabasePollMs);
  const MutexLock lock(mutex_);
  state_.databases.paths = pass.result ? 0 : 1;
  if (pass.result) state_.databases.oldest_ns = INT64_MAX;
  state_.databases.is_running = false;
  state_.finished_database_flushes = flushes;
  round_ended_.notify_all();
  return pass.result ? next : Deadline::at_ns(std::max(next.at_monotonic_ns(), retry.at_monotonic_ns()));
}

Deadline Mirror::record_result(TaskState State::* task, const Result<void>& result, bool is_down) {
  Deadline retry;
  bool was_failing = false;
  bool is_held = false;
  {
    const MutexLock lock(mutex_);
    TaskState& work = state_.*task;
    was_failing = !std::exchange(work.error, result ? "" : result.error().text()).empty();
    work.is_refused = is_down && result.error().code == ErrorCode::invalid_operation;
    is_held = state_.held_files > 0;
    if (result) {
      work.while_down.reset();
      work.while_failing.reset();
    } else {
      ++state_.errors;
      retry = Deadline::in_ns((is_down ? work.while_down : work.while_failing).next_ns());
    }
  }
  if (!result && !was_failing) log(LogLevel::warn, "backup_failed", result.error().text());
  if (result && was_failing && !is_held) log(LogLevel::info, "backup_recovered", "the failed work has succeeded");
  return retry;
}

// --- Exit and fork ---

bool Mirror::request_flush() {
  comparer_.request_stop();
  const MutexLock lock(mutex_);
  if (!std::exchange(state_.has_changes_since_close, false)) return false;
  state_.is_flush_requested = true;
  (void)copier_.wake();
  return true;
}

std::optional<uint64_t> Mirror::poll_flush() {
  const MutexLock lock(mutex_);
  if (!state_.is_flush_requested && !state_.copying.is_running && state_.taken_by_auxiliary.empty()) {
    // Stop waiting if the backup is down, or if the queue is empty. Paths that could not be copied are kept in `retry_`
    // and not in the queue, so they do not prolong the wait.
    if (state_.queued.empty() || state_.is_down) return std::nullopt;
    (void)copier_.wake();
  }
  round_ended_.wait_until(mutex_, Deadline::in_ms(kFlushPollMs));
  return state_.rounds;
}

void Mirror::wait_for_flush(int64_t start_ns, const std::function<void(uint64_t files)>& on_progress) {
  Deadline limit = Deadline::at_ns(start_ns + kFlushLimitMs * kNsPerMs);
  const std::optional<uint64_t> first_round = poll_flush();
  uint64_t steps = counters_.steps;
  uint64_t files = counters_.copied + counters_.removed;
  // Measure the time without progress by counting polls instead of reading the clock. Otherwise a process that was
  // suspended would conclude that the copying has stalled.
  int64_t stalled_ms = 0;
  for (std::optional<uint64_t> round = first_round; round && !is_interrupted(); round = poll_flush()) {
    const uint64_t previous_steps = std::exchange(steps, counters_.steps.load());
    const uint64_t previous_files = std::exchange(files, counters_.copied + counters_.removed);
    if (on_progress) on_progress(files - previous_files);
    stalled_ms = steps == previous_steps ? stalled_ms + kFlushPollMs : 0;
    const bool is_patient = is_short_command() && steps > 0 && *round - *first_round < kMaxCommandRounds;
    if (is_patient) limit = Deadline::in_ms(kFlushLimitMs);
    if (limit.expired() || stalled_ms >= (is_patient ? kCommandStallMs : kFlushStallMs)) break;
  }
  {
    const MutexLock lock(mutex_);
    state_.has_changes_since_close = false;  // a further close() must not wait for the same changes again
    if (state_.queued.empty() && state_.copying.paths == 0 && state_.taken_by_auxiliary.empty()) return;
  }
  log(LogLevel::warn, "backup_incomplete",
      "some changes were not copied; the next comparison by a server, or `ragfs backup verify --repair`, copies them");
}

bool Mirror::request_database_flush() {
  const MutexLock lock(mutex_);
  if (!state_.has_databases || database_task_.stopping()) return false;
  const bool is_overdue = state_.finished_database_flushes < state_.requested_database_flushes;
  ++state_.requested_database_flushes;
  return database_task_.wake() && !is_overdue;
}

void Mirror::wait_for_database_flush(Deadline limit) {
  {
    const MutexLock lock(mutex_);
    const uint64_t requested = state_.requested_database_flushes;
    while (state_.finished_database_flushes < requested && round_ended_.wait_until(mutex_, limit)) continue;
    if (state_.finished_database_flushes >= requested && state_.databases.error.empty()) return;
  }
  log(LogLevel::warn, "backup_incomplete",
      "OpenViking's databases may have changes that were not copied; the next server, or `ragfs backup verify "
      "--repair`, copies them");
}

void Mirror::close(std::span<const std::shared_ptr<Mirror>> mirrors,
                   const std::function<void(uint64_t files)>& on_progress) {
  const int64_t start_ns = Clock::system().monotonic_ns();
  std::vector<Mirror*> flushing;
  for (const auto& mirror : mirrors) {
    if (mirror->request_flush()) flushing.push_back(mirror.get());
  }
  std::vector<Mirror*> with_databases;
  for (const auto& mirror : mirrors) {
    if (mirror->request_database_flush()) with_databases.push_back(mirror.get());
  }
  for (Mirror* const mirror : flushing) mirror->wait_for_flush(start_ns, on_progress);
  const Deadline limit = Deadline::in_ms(with_slack(kDatabaseFlushLimitMs));
  for (Mirror* const mirror : with_databases) mirror->wait_for_database_flush(limit);
}

void Mirror::stop(std::span<const std::shared_ptr<Mirror>> mirrors) {
  close(mirrors);
  for (const auto& mirror : mirrors) {
    mirror->copier_.request_stop();
    mirror->auxiliary_.request_stop();
    mirror->database_task_.request_stop();
  }
  const Deadline limit = Deadline::in_ms(kStopLimitMs);
  for (const auto& each : mirrors) {
    Mirror& mirror = *each;
    const MutexLock lock(mirror.mutex_);
    while (mirror.state_.is_any_task_running() && mirror.leaked_ == nullptr) {
      if (!mirror.round_ended_.wait_until(mirror.mutex_, limit)) mirror.leaked_ = each;
    }
  }
}

// The child starts with an empty queue, because the parent copies the changes that were queued before fork().
void Mirror::reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  abandon(&mutex_, &round_ended_, &state_, &retry_);
  removals_.reset_in_child();
  primary_->running() = 0;
  polls_until_.reset();
  is_inherited_ = true;
  // If the primary is in memory, the child has a separate copy of it. Do not mirror that copy, because it would
  // overwrite the parent's backup.
  if (primary_->files().traits().process_local) copier_.request_stop();
}

}  // namespace ragfs
