// Coordinator: keeps the cache of one tree in one process consistent with all other processes that use the tree.
//
// A "tree" is the data of one backend, and a "node" is a process that uses the tree. All nodes announce their mutations
// in a shared invalidation log. docs/internals/consistency.md explains the protocol and the other terms of this folder,
// such as intent, commit, mark, stamp, floor, lease and epoch.
//
// A writer calls begin() before the backend call and commit() after it. A reader calls is_current() or make_current(),
// and then validates its cache entry against view(). Background threads renew the leases and poll the log.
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
#include "ragfs/coordination/startup_phase.h"
#include "ragfs/coordination/unknown_outcomes.h"

namespace ragfs {

struct LockedObjects;

// How long commit() keeps trying to append the commit. The shorter time is for a mutation that has failed, because its
// caller gets an error and therefore no promise that readers see the change.
inline constexpr int64_t kCommitTimeoutMs = 30'000;
inline constexpr int64_t kFailedCommitTimeoutMs = 1'000;

// Why a node has raised its floor, which is the log position before which the node may have missed changes. After a
// rise, all older cache entries need revalidation.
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
// How often the floor has risen, indexed by FloorCause.
using FloorRises = std::array<uint64_t, kFloorCauseNames.size()>;

struct CoordinationStatus {
  CoordinationMode mode = CoordinationMode::revalidate;
  std::string reason;                         // If `mode` is `revalidate`: its cause, and the remedy.
  StartupPhase startup = StartupPhase::none;  // Set if `reason` is a normal part of the start-up.
  // True if another user of the backend has recently chosen a log that this process does not share. That is, during the
  // last five minutes and after this process's first write, the backend's epoch record has changed to name the log of
  // another host, another container or a process with other settings. Hosts that share one Redis all name the same log,
  // so they do not set this flag.
  bool has_foreign_user = false;
  uint64_t epoch_changes = 0;
  uint64_t gaps = 0;
  uint64_t polls = 0;
  uint64_t record_reads = 0;
  FloorRises floor_rises = {};
};

struct CoordinatorOptions {
  // The ID by which log entries refer to the whole backend (the subtree at its root). A mark that raises the floor
  // names this ID.
  ObjectId root = 0;
  // If false, the node only writes. It then does not join the log before its first write.
  bool caches = true;
  const Clock* clock = &boot_clock();
  // Called when CoordinationStatus::mode or CoordinationStatus::reason changes. The call holds no lock, and may come
  // from any thread, including the constructor's.
  std::function<void(const CoordinationStatus&)> on_change;
  // Called for each rise of the floor. The call holds no lock, and may come from any thread, including the
  // constructor's.
  std::function<void(FloorCause)> on_floor_rise = {};
};

class Coordinator {
 public:
  // Joins the log. The constructor never fails: after an error, the mode is `revalidate`. If `source` is nullptr, the
  // Coordinator uses a log in this process's own memory and starts no thread. memfs, tests and tools use it that way.
  Coordinator(std::unique_ptr<LogSource> source, CoordinatorOptions options);
  ~Coordinator();

  // Whether a read that has already started may rely on view(). That requires valid leases, an up-to-date floor, and a
  // mode other than `revalidate`. Takes no lock and makes no system call.
  bool is_current() const noexcept;
  // Like is_current(), but if the log is a ring in shared memory, first applies the ring's new entries to the view.
  // Never waits for a disk, a server or another process.
  bool try_make_current();
  // Like is_current(), but renews the leases and polls as necessary. If it returns false, the read must revalidate.
  bool make_current(Deadline deadline);
  const LogView& view() const;
  // True if make_current() would have to wait for a read of the backend's epoch record, which names the current log.
  bool needs_epoch_lease() const;
  // Tells the background thread that this process is in use, as a read does. The thread then keeps renewing the epoch
  // lease, which is the right to rely on the current epoch without asking the backend.
  void keep_epoch_lease();
  // Sets how long the background thread keeps renewing the epoch lease after the last use. The default is one minute.
  void set_idle_timeout_ms(int64_t timeout_ms);

  // Like make_current(), but polls the log even if the read lease is still valid. If the result is true, the view shows
  // every mutation that has returned. It also shows the intent of every running mutation that has called the backend in
  // this epoch.
  bool poll(Deadline deadline);
  // Like poll(), but also returns false while a mutation of the previous epoch may still be running.
  bool learn_all_intents(Deadline deadline);
  // Whether a write whose intent this node has missed may have taken effect during the last `age_ns`. A node misses
  // intents when it falls too far behind the log (a gap), and when the epoch changes. The intents from before the
  // node's start are not considered.
  bool may_have_missed_write(int64_t age_ns) const;
  const UnknownOutcomes& unknown_outcomes() const;
  // True if some RAGFS processes are known to write this backend without appending to its invalidation log.
  bool has_unannounced_writes() const noexcept;
  // False in the mode `revalidate`, which includes an upgrade period. Unlike is_current(), it stays true if a lease has
  // merely not been renewed yet. Takes no lock.
  bool has_working_log() const noexcept;

