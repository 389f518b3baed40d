// LockWorld: three simulated processes and a SimulatedUpstream on one bucket. Its operations report to a LockOracle.
//
// An operation that takes a `Held` does nothing if that is nullptr, so a caller need not know whether it was granted.
// Thread safety: all threads must be controlled by the scheduler of this object.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "tests/locks/lock_oracle.h"
#include "tests/locks/simulated_upstream.h"
#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {

struct WorldConfig {
  EnforcedConditions conditions = EnforcedConditions::of_puts;
  LogKind log = LogKind::ring;
  std::array<ProcessKind, 3> kinds = {ProcessKind::fast, ProcessKind::fast, ProcessKind::searching};
  // Upstream and the first two processes follow OpenViking 0.6.0. The third keeps the old rules, as the command does.
  bool has_holders = false;
};

class LockWorld {
 public:
  // A lock set or an automatic lock.
  struct HeldLocks {
    LockOracle::Holding& holding;
    LockSetRef lock_set = {};
    std::optional<LockManager::Hold> automatic = {};
    std::optional<SimulatedUpstream::Lock> of_upstream = {};
  };
  using Held = std::shared_ptr<HeldLocks>;

  // No request is lost or slow until the caller resets BucketState::only_fault.
  LockWorld(uint64_t seed, const WorldConfig& config)
      : scheduler_(seed),
        bucket{.conditions = config.conditions,
               .only_fault = 0,
               .objects = {{"/a/d/f", "0"}, {"/a/d/g", "0"}, {"/a/e", "0"}}},
        upstream(bucket, config.has_holders),
        logs(bucket, config.log),
        processes{{bucket, logs, 0, config.kinds[0]},
                  {bucket, logs, 1, config.kinds[1]},
                  {bucket, logs, 2, config.kinds[2]}} {
    if (!config.has_holders) return;
    for (const int process : {0, 1}) processes[process].locks.follow(LockProtocol({0, 6, 0}, "filesystem"));
  }
  ~LockWorld() { bucket.on_request = nullptr; }

  LockManager& manager(int process) { return processes[process].locks.manager(); }
  bool has_holders(int process) const { return processes[process].locks.rules().has_holders(); }

  // Joins the owner of `outer` unless that is nullptr.
  Held acquire(int process, std::vector<LockRequest> locks, const Held& outer = nullptr, int64_t timeout_ms = 0,
               const LockCaller& caller = {}) {
    const int64_t began_ns = LockOracle::now_ns();
    const auto lock_set = manager(process).acquire(locks, timeout_ms, outer ? outer->lock_set.lease_ref : "", caller);
    if (!lock_set) return nullptr;
    const bool is_directory = lock_set->covered[0].hints.is_directory == true;
    const bool is_mutex = locks.size() == 1 && !locks[0].tree && is_directory;
    return granted({process, lock_set->owner_id, locks, began_ns, is_mutex}, *lock_set);
  }

  Held hold_automatic(int process, const std::string& path, bool tree) {
    const int64_t began_ns = LockOracle::now_ns();
    auto hold = manager(process).hold({{path, tree}}, /*timeout_ms=*/0);
    if (!hold) return nullptr;
    const std::string owner(parse_lock_token(processes[process].bucket->sent().last_created).value().owner_id());
    return std::make_shared<HeldLocks>(oracle.on_granted({process, owner, {{path, tree}}, began_ns}), LockSetRef(),
                                       *std::move(hold));
  }

  Held acquire_as_upstream(const LockRequest& request) {
    const int64_t began_ns = LockOracle::now_ns();
    const std::optional<SimulatedUpstream::Lock> lock = upstream.acquire(request);
    if (!lock) return nullptr;
    LockOracle::Holding& holding = oracle.on_granted({SimulatedUpstream::kProcess, lock->owner, {request}, began_ns});
    return std::make_shared<HeldLocks>(holding, LockSetRef(), std::nullopt, lock);
  }
  void remove_as_upstream(const Held& held) {
    upstream.remove_tree(held->holding.locks.front().path);
    oracle.on_unlogged_removal();
    release(held);
  }

  void release(const Held& held) {
    if (!held) return;
    held->holding.is_held = false;
    if (held->automatic) return held->automatic.reset();
    if (held->of_upstream) return upstream.release(*held->of_upstream);
    (void)manager_of(held).release(held->lock_set.lease_ref, held->lock_set.ownership_ref);
  }

  void renew(const Held& held) {
    if (held) (void)manager_of(held).refresh(held->lock_set.lease_ref, held->lock_set.ownership_ref);
  }

  // Does the check that precedes a mutation. If it passes, calls `work` with the context for that mutation.
  bool check(const Held& held, const std::function<void(const Context&)>& work = [](const Context&) {}) {
    if (!held) return false;
    if (held->automatic) {  // it relies on its expiry alone
      work(held->automatic->bound(no_locks_));
      return true;
    }
    oracle.begin_check(held->holding);
    auto hold = manager_of(held).check_covers(held->lock_set.lease_ref, held->holding.locks);
    if (!hold || !check_lock(hold->bound(no_locks_))) return false;
    oracle.on_check_passed(held->holding);
    work(hold->bound(no_locks_));
    return true;
  }

