// RandomLockRun: lets the processes of a LockWorld use all kinds of path locks at random, under faults.
//
// The seed also selects which faults a run has, because the oracle is stricter in a run with fewer of them.
// Thread safety: one thread creates and uses an object.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "ragfs/base/thread.h"
#include "tests/locks/lock_world.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {

// How often each kind of operation has succeeded, and each kind of fault has occurred.
using LockRunCounts = std::map<std::string, uint64_t>;

class RandomLockRun {
 public:
  // Adds to `counts`, which must outlive the object.
  RandomLockRun(uint64_t seed, const WorldConfig& config, LockRunCounts& counts)
      : world_(seed, config), counts_(counts), has_holders_(config.has_holders) {}

  // Returns the violations.
  std::vector<std::string> run() {
    world_.bucket.only_fault.reset();
    world_.bucket.loss_rarity = one_in(2) ? 1 : 10;
    world_.bucket.on_request = [this](const RequestEvent& event) { inject_fault(event); };
    {
      std::vector<Thread> threads;
      for (int process = 0; process < 3; ++process) {
        threads.emplace_back("process", [this, process] {
          for (int turn = 0; turn < kTurns; ++turn) take_turn(process);
        });
      }
      // A store without conditions excludes only the processes that have a common log.
      if (has_upstream_ && world_.bucket.conditions != EnforcedConditions::none) {
        threads.emplace_back("upstream", [this] {
          for (int turn = 0; turn < 2 * kTurns; ++turn) take_turn_as_upstream();
        });
      }
    }
    world_.bucket.on_request = nullptr;
    check_finished_handoffs();
    count_requests();
    return world_.oracle.violations();
  }

 private:
  using Held = LockWorld::Held;
  using Verb = RequestEvent::Verb;
  static constexpr int kTurns = 16;

  template <typename T>
  static const T& any_of(const std::vector<T>& choices) {
    return choices[random_u64() % choices.size()];
  }
  bool count(const char* name, bool has_occurred = true) {
    if (has_occurred) ++counts_[name];
    return has_occurred;
  }

  void count_requests() {
    counts_["lost requests"] += world_.bucket.lost;
    counts_["repeated requests"] += world_.bucket.repeated;
    counts_["late requests"] += world_.bucket.arrived_late;
    counts_["recreated lock files"] += world_.bucket.recreated;
    for (SimulatedProcess& process : world_.processes) {
      const CountingLockFileCache::Counts& asked = process.lock_files->counts();
      const SimulatedBucket::Sent& sent = process.bucket->sent();
      const uint64_t known_tokens = asked.token_reads - sent.token_reads;
      counts_["reads from the store"] += sent.lock_reads;
      counts_["known tokens"] += known_tokens;
      counts_["known absences"] += asked.reads - sent.lock_reads - known_tokens;
      counts_["known missing directories"] += asked.in_missing_directories;
      counts_["known kinds"] += asked.known_kinds;
      counts_["deletes of known tokens"] += sent.deletes_without_get;
      counts_["stale tokens"] += process.locks.manager().report().stale_removed;
      counts_["gaps in the log"] += process.cache->coordinator().status().gaps;
      counts_["joined epochs"] += process.cache->coordinator().status().epoch_changes;
    }
  }