  // A mutation that has been announced in the log. If this object is destroyed without commit(), the intent stays open
  // until the log expires it. The object must not outlive its Coordinator.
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
  // Announces a mutation of `objects` by appending an intent. First waits until the processes on this host that cache
  // the tree with another log have stopped serving hits. If there are more than kMaxLogObjects objects, the intent
  // names the whole tree instead.
  // `covering` lists the files whose new content the caller wants to cache, and the subtrees at and above those files.
  // If another change of an object in `covering` overlaps this mutation, commit() returns `may_store` as false.
  // Errors: timeout, unavailable, and the errors of reading the epoch record. After an error, the caller must not call
  // the backend.
  Result<Intent> begin(std::vector<ObjectId> objects, std::vector<ObjectId> covering, Deadline deadline);
  // Returns an IntentLock, which uses `intent` as a lock between processes. The caller must still call its acquire().
  std::unique_ptr<IntentLock> lock_of(Intent& intent, LockedObjects objects);
  // Returns the time before which this object must not be destroyed and the process must not exit. Until then, the log
  // in shared memory must stay open, because it holds a lock for a backend request that may still arrive
  // (deferred_wait.h). The time is at most 12 s away.
  Deadline deferred_wait_end() const;

  struct Committed {
    Stamp stamp;
    bool may_store = false;  // whether the written values may be cached with `stamp`
  };
  // Ends the mutation, and waits until no node can serve an older cache entry. Call it even if the backend has failed.
  // It ignores interrupts, and keeps trying for `timeout_ms`.
  // `discovered` lists the affected objects that only the backend call has found, such as a symlink's target. If the
  // outcome of that call is unknown, `may_land_for_ms` is how long it may still take effect; otherwise it is 0.
  // Errors: cache_not_updated.
  Result<Committed> commit(Intent intent, std::span<const ObjectId> discovered, int64_t may_land_for_ms,
                           int64_t timeout_ms = kCommitTimeoutMs);

  // Tells all nodes that another program has changed `objects`, and possibly more. It appends two log entries:
  // - A mark raises every node's floor. If the log fails, the mark is appended later, and this node serves no hit until
  //   then.
  // - A commit of `objects` without an intent invalidates their cache entries. Other nodes thus do not find the same
  //   change and report it again.
  // The call does not count as a write: it does not announce this node as a writer to the other processes on its host,
  // and never changes the epoch.
  void report_outside_change(std::vector<ObjectId> objects, Deadline deadline);
  // Remembers a possible outside change while the log is unreachable: the backend has just returned something that
  // differs from a cache entry with `stamp`. When the log answers again, the node checks whether a mutation of the
  // `covering` objects after `stamp` explains the difference. If none does, the node appends the same mark as
  // report_outside_change().
  // Does nothing if some mutations might be missing from the log, for example because the epoch lease has ended. Sends
  // no request.
  void defer_outside_change(std::vector<ObjectId> covering, Stamp stamp);
  // Reports that `objects` may have changed without an entry in the log. Appends a mark, so that this node revalidates
  // its older cache entries of these objects. If the append fails, is_current() is false until the floor has been
  // raised.
  void require_revalidation(std::span<const ObjectId> objects);
  // These two methods implement LockMark. The first is like require_revalidation(), and returns the ID for the second.
  uint64_t begin_lock_mark(std::span<const ObjectId> objects);
  void end_lock_mark(uint64_t id, KeptEntries kept);
  // Makes this node revalidate every hit for as long as `reason`, a message for the operator, is not empty. Callers set
  // a reason while outside changes may go unnoticed: with `cache.shared`, or while a DirectoryWatcher may miss changes.
  // A call with an empty `reason` ends that mode and raises the floor.
  // `until` is for the upgrade period, in which OpenViking's own module may still write without using the log. The
  // first read after that time clears the reason.
  void set_unwatched(std::string reason, Deadline until = Deadline::never(), StartupPhase startup = StartupPhase::none);
  bool is_in_upgrade_period() const noexcept { return !upgrade_period_end().is_never(); }
  Deadline upgrade_period_end() const noexcept;  // never() outside such a period
  CoordinationStatus status() const;
  // Call this in a child of fork(). Afterwards, is_current() and make_current() return false, end_lock_mark() does
  // nothing, and no other method may be called. The destructor then frees nothing.
  void abandon_in_child() noexcept;

 private:
  struct Parts;
  std::unique_ptr<Parts> parts_;
};

}  // namespace ragfs
