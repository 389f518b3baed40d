// Mirror: keeps one backup equal to its primary, in the background (docs/internals/mirror.md).
//
// One task copies the paths that this process has changed. While its round takes long, an auxiliary task copies the new
// changes of unrelated paths. A third task compares the whole trees at the start and periodically, which finds all
// other changes. A child of fork() starts them with its first change.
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

// The default pause after a comparison of that many files and directories.
int64_t comparison_pause_ms(uint64_t paths);

class Mirror {
 public:
  // `compare_ms` is MountConfig::backup_compare_ms, or empty for a short command, which compares nothing. Sends no
  // request.
  Mirror(std::shared_ptr<PrimaryStore> primary, BackupStore::Options backup, std::optional<int64_t> compare_ms,
         std::shared_ptr<Log> log);
  ~Mirror();

  // Errors: config if the backup responds by `deadline`, and overlaps the primary or has other encryption.
  Result<void> check_storage(Deadline deadline);
  // Begins the first comparison. The backup counts as lagging until that has succeeded.
  void start();
  // Queues a path after it has changed in the primary. Never waits for I/O.
  void add_change(PathView path, Change change);
  // Whether a removal or rename of `path` must be added to removals() before it begins.
  bool records_removal_of(PathView path) const {
    return backup_.options().is_persistent && !primary_->is_excluded(path);
  }
  std::shared_ptr<FileSystem> primary_files() const { return primary_->tree().raw; }
  RemovalLog& removals() { return removals_; }
  const BackupStore::Options& options() const { return backup_.options(); }
  // Sends no request.
  BackupStatus status() const;

  // Changes nothing. Errors: invalid_operation if the backup refuses this primary or is held; those of the storage.
  Result<void> check(const Context& ctx, OnOutage on_outage);
  // Changes nothing. Errors: invalid_operation if the backup admits users that the primary does not.
  Result<void> check_privacy() const;

  // The methods below are an operator's commands, so they read the backup with OnOutage::wait.

  // See verify_backup().
  Result<void> verify(const Context& ctx, const BackupVerifySinks& sinks);
  // Like verify(), but removes the differences. For `force`, see Authority::forcing. Errors: those of check().
  Result<void> synchronize(const Context& ctx, bool force = false, const FileSink& on_file = {});
  // Makes this mount the backup's primary, if it has every copy. It compares the trees twice, and passes the files
  // of both comparisons to `on_file`. Errors: those of check().
  Result<void> take_over(const Context& ctx, const FileSink& on_file = {});
  // Returns the backup for restore_files(). Errors: not_found if it cannot be decrypted; those of BackupStore::open().
  Result<StoredTree> open_backup(const Context& ctx) { return open_decrypted(ctx, OnOutage::wait); }
  // Pauses the copying. The writes until end_restore() are copied only if this is the backup's current primary, and
  // the copies that they replace go to the trash. Returns whether it is.
  bool begin_restore(const Context& ctx);
  // Ends a hold if the primary has its files again, unless the user still `needs_trash`, which could then expire.
  // Never takes the backup over. Errors: those of synchronize().
  Result<void> end_restore(const Context& ctx, bool needs_trash = false);

  // Ends the comparisons, and waits until the queued changes are copied. Gives up with a warning in the log if a backup
  // fails, makes no progress for 5 s, or needs more than 60 s. A short command has no successor that would copy them,
  // so it waits while there is progress. Later changes are still copied.
  // `on_progress` receives the number of files that were copied or removed since its last call.
  static void close(std::span<const std::shared_ptr<Mirror>> mirrors,
                    const std::function<void(uint64_t files)>& on_progress = {});
  // Calls close() and ends the tasks. A mirror whose storage hangs is leaked, so that the process can exit.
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
    // Asking a backup that is down is cheap. Repeating other failures may mean comparing a tree.
    Backoff while_down{250, 4'000};
    Backoff while_failing{250, kMaxRetryMs};
  };
  struct State {
    ChangeSet queued;
    TaskState copying;
    TaskState comparing;
    ChangeSet taken;                  // by the copying task: those of its round, and its failed ones
    ChangeSet taken_by_auxiliary;     // not empty during its round
    Deadline auxiliary_due;           // never() unless the copying task runs, and until the auxiliary one fails
    bool is_down = false;             // in the last round of the copying task
    uint64_t rounds = 0;              // of the copying task
    bool is_flush_requested = false;  // the next round of copying includes the failed paths
    bool has_changes_since_close = false;
    uint64_t errors = 0;
    uint64_t held_files = 0;
    int64_t compared_at_secs = 0;

