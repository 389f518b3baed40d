// Mirror: keeps one backup equal to its primary, in the background (docs/internals/mirror.md).
//
// It has three background tasks, which work in rounds (round.h):
// - The copying task copies the paths that this process has changed.
// - The auxiliary task runs while a round of the copying task takes long, and copies new changes of other paths.
// - The comparing task compares both trees in full, at the start and periodically, and so finds all other changes.
// With OpenViking, a fourth task copies its databases (start_database_passes()).
// In a child of fork(), the first three start with the child's first change. For "hold" and "lost", see reconciler.h.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "ragfs/base/backoff.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/log.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/mirror/backup_lease.h"
#include "ragfs/mirror/backup_status.h"
#include "ragfs/mirror/change_set.h"
#include "ragfs/mirror/removal_log.h"
#include "ragfs/mirror/tree_pair.h"

namespace ragfs {

enum class Reading : uint8_t;
struct Round;

// Returns the default pause between two full comparisons, for a tree with `paths` files and directories.
int64_t comparison_pause_ms(uint64_t paths);

class Mirror {
 public:
  // `compare_ms` is MountConfig::backup_compare_ms. It is empty for a "short command", which is a CLI command that
  // exits after its work and runs no background comparison. The constructor sends no request.
  Mirror(std::shared_ptr<PrimaryStore> primary, BackupStore::Options backup, std::optional<int64_t> compare_ms,
         std::shared_ptr<Log> log);
  ~Mirror();

  // Checks the backup at start-up. A backup that does not respond by `deadline` passes the check.
  // Errors: config if the backup overlaps the primary, or if its encryption differs from the configured one.
  Result<void> check_storage(Deadline deadline);
  // Begins the first full comparison. status() reports pending work and a lag until that comparison has succeeded.
  void start();
  // Queues a path after it has changed in the primary. Never waits for I/O.
  void add_change(PathView path, Change change);
  // Whether a removal or rename of `path` must be recorded in this mirror's RemovalLog before that mutation begins.
  bool records_removal_of(PathView path) const {
    return backup_.options().is_persistent && !primary_->is_excluded(path);
  }
  std::shared_ptr<FileSystem> primary_files() const { return primary_->tree().raw; }
  RemovalLog& removals() { return removals_; }
  const BackupStore::Options& options() const { return backup_.options(); }
  // Returns the backup's state as this process knows it, without a request to any storage.
  BackupStatus status() const;

  struct DatabasePass {
    Result<void> result;
    std::string refusal;  // for BackupStatus::database_refusal
  };
  // Calls `pass` in the background every second, and once more in each close(). A child of fork() never calls it.
  // Call this at most once.
  void start_database_passes(std::function<DatabasePass(const Context&)> pass);
  // Runs `body` as a round, for data that is not among the primary's files.
  // Errors: those of `body` and of BackupLease::acquire().
  Result<void> change_backup(const Context& ctx, Authority authority, const std::function<Result<void>(Round&)>& body) {
    return run_round(ctx, authority, body).result;
  }

  // Checks that the mirror can work, without writing anything.
  // Errors: invalid_operation if the backup refuses this primary, or is on hold after a large loss of files; those of
  // the storage.
  Result<void> check(const Context& ctx, OnOutage on_outage);
  // Changes nothing. Errors: invalid_operation if some local users can read the backup but not the primary.
  Result<void> check_privacy() const;

  // The methods below are an operator's commands, so they read the backup with OnOutage::wait.

