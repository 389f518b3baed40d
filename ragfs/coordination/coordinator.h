// Coordinator: keeps the cache of one tree in one process consistent with all other processes that use the tree.
//
// A writer calls begin() before the backend call and commit() after it. A reader calls is_current() or make_current(),
// and then validates its entry against view(). Background threads renew the leases and poll the log.
// Thread safety: all methods may be called concurrently. An Intent belongs to one thread at a time.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/coordination/log_source.h"
#include "ragfs/coordination/log_view.h"
#include "ragfs/coordination/outside_change_history.h"
#include "ragfs/coordination/startup_phase.h"
#include "ragfs/coordination/unknown_outcomes.h"

namespace ragfs {

struct LockedObjects;

// How long commit() tries. The shorter time is for a mutation that has failed, and therefore promises nothing.
inline constexpr int64_t kCommitTimeoutMs = 30'000;
inline constexpr int64_t kFailedCommitTimeoutMs = 1'000;

// Why a node has raised its floor, so that all its entries need revalidation.
enum class FloorCause : uint8_t {
  start,
  new_epoch,
  gap,
  presence_lapsed,
  append_failed,
  watch_resumed,
  mark_skipped,
  outside_change
};
inline constexpr std::array<std::string_view, 8> kFloorCauseNames = {
    "start", "new_epoch", "gap", "presence_lapsed", "append_failed", "watch_resumed", "mark_skipped", "outside_change"};
using FloorRises = std::array<uint64_t, kFloorCauseNames.size()>;  // by FloorCause

struct CoordinationStatus {
  CoordinationMode mode = CoordinationMode::revalidate;
  std::string reason;                         // for the mode `revalidate`: the cause and the remedy
  StartupPhase startup = StartupPhase::none;  // if it is the cause
  // In the last five minutes, and since this node has begun to write, another host or container has named its own log
  // in the epoch record. So has a process with other settings. Hosts that share a Redis leave no such sign.
  bool has_foreign_user = false;
  uint64_t epoch_changes = 0;
  uint64_t gaps = 0;
  uint64_t polls = 0;
  uint64_t record_reads = 0;
  FloorRises floor_rises = {};
};

struct CoordinatorOptions {
  ObjectId root = 0;   // the subtree of the tree's root, which the marks for a floor name
  bool caches = true;  // false: the node only writes, and does nothing before its first write
  const Clock* clock = &boot_clock();
  // Called without a lock when the mode or the reason changes, from any thread and possibly from the constructor.
  std::function<void(const CoordinationStatus&)> on_change;
  // Likewise for each rise of the floor.
  std::function<void(FloorCause)> on_floor_rise = {};
};

class Coordinator {
 public:
  // Joins the log. Never fails: after an error, the mode is `revalidate`. Without a source, it uses a private ring and
  // starts no thread; that serves memfs, tests and tools.
  Coordinator(std::unique_ptr<LogSource> source, CoordinatorOptions options);
  ~Coordinator();

  // Whether view() may be used for a read that has already started. Takes no lock and makes no system call.
  bool is_current() const noexcept;
  // Like is_current(), but applies what a ring has received meanwhile. Waits for no disk, server or other process.
  bool try_make_current();
  // Like is_current(), but renews the leases and polls as necessary. If it returns false, the read must revalidate.
  bool make_current(Deadline deadline);
  const LogView& view() const;
  // True if make_current() would have to wait for a read of the epoch record.
  bool needs_epoch_lease() const;
  // Keeps the epoch lease renewed, as a read does.
  void keep_epoch_lease();
  // Sets for how long after a use the epoch lease is renewed. The default is one minute.
  void set_idle_timeout_ms(int64_t timeout_ms);

  // Like make_current(), but polls the log even within a read lease. If it returns true, the view shows every mutation
  // that has returned, and the intent of every running one that has reached the backend in this epoch.
  bool poll(Deadline deadline);
  // Like poll(), but also returns false while a mutation of the previous epoch may still be running.
  bool learn_all_intents(Deadline deadline);
  // Whether a write whose intent this node missed, in a gap or with a previous log, may have taken effect during the
  // last `age_ns`. A start does not count.
  bool may_have_missed_write(int64_t age_ns) const;
  const UnknownOutcomes& unknown_outcomes() const;
  // See LogGrant::has_unannounced_writes.
  bool has_unannounced_writes() const noexcept;