    bool is_any_task_running() const {
      return copying.is_running || comparing.is_running || !taken_by_auxiliary.empty();
    }
  };
  // Belongs to the copying task.
  struct Retry {
    ChangeSet failed;
    Deadline due;
    bool is_down = false;
  };
  struct RoundResult {
    Result<void> result;
    bool is_down = true;  // the backup could not be opened, or has refused the round
  };

  Result<BackupStore::Opened> open_stores(const Context& ctx, OnOutage on_outage);
  // Errors: as open_backup().
  Result<StoredTree> open_decrypted(const Context& ctx, OnOutage on_outage);
  // Acquires the lease, and runs `body`. Returns its error, or else that of the first path that has failed.
  RoundResult run_round(const Context& ctx, Authority authority, const std::function<Result<void>(Round&)>& body,
                        const FileSink& on_compared = {});
  Result<StoredTree> open_for_round(const Context& ctx, Authority authority);
  Result<void> compare_trees(Round& round, Reading reading);
  // Repeats compare_trees() under the lease of `round` until nothing is left to do. Returns the last result.
  Result<void> compare_until_settled(const Round& round, Reading reading);
  Result<void> repair(const Context& ctx, Authority authority, Reading reading, const FileSink& on_file = {});
  // Leaves the paths that have failed in `changes`. `ended` are the records whose paths were all queued. Those
  // that overlap `outstanding`, the changes outside this round, are kept.
  Result<void> apply_changes(Round& round, ChangeSet& changes, const Removals& ended, const ChangeSet& outstanding);
  Deadline copy_changes();
  Deadline copy_unrelated_changes();
  Deadline next_comparison() const;
  Deadline compare_or_poll();
  Deadline compare_all(const Context& ctx);
  void keep_private();
  void record_hold(const OwnershipRecord& record);
  // Records and logs the result of a task's round. Returns the time of the retry; never() after a success.
  Deadline record_result(TaskState State::* task, const Result<void>& result, bool is_down);
  // Returns false if there is nothing to wait for.
  bool request_flush();
  void wait_for_flush(int64_t start_ns, const std::function<void(uint64_t files)>& on_progress);
  // Waits a little. Returns the number of rounds so far, or nullopt if nothing is left to wait for.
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
  // Belongs to the comparing task. Until then, it only polls a backup that waits for an operator.
  std::optional<Deadline> polls_until_;
  std::atomic<uint64_t> compared_paths_{0};  // in the last complete comparison
  std::atomic<Restoring> restoring_{Restoring::no};
  std::atomic<bool> has_begun_backup_{false};  // this process was the first to write to the storage
  std::atomic<bool> is_exposed_{false};        // check_privacy() has failed, and the log says so
  std::atomic<bool> is_inherited_{false};      // in a child of fork(), before its first change
  mutable Mutex mutex_;
  CondVar round_ended_;
  State state_ RAGFS_GUARDED_BY(mutex_);
  std::shared_ptr<Mirror> leaked_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask copier_{"ragfs-mirror", [this] { return copy_changes(); }};
  PeriodicTask auxiliary_{"ragfs-mirror-2", [this] { return copy_unrelated_changes(); }};
  PeriodicTask comparer_{"ragfs-compare", [this] { return compare_or_poll(); }};
  const ForkGuard fork_guard_{[this] { reset_in_child(); }};
};

}  // namespace ragfs