  // Reads the primary and the backup completely, and reports their differences to `sinks`. Changes nothing.
  Result<void> verify(const Context& ctx, const BackupVerifySinks& sinks);
  // Like verify(), but also repairs the differences. With `force`, it also makes this mount the backup's primary,
  // removes the copies of files that the primary has lost, and overwrites files that the mirror did not write.
  // Errors: those of check().
  Result<void> synchronize(const Context& ctx, bool force = false, const FileSink& on_file = {});
  // Makes this mount the backup's primary, if the mount has every file that the backup has a copy of. It compares the
  // trees twice, and calls `on_file` for the files of both comparisons. Errors: those of check().
  Result<void> take_over(const Context& ctx, const FileSink& on_file = {});
  // Returns the backup for restore_files(). Errors: not_found if it cannot be decrypted; those of BackupStore::open().
  Result<StoredTree> open_backup(const Context& ctx) { return open_decrypted(ctx, OnOutage::wait); }
  // Pauses the copying until end_restore(), and returns whether this mount is the backup's current primary. If it is,
  // the restored files are copied to the backup after the restore, and any copies that they overwrite go to the trash.
  // If it is not, the restored files are not queued for copying.
  bool begin_restore(const Context& ctx);
  // Resumes the copying after a restore. If the backup is on hold after a large loss, and the primary has the lost
  // files again, this also ends the hold. Pass `needs_trash` if the restore has failed or has left out files from the
  // trash. The hold then stays, because it keeps the trash from expiring. This method never makes the mount the
  // backup's new primary. Errors: those of synchronize().
  Result<void> end_restore(const Context& ctx, bool needs_trash = false);

  // Stops the comparisons, and waits until the queued changes are copied. Gives up with a warning in the log if a
  // backup fails, makes no progress for 5 s, or needs more than 60 s. A short CLI command (not `serve` or `mount`)
  // keeps waiting while it makes progress, for up to eight passes of the copying task, because there may be no later
  // process that would copy its changes. Changes that are made after close() are still copied.
  // `on_progress` receives the number of files that were copied or removed since its last call.
  static void close(std::span<const std::shared_ptr<Mirror>> mirrors,
                    const std::function<void(uint64_t files)>& on_progress = {});
  // Calls close() and stops the tasks. If a task hangs in a storage call, its mirror is deliberately leaked instead of
  // destroyed, so that the process can exit.
  static void stop(std::span<const std::shared_ptr<Mirror>> mirrors);

 private:
  static constexpr int64_t kMaxRetryMs = 60'000;

  enum class Restoring : uint8_t { no, current_primary, other_tree };
  // The work that one task has taken and not completed.
  struct TaskState {
    size_t paths = 0;
    int64_t oldest_ns = INT64_MAX;
    bool is_running = false;
    std::string error;
    bool is_refused = false;
    // Retry sooner while the backup is down, because such an attempt is cheap. A retry after another failure may have
    // to compare a whole tree.
    Backoff while_down{250, 4'000};
    Backoff while_failing{250, kMaxRetryMs};
  };
  struct State {
    ChangeSet queued;
    TaskState copying;
    TaskState comparing;
    TaskState databases;
    bool has_databases = false;
    std::string database_refusal;
    // close() raises the first number. A pass of the databases sets the second to the value that it saw at its start.
    uint64_t requested_database_flushes = 0;
    uint64_t finished_database_flushes = 0;
    // The changes that the copying task is working on now, plus its failed changes that still need a retry.
    ChangeSet taken;
    // The changes that the auxiliary task is copying now. Empty while that task is idle.
    ChangeSet taken_by_auxiliary;
    // When the auxiliary task may start to help the copying task. The value is never() while the copying task is idle.
    // After a failure of the auxiliary task, it is also never() until the copying task's current pass ends.
    Deadline auxiliary_due;
    // Whether the backup could not be opened, or refused this primary, in the last pass of the copying task.
    bool is_down = false;
    uint64_t rounds = 0;  // the number of finished rounds of the copying task
    // Set by close(). The copying task's next pass then also retries the failed paths, without the usual pause.
    bool is_flush_requested = false;
    bool has_changes_since_close = false;
    uint64_t errors = 0;
    uint64_t held_files = 0;
    int64_t compared_at_secs = 0;

    bool is_any_task_running() const {
      return copying.is_running || comparing.is_running || databases.is_running || !taken_by_auxiliary.empty();
    }
  };
  // The failed changes, and when to retry them. Only the copying task uses this, so it needs no lock.
  struct Retry {
    ChangeSet failed;
    Deadline due;
    bool is_down = false;
  };
  struct RoundResult {
    Result<void> result;
    bool is_down = true;  // the backup could not be opened, or has refused this primary
  };