  // An announced mutation. If it is destroyed without commit(), it expires. It must not outlive its Coordinator.
  class Intent {
   public:
    Intent(Intent&&) noexcept;
    Intent& operator=(Intent&&) noexcept;
    ~Intent();
    struct State;

   private:
    friend class Coordinator;
    explicit Intent(std::unique_ptr<State> state);
    std::unique_ptr<State> state_;
  };
  // Announces a mutation of `objects`, after waiting for foreign caching nodes. More than kMaxLogObjects are replaced
  // by the root. `covering`: the files whose new content the caller wants to cache, and the subtrees at and above them.
  // If another change of one of those overlaps this mutation, commit() returns `may_store` as false.
  // Errors: timeout, unavailable, those of reading the epoch record; the backend must then not be called.
  Result<Intent> begin(std::vector<ObjectId> objects, std::vector<ObjectId> covering, Deadline deadline);
  // Returns the lock that `intent` stands for (intent_lock.h). It has yet to be acquired.
  std::unique_ptr<IntentLock> lock_of(Intent& intent, LockedObjects objects);
  // This object must not be destroyed, nor the process exit, before this time, which is at most 12 s away
  // (deferred_wait.h).
  Deadline deferred_wait_end() const;

  struct Committed {
    Stamp stamp;
    bool may_store = false;  // whether the written values may be cached with `stamp`
  };
  // Ends the mutation, whatever the backend returned, and waits until no node can serve an older entry.
  // `discovered`: objects found only by the backend call, such as a symlink's target. `may_land_for_ms`: how long a
  // call with an unknown outcome may still take effect, or 0. It ignores interrupts, and tries for `timeout_ms`.
  // Errors: cache_not_updated.
  Result<Committed> commit(Intent intent, std::span<const ObjectId> discovered, int64_t may_land_for_ms,
                           int64_t timeout_ms = kCommitTimeoutMs);

  // Tells all nodes that another program has changed `objects`, and possibly more. A mark raises every node's floor; if
  // the log fails, it is appended later, and this node serves no hit until then. A commit without an intent follows,
  // so that other nodes do not count this change again.
  // This node takes no writer's presence lock, and never changes the epoch.
  void report_outside_change(std::vector<ObjectId> objects, Deadline deadline);
  // For an entry with `stamp` that the backend has just contradicted while the log is unreachable. When the log answers
  // again, and shows no change of the `covering` objects since then, the mark of report_outside_change() is appended.
  // Does nothing if the log could not show every mutation, for example without an epoch lease. Sends no request.
  void defer_outside_change(std::vector<ObjectId> covering, Stamp stamp);
  // Includes the reports of all nodes.
  OutsideChangeHistory& outside_changes();
  // Reports that `objects` may have changed outside the log. Appends a mark, so that this node revalidates their older
  // entries. If that fails, is_current() is false until the floor has been raised.
  void require_revalidation(std::span<const ObjectId> objects);
  // While `reason` is not empty, every hit is revalidated. Clearing it raises the floor.
  // It is set while outside changes may go unnoticed: with `cache.shared`, or while a DirectoryWatcher may miss some.
  // With `until`, it starts an upgrade period: a time in which a program without the log is expected to write. The
  // first read after that time clears the reason.
  void set_unwatched(std::string reason, Deadline until = Deadline::never(), StartupPhase startup = StartupPhase::none);
  bool is_in_upgrade_period() const noexcept;
  CoordinationStatus status() const;
  // For a child of fork(). Afterwards, is_current() and make_current() return false, and no other method may be
  // called. The destructor then frees nothing.
  void abandon_in_child() noexcept;

 private:
  struct Parts;
  std::unique_ptr<Parts> parts_;
};

}  // namespace ragfs