  // The time between the GET and the PUT of a renewal or an adoption gets more faults than the other points.
  void inject_fault(const RequestEvent& event) {
    if (event.process == SimulatedUpstream::kProcess) return;
    const bool is_replacing = (event.verb == Verb::replace && !event.is_reply) || event.verb == Verb::arrival;
    if (has_stops_ && count("pauses beyond the expiry", one_in(is_replacing ? 20 : 1'500))) {
      count("pauses inside a renewal", event.verb == Verb::arrival);
      world_.stop_beyond_expiry(event.process);
    }
    if (has_log_faults_ && one_in(800)) world_.begin_epoch();
    if (has_log_faults_ && one_in(200)) world_.logs.trim();
    if (one_in(is_replacing ? 8 : 100)) pass_up_to_ms(1'500);
  }

  // The command neither hands locks off nor adopts them.
  bool runs_jobs(int process) const { return world_.has_holders(process) == has_holders_; }

  void take_turn(int process) {
    pass_up_to_ms(400);
    if (one_in(2)) world_.search(process, any_of(files_));
    if (one_in(3)) world_.list(process, one_in(2) ? "/m/a" : any_of(trees_));
    if (has_unlocked_removals_ && one_in(6)) remove_unlocked(process);
    const Held held = runs_jobs(process) && !handoffs_.empty() && !one_in(3) ? adopt(process) : acquire(process);
    if (!held) return pass_up_to_ms(has_stops_ && one_in(3) ? 15'000 : 500);
    for (uint64_t steps = random_u64() % 4; steps > 0 && held->holding.is_held; --steps) use(held);
    if (held->holding.is_held) finish(held);
  }

  void take_turn_as_upstream() {
    pass_up_to_ms(has_stops_ ? 4'000 : 1'000);
    const LockRequest& lock = any_of(lock_sets_).front();
    const Held held = world_.acquire_as_upstream(lock);
    if (!count("locks of upstream", held != nullptr)) return;
    pass_up_to_ms(500);
    if (count("removals by upstream", lock.tree && one_in(3))) return world_.remove_as_upstream(held);
    const std::string& file = any_of(files_);
    if (find_cover(deduplicated(held->holding.locks), {file, false}) != nullptr) world_.upstream.increment(file);
    world_.release(held);
  }

  // Creates all directories again, and waits for the next renewals.
  void check_finished_handoffs() {
    std::erase_if(finished_, [this](const std::string& owner) { return offers_[owner] > 1; });
    if (finished_.empty()) return;
    counts_["finished handoffs"] += finished_.size();
    const int64_t ended_ns = Clock::system().wall_ns();
    for (const std::string& file : files_) world_.bucket.put(SimulatedUpstream::kProcess, key_of_path(file), "0");
    pass_ms(kTokenLifetimeMs / 2);
    world_.oracle.check_for_leaks(finished_, ended_ns);
  }

  void remove_unlocked(int process) {
    if (one_in(3)) {
      count("unlocked moves", world_.remove_unlocked(process, "/m/a/d", "/m/a/n"));
    } else {
      count("unlocked removals", world_.remove_unlocked(process, any_of(trees_)));
    }
  }

  Held adopt(int process) {
    const LockHandoff handoff = handoffs_.front();
    if (!one_in(4)) handoffs_.pop_front();  // otherwise the job is delivered again
    const Held held = world_.adopt(process, handoff);
    if (!count("adoptions", held != nullptr) && has_holders_) recover(process, handoff);
    return held;
  }

  // The recovered job writes nothing, because the same job may be running in another process, under the same owner.
  void recover(int process, const LockHandoff& handoff) {
    const Held held = world_.recover(process, handoff);
    if (!count("recoveries", held != nullptr)) return;
    count("recoveries beside another holder", has_several_holders(held));
    pass_up_to_ms(one_in(10) ? 12'000 : 2'000);
    world_.check(held);
    world_.release(held);
  }

  bool has_several_holders(const Held& held) {
    return world_.bucket.content_of(key_of_path(held->lock_set.lock_paths.back())).value_or("").contains(',');
  }

  Held acquire(int process) {
    const std::vector<LockRequest>& locks = any_of(lock_sets_);
    if (locks.size() == 1 && one_in(5)) {
      const Held held = world_.hold_automatic(process, locks.front().path, locks.front().tree);
      count("automatic locks", held != nullptr);
      return held;
    }
    const Held held = world_.acquire(process, locks, nullptr, /*timeout_ms=*/one_in(3) ? 300 : 0);
    count(locks.size() > 1 ? "batches" : "single locks", held != nullptr);
    count("refusals", held == nullptr);
    return held;
  }

  void use(const Held& held) {
    pass_up_to_ms(one_in(40) ? 12'000 : 200);  // the longer time includes a renewal in the background
    const std::string& file = any_of(files_);
    if (find_cover(deduplicated(held->holding.locks), {file, false}) != nullptr)
      count("increments", world_.increment(held, file));
    if (held->automatic) return;
    if (one_in(3)) world_.renew(held);
    if (one_in(3)) use_nested(held);
    if (held->holding.is_held) count(world_.check(held) ? "passed checks" : "failed checks");
  }

  void use_nested(const Held& outer) {
    std::vector<LockRequest> locks = any_of(lock_sets_);
    const bool has_directory = outer->holding.locks.front().path == "/m/a/d";
    if (has_directory && one_in(2)) locks = {of_lock_set("/m/a/d", true)};  // makes an exact token a tree token
    if (has_directory && one_in(3)) locks = {of_lock_set("/m/a/d/f", false)};
    const Held nested = world_.acquire(outer->holding.process, locks, one_in(4) ? nullptr : outer);
    if (!count("nested lock sets", nested != nullptr)) return;
    count("files with several holders", has_several_holders(nested));
    const LockRequest& lock = nested->holding.locks.back();
    if (std::ranges::count(files_, lock.path) > 0) count("increments", world_.increment(nested, lock.path));
    pass_up_to_ms(1'000);
    if (count("nested locks that outlive their outer lock", one_in(4))) {
      world_.release(outer);
      pass_up_to_ms(1'000);
      world_.check(nested);
    }
    world_.release(nested);
    const std::string left = world_.bucket.content_of(key_of_path(nested->lock_set.lock_paths.back())).value_or("");
    count("early releases", lock.path == "/m/a/d/f" && outer->holding.locks.front().path == "/m/a/d" &&
                                left.contains(nested->holding.owner));
  }

  void finish(const Held& held) {
    const std::vector<LockRequest>& locks = held->holding.locks;
    if (!held->automatic && runs_jobs(held->holding.process) && one_in(4)) return hand_off(held);
    if (locks.front().tree && one_in(3)) {
      if (locks.size() == 1) {
        count("locked removals", world_.remove_locked(held, locks.front().path));
      } else {
        count("locked moves", world_.remove_locked(held, locks.front().path, locks.back().path));
      }
      pass_up_to_ms(500);
      world_.check(held);
    }
    if (one_in(2)) pass_up_to_ms(2'000);  // only the release itself can notice a loss in this time
    world_.release(held);
    if (held->holding.began_ns == 0) finished_.insert(held->holding.owner);
  }

  void hand_off(const Held& held) {
    ++offers_[held->holding.owner];
    handoffs_.push_back(world_.describe_for_handoff(held));
    if (one_in(2)) {
      pass_up_to_ms(1'500);
      count("checks that failed before the handoff", !world_.check(held));
    }
    if (one_in(5)) return world_.release(held);  // the sender believes that the job was not delivered
    world_.hand_off(held);
  }

  LockWorld world_;
  LockRunCounts& counts_;
  const bool has_holders_;
  const bool has_stops_ = one_in(3);
  const bool has_unlocked_removals_ = one_in(3);
  const bool has_log_faults_ = one_in(3);
  const bool has_upstream_ = one_in(2);
  // The directory /m/a/n is missing at first.
  const std::vector<std::string> files_ = {"/m/a/d/f", "/m/a/d/g", "/m/a/e", "/m/a/n/f"};
  const std::vector<std::string> trees_ = {"/m/a/d", "/m/a/d", "/m/a/n", "/m/a"};
  const std::vector<std::vector<LockRequest>> lock_sets_ = {
      {of_lock_set("/m/a/d/f", false)},
      {of_lock_set("/m/a/d/f", false)},
      {of_lock_set("/m/a/n/f", false)},
      {of_lock_set("/m/a/d", false)},
      {of_lock_set("/m/a/d", true)},
      {of_lock_set("/m/a/d", true)},
      {of_lock_set("/m/a/n", true)},
      {of_lock_set("/m/a", true)},
      {of_lock_set("/m/a/d/f", false), of_lock_set("/m/a/d/g", false)},
      {of_lock_set("/m/a/e", false), of_lock_set("/m/a/n/f", false)},
      {of_lock_set("/m/a/d", true), of_lock_set("/m/a/n", true)}};
  std::deque<LockHandoff> handoffs_;
  std::map<std::string, int> offers_;  // the number of handoffs of each owner
  std::set<std::string> finished_;     // the owners whose adopted locks were released
};

}  // namespace ragfs

#endif