  Result<BackupStore::Opened> open_stores(const Context& ctx, OnOutage on_outage);
  // Errors: as open_backup().
  Result<StoredTree> open_decrypted(const Context& ctx, OnOutage on_outage);
  // Acquires the lease, and runs `body`. Returns the error of `body`, or else the error of the first failed path.
  RoundResult run_round(const Context& ctx, Authority authority, const std::function<Result<void>(Round&)>& body,
                        const FileSink& on_compared = {});
  Result<StoredTree> open_for_round(const Context& ctx, Authority authority);
  Result<void> compare_trees(Round& round, Reading reading);
  // Repeats the full comparison under the lease of `round`, until it leaves no further work, fails as a whole, or has
  // run kMaxRepairPasses times. Returns the result of the last comparison.
  Result<void> compare_until_settled(const Round& round, Reading reading);
  Result<void> repair(const Context& ctx, Authority authority, Reading reading, const FileSink& on_file = {});
  // Applies `changes` to the backup, and leaves only the failed paths in `changes`. Then deletes the removal records in
  // `ended`, which describe finished removals and renames. A record is kept if the backup may still lack its change: if
  // it overlaps a path that this round has not finished, or a path in `outstanding` (the changes outside this round).
  Result<void> apply_changes(Round& round, ChangeSet& changes, const Removals& ended, const ChangeSet& outstanding);
  Deadline copy_changes();
  Deadline copy_unrelated_changes();
  Deadline next_comparison() const;
  Deadline compare_or_poll();
  Deadline compare_all(const Context& ctx);
  Deadline copy_databases();
  // Asks for a pass of the databases. Returns false if there are none, or if an earlier close() has waited in vain.
  bool request_database_flush();
  void wait_for_database_flush(Deadline limit);
  void keep_private();
  void record_hold(const OwnershipRecord& record);
  // Records and logs the result of a task's round. Returns the time of the retry; never() after a success.
  Deadline record_result(TaskState State::* task, const Result<void>& result, bool is_down);
  // Stops the comparisons, and asks the copying task to copy all queued changes. Returns false if no change was made
  // since the last close(), so that there is nothing to wait for.
  bool request_flush();
  void wait_for_flush(int64_t start_ns, const std::function<void(uint64_t files)>& on_progress);
  // Waits for up to kFlushPollMs for the queued changes to be copied. Returns the number of passes that the copying
  // task has finished, or nullopt if nothing is left to wait for.
  std::optional<uint64_t> poll_flush();
  bool is_short_command() const { return !compare_ms_; }
  void log(LogLevel level, std::string_view action, std::string_view message) const;
  void reset_in_child();

  const std::shared_ptr<PrimaryStore> primary_;
  BackupStore backup_;
  const std::optional<int64_t> compare_ms_;
  const std::shared_ptr<Log> log_;
  MirrorCounters counters_;
  RemovalLog removals_{*primary_->tree().raw, backup_.options().name};
  Retry retry_;
  // Set while the backup needs an operator, because it refuses this primary or is on hold after a large loss of files.
  // Until this time, the comparing task runs no comparison, and only polls whether the problem has ended. Only that
  // task uses this field.
  std::optional<Deadline> polls_until_;
  std::atomic<uint64_t> compared_paths_{0};  // the number of paths in the last complete comparison
  std::atomic<Restoring> restoring_{Restoring::no};
  std::atomic<bool> has_begun_backup_{false};  // this process has initialized a new backup
  // True while some local users can read the backup but not the primary, so that the warning is logged only once.
  std::atomic<bool> is_exposed_{false};
  std::atomic<bool> is_inherited_{false};  // true in a child of fork(), until its first change
  mutable Mutex mutex_;
  CondVar round_ended_;
  State state_ RAGFS_GUARDED_BY(mutex_);
  std::shared_ptr<Mirror> leaked_ RAGFS_GUARDED_BY(mutex_);
  std::function<DatabasePass(const Context&)> database_pass_;  // constant once its task has been woken
  PeriodicTask copier_{"ragfs-mirror", [this] { return copy_changes(); }};
  PeriodicTask auxiliary_{"ragfs-mirror-2", [this] { return copy_unrelated_changes(); }};
  PeriodicTask comparer_{"ragfs-compare", [this] { return compare_or_poll(); }};
  PeriodicTask database_task_{"ragfs-databases", [this] { return copy_databases(); }};
  const ForkGuard fork_guard_{[this] { reset_in_child(); }};
};

}  // namespace ragfs