  // Reads the counter in `path` through the cache, and writes the next value. Returns whether that has succeeded.
  bool increment(const Held& held, const std::string& path) {
    if (!held) return false;
    MountTable& files = *processes[held->holding.process].table;
    Context reading;
    reading.bypass.cache = held->automatic && upstream.has_written();  // only a lock set revalidates its files
    const Result<Bytes> old = files.read(reading, PathView::from_normal(path), 0, 0);
    if (!old && old.error().code != ErrorCode::not_found) return false;
    bool is_written = false;
    check(held, [&](const Context& ctx) {
      oracle.on_read(held->holding, path, old ? std::optional(old->str()) : std::nullopt);
      const std::string next = std::to_string(old ? std::stoi(old->str()) + 1 : 1);
      is_written = files.write(ctx, PathView::from_normal(path), next, 0, WriteFlag::create).has_value();
    });
    return is_written;
  }

  // Removes the directory `dir`, or moves it to `target` unless that is "".
  bool remove_locked(const Held& held, const std::string& dir, const std::string& target = "") {
    bool is_done = false;
    check(held, [&](const Context& ctx) {
      SimulatedProcess& process = processes[held->holding.process];
      const PathView from = PathView::from_normal(dir);
      oracle.on_locked_removal(held->holding.process, dir);
      if (target.empty()) {
        is_done = process.locks.remove(*process.table, ctx, from, /*recursive=*/true).has_value();
      } else if (auto removal = process.locks.begin_removal(from)) {
        is_done = process.table->rename(ctx, from, PathView::from_normal(target)).has_value();
        if (is_done) removal->renamed_to(PathView::from_normal(target));
      }
    });
    return is_done;
  }

  bool remove_unlocked(int process, const std::string& dir, const std::string& target = "") {
    MountTable& files = *processes[process].table;
    const PathView from = PathView::from_normal(dir);
    oracle.begin_unlocked_removal();
    const FlaggedResult<void> done = target.empty() ? files.remove_all(Context(), from)
                                                    : files.rename(Context(), from, PathView::from_normal(target));
    oracle.end_unlocked_removal();
    return done.has_value();
  }

  // Returns the handoff without telling the LockManager.
  LockHandoff handoff_of(const Held& held) {
    oracle.on_offered(held->holding);
    const LockSetRef& lock_set = held->lock_set;
    LockHandoff handoff{lock_set.lease_ref, lock_set.owner_id, lock_set.lock_paths, held->holding.locks};
    if (!has_holders(held->holding.process)) return handoff;
    handoff.covered = deduplicated(handoff.covered);
    handoff.handle_mode = "lock_path";
    handoff.holder_id = lock_set.lease_ref;
    return handoff;
  }
  LockHandoff describe_for_handoff(const Held& held) {
    (void)manager_of(held).describe_for_handoff(held->lock_set.lease_ref, held->lock_set.ownership_ref);
    return handoff_of(held);
  }
  // For the oracle, a parked lock set stays held for as long as its owner has tokens.
  void hand_off(const Held& held) {
    (void)manager_of(held).hand_off(held->lock_set.lease_ref, held->lock_set.ownership_ref);
  }
  Held adopt(int process, const LockHandoff& handoff) {
    const Result<LockSetRef> lock_set = manager(process).adopt(handoff);
    if (!lock_set) return nullptr;
    return granted({process, handoff.owner_id, handoff.covered}, *lock_set);
  }
  // Locks the paths of a handoff anew, as OpenViking does after a failed adoption.
  Held recover(int process, const LockHandoff& handoff) {
    return acquire(process, handoff.covered, /*outer=*/nullptr, /*timeout_ms=*/0, {.owner_id = handoff.owner_id});
  }

  // These two fill the table of lock files, and the cache.
  void search(int process, const std::string& path) { (void)manager(process).is_locked(path); }
  void list(int process, const std::string& dir) {
    (void)processes[process].table->read_dir(Context(), PathView::from_normal(dir));
  }

  // Stops the requests of `process` to the bucket, and its new mutations, until all its tokens have expired.
  void stop_beyond_expiry(int process) {
    const Deadline until = Deadline::in_ms(kTokenLifetimeMs + 1'000 + static_cast<int64_t>(random_u64() % 8'000));
    bucket.stopped_until[process] = until;
    oracle.on_stopped(until);
  }
  void begin_epoch() {
    logs.begin_epoch();
    oracle.on_new_epoch();
  }

 private:
  Held granted(LockOracle::Holding holding, const LockSetRef& lock_set) {
    holding.holder_id = lock_set.covered.front().holder_id;
    return std::make_shared<HeldLocks>(oracle.on_granted(std::move(holding)), lock_set);
  }
  LockManager& manager_of(const Held& held) { return manager(held->holding.process); }

  const DeterministicScheduler scheduler_;
  const Context no_locks_{};

 public:
  BucketState bucket;
  LockOracle oracle{bucket};
  SimulatedUpstream upstream;
  SimulatedLogs logs;
  SimulatedProcess processes[3];
};

}  // namespace ragfs

#endif
