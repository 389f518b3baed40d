#include "ragfs/mirror/mirror.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <utility>
#include <vector>

#include "ragfs/base/log_value.h"
#include "ragfs/mirror/reconciler.h"

namespace ragfs {
namespace {

// Changes wait this long, so that they share the fixed requests of a round, and most writers wake no thread.
constexpr int64_t kGatherMs = 200;
constexpr int64_t kFlushStallMs = 5'000;
constexpr int64_t kFlushLimitMs = 60'000;
constexpr int64_t kFlushPollMs = 100;
constexpr int64_t kStopLimitMs = 2'000;

}  // namespace

Mirror::Mirror(std::shared_ptr<PrimaryStore> primary, BackupStore::Options backup, int64_t compare_ms,
               std::shared_ptr<Log> log)
    : primary_(std::move(primary)), backup_(std::move(backup)), compare_ms_(compare_ms), log_(std::move(log)) {
  if (compare_ms_ == 0) comparer_.stop();
}

// The tasks wake each other, so both must end before either is destroyed.
Mirror::~Mirror() {
  comparer_.stop();
  copier_.stop();
}

Result<void> Mirror::check_storage(Deadline deadline) {
  const InterruptScope until_deadline([&] { return deadline.expired(); });
  const auto opened = backup_.open({.deadline = deadline}, /*initialize=*/false);
  if (opened || opened.error().code != ErrorCode::invalid_data) return {};
  return fail(ErrorCode::config, fmt::format("backup {}: {}", backup_.options().name, opened.error().message));
}

void Mirror::start() {
  if (comparer_.stopping()) return;
  {
    const MutexLock lock(mutex_);
    state_.is_comparison_requested = true;
    state_.comparing.paths = 1;
    state_.comparing.oldest_ns = std::min(state_.comparing.oldest_ns, Clock::system().monotonic_ns());
  }
  if (const Result<void> woken = comparer_.wake(); !woken) (void)record_result(&State::comparing, woken, false);
}

void Mirror::add_change(PathView path, ChangeScope scope) {
  if (primary_->is_excluded(path) || (path.is_root() && scope == ChangeScope::path) || copier_.stopping()) return;
  {
    const MutexLock lock(mutex_);
    state_.queued.add(path, scope, Clock::system().monotonic_ns());
    state_.has_changes_since_close = true;
  }
  (void)copier_.wake_at(Deadline::in_ms(kGatherMs));  // if no thread can start, the next change tries again
  if (is_inherited_.exchange(false)) (void)comparer_.wake_at(Deadline::in_ms(compare_ms_));
}

BackupStatus Mirror::status() const {
  const BackupStore::Options& backup = backup_.options();
  const int64_t now_ns = Clock::system().monotonic_ns();
  const MutexLock lock(mutex_);
  const int64_t oldest_ns =
      std::min({now_ns, state_.queued.oldest_ns(), state_.copying.oldest_ns, state_.comparing.oldest_ns});
  return {.mount = backup.mount.text(),
          .name = backup.name,
          .type = backup.type,
          .detail = backup.detail,
          .pending = state_.queued.size() + state_.copying.paths + state_.comparing.paths,
          .lag_seconds = static_cast<double>(now_ns - oldest_ns) / 1e9,
          .compared_at_secs = state_.compared_at_secs,
          .copied_files = counters_.copied,
          .removed_files = counters_.removed,
          .errors = state_.errors,
          .error = state_.copying.error.empty() ? state_.comparing.error : state_.copying.error};
}

Result<TreePair> Mirror::open_trees(const Context& ctx, bool for_writing) {
  primary_->follow_root();
  if (for_writing) {
    if (const auto done = primary_->invalidate_upstream_log(ctx); !done) return std::unexpected(done.error());
  }
  Result<std::shared_ptr<FileSystem>> files = backup_.open(ctx, for_writing);
  if (!files) return std::unexpected(std::move(files.error()));
  const std::string& identity = (*files)->traits().identity;
  if (!identity.empty() && identity == primary_->files().traits().identity) {
    return fail(ErrorCode::config, "the backup is the storage of its primary; choose other storage");
  }
  return TreePair{ctx, *primary_, backup_, counters_, *std::move(files)};
}

ChangeSink Mirror::change_sink() {
  return [this](PathView path, ChangeScope scope) { add_change(path, scope); };
}

void Mirror::log(LogLevel level, std::string_view action, std::string_view message) const {
  const BackupStore::Options& backup = backup_.options();
  log_->write_rate_limited(level, fmt::format("action={} mount={} backup={}: {}", action,
                                              log_value(backup.mount.text()), log_value(backup.name), message));
}

// --- Commands ---

Result<void> Mirror::verify(const Context& ctx, const BackupVerifySinks& sinks) {
  const Result<TreePair> trees = open_trees(ctx, /*for_writing=*/false);
  if (!trees) return std::unexpected(trees.error());
  const Result<OwnershipRecord> record = backup_.read_record(ctx, trees->target.fs());
  if (!record) return std::unexpected(record.error());
  Result<void> readable;
  const Result<void> compared = trees->compare(PathView(), /*read_all=*/true, [&](const ComparedPath& item) {
    std::optional<BackupProblem> problem;
    if (item.state == PathState::missing) problem = BackupProblem::missing;
    if (item.state == PathState::different) problem = BackupProblem::different;
    if (item.state == PathState::extra &&
        (record->owns(item.path) || trees->has_copies(*record, item.path).value_or(true))) {
      problem = BackupProblem::surplus;
    }
    if (item.state == PathState::unreadable && readable) readable = std::unexpected(*item.error);
    if (problem && sinks.on_problem) sinks.on_problem(item.path, *problem);
    if (item.source != nullptr && !item.source->is_dir() && sinks.on_file) sinks.on_file(item.source->size);
    return Result<void>();
  });
  return compared ? readable : compared;
}

Result<void> Mirror::synchronize(const Context& ctx, bool force, std::function<void(uint64_t bytes)> on_file) {
  const Result<TreePair> trees = open_trees(ctx, /*for_writing=*/true);
  if (!trees) return std::unexpected(trees.error());
  return Reconciler(*trees, {.read_all = true, .force = force, .on_file = std::move(on_file)}, change_sink())
      .apply_all();
}

// --- The tasks ---

Deadline Mirror::copy_changes() {
  ChangeSet changes;
  bool is_flush = false;
  bool retries = false;
  {
    const MutexLock lock(mutex_);
    is_flush = std::exchange(state_.is_flush_requested, false);
    retries = is_flush || retry_.failed.empty() || retry_.due.expired();
    if (retry_.is_down && !retries) return retry_.due;
    changes = std::exchange(state_.queued, {});
    state_.copying.paths += changes.size();
    state_.copying.oldest_ns = std::min(state_.copying.oldest_ns, changes.oldest_ns());
    state_.copying.is_running = true;
  }
  if (retries) changes.merge(std::exchange(retry_.failed, {}));
  if (!changes.empty() || (is_flush && backup_.has_unsaved_digests())) {
    const Context ctx{.cancelled = &copier_.stopping()};
    const Result<TreePair> trees = open_trees(ctx, /*for_writing=*/true);
    if (backup_.take_was_empty()) start();
    const Result<void> result =
        trees ? Reconciler(*trees, {}, change_sink()).apply(changes) : std::unexpected(trees.error());
    if (is_flush && result) backup_.save_digests(ctx, trees->target.fs());
    retry_.failed.merge(changes);
    retry_.is_down = !trees;
    if (retries && !ctx.should_stop()) retry_.due = record_result(&State::copying, result, retry_.is_down);
  }
  const MutexLock lock(mutex_);
  state_.copying.paths = retry_.failed.size();
  state_.copying.oldest_ns = retry_.failed.oldest_ns();
  state_.copying.is_running = false;
  round_ended_.notify_all();
  return retry_.failed.empty() ? Deadline::never() : retry_.due;
}

Deadline Mirror::compare_all() {
  const int64_t start_ns = Clock::system().monotonic_ns();
  const int64_t start_secs = std::time(nullptr);
  {
    const MutexLock lock(mutex_);
    state_.comparing.is_running = true;
    state_.is_comparison_requested = false;
  }
  const Context ctx{.cancelled = &comparer_.stopping()};
  const Result<TreePair> trees = open_trees(ctx, /*for_writing=*/true);
  if (trees) (void)backup_.take_was_empty();  // this comparison fills it
  const Result<void> result =
      trees ? Reconciler(*trees, {}, change_sink()).apply_all() : std::unexpected(trees.error());
  const Deadline retry = ctx.should_stop() ? Deadline::never() : record_result(&State::comparing, result, !trees);
  const MutexLock lock(mutex_);
  if (result) state_.compared_at_secs = start_secs;
  const bool is_complete = result && !state_.is_comparison_requested;
  state_.comparing.paths = is_complete ? 0 : 1;
  state_.comparing.oldest_ns = is_complete ? INT64_MAX : std::min(state_.comparing.oldest_ns, start_ns);
  state_.comparing.is_running = false;
  round_ended_.notify_all();
  return Deadline::earlier(retry, Deadline::in_ms(compare_ms_));
}

Deadline Mirror::record_result(Work State::* task, const Result<void>& result, bool is_down) {
  Deadline retry;
  bool was_failing = false;
  {
    const MutexLock lock(mutex_);
    Work& work = state_.*task;
    was_failing = !std::exchange(work.error, result ? "" : result.error().text()).empty();
    if (result) {
      work.while_down.reset();
      work.while_failing.reset();
    } else {
      ++state_.errors;
      retry = Deadline::in_ns((is_down ? work.while_down : work.while_failing).next_ns());
    }
  }
  if (!result && !was_failing) log(LogLevel::warn, "backup_failed", result.error().text());
  if (result && was_failing) log(LogLevel::info, "backup_recovered", "the failed work has succeeded");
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

void Mirror::wait_for_flush(int64_t start_ns) {
  const Deadline limit = Deadline::at_ns(start_ns + kFlushLimitMs * kNsPerMs);
  int64_t stalled_ms = 0;  // counts waits, so that a pause of the whole process is no stall
  for (uint64_t steps = counters_.steps; !limit.expired() && stalled_ms < kFlushStallMs && !is_interrupted();) {
    const MutexLock lock(mutex_);
    if (!state_.is_flush_requested && !state_.copying.is_running) {
      if (state_.queued.empty() || !state_.copying.error.empty()) break;
      (void)copier_.wake();
    }
    round_ended_.wait_until(mutex_, Deadline::in_ms(kFlushPollMs));
    const uint64_t previous = std::exchange(steps, counters_.steps.load());
    stalled_ms = steps == previous ? stalled_ms + kFlushPollMs : 0;
  }
  {
    const MutexLock lock(mutex_);
    state_.has_changes_since_close = false;  // do not wait for the same changes twice
    if (state_.queued.empty() && state_.copying.paths == 0) return;
  }
  log(LogLevel::warn, "backup_incomplete",
      "some changes were not copied; the next comparison by a server, or `ragfs backup verify --repair`, copies them");
}

void Mirror::close(std::span<const std::shared_ptr<Mirror>> mirrors) {
  const int64_t start_ns = Clock::system().monotonic_ns();
  std::vector<Mirror*> flushing;
  for (const auto& mirror : mirrors) {
    if (mirror->request_flush()) flushing.push_back(mirror.get());
  }
  for (Mirror* const mirror : flushing) mirror->wait_for_flush(start_ns);
}

void Mirror::stop(std::span<const std::shared_ptr<Mirror>> mirrors) {
  close(mirrors);
  for (const auto& mirror : mirrors) mirror->copier_.request_stop();
  const Deadline limit = Deadline::in_ms(kStopLimitMs);
  for (const auto& each : mirrors) {
    Mirror& mirror = *each;
    const MutexLock lock(mirror.mutex_);
    while ((mirror.state_.copying.is_running || mirror.state_.comparing.is_running) && mirror.leaked_ == nullptr) {
      if (!mirror.round_ended_.wait_until(mirror.mutex_, limit)) mirror.leaked_ = each;
    }
  }
}

// The parent copies the changes that were queued before fork().
void Mirror::reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  abandon(&mutex_, &round_ended_, &state_, &retry_);
  is_inherited_ = true;
  // The child has its own copy of a primary in memory, which must not overwrite the parent's backup.
  if (primary_->files().traits().process_local) copier_.request_stop();
}

}  // namespace ragfs
