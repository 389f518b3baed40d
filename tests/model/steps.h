// Steps: the transition relation of the model. expand() returns every state that one step of one actor can reach.
//
// Each actor has a file; the numbers are sections of docs/design.md. They are reader_steps.cc (3.3, 3.4, 5),
// writer_steps.cc (3.2), invalidation_steps.cc (3.5), process_steps.cc (3.6) and environment_steps.cc (provider,
// backend and time).
//
// A step changes shared state at most once, except for these combined steps, which docs/model.md justifies:
// - the start of a read and its first record lookup;
// - the effect of a provider call and its return;
// - registering a fill and reading the clock, which the implementation does under one lock;
// - a backend read and the delivery of its result to the leader and its followers.
//
// The checked property: a read never returns a version older than Key::min_version at its start. Normally that is the
// backend's current version, which makes reads linearizable. For keys with only read-after-write consistency, it is the
// newest version whose mutation has returned. An external edit counts once it is `revalidate` ticks old.
//
// In the steps, `s` is the successor under construction, `i` a reader, `m` a mutation and `k` a key.
// Thread safety: not thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "tests/model/breadth_first_search.h"
#include "tests/model/rule_set.h"
#include "tests/model/scenario.h"
#include "tests/model/state.h"

namespace ragfs::model {

using Successors = SuccessorList<State>;

class Steps {
 public:
  Steps(const Scenario& scenario, const RuleSet& rules);

  void expand(const State& now, Successors& out);

 private:
  // A mutation's effects on one key, derived from the key's Role and the enabled rules.
  struct Plan {
    bool changes, marks, records, erases, stores;
  };
  enum class Outcome : Byte { kConfirmed, kFailed, kUnknown };

  State& add() { return out_->add(*current_); }
  bool enabled(Rule rule) const { return rules_.enabled(rule); }

  // reader_steps.cc
  void read(int i);
  void start_read(int i, int key, bool stat);
  void near_lookup(int i);
  void provider_get(int i);
  void check_entry(State& s, int i);
  void decide(State& s, int i);
  void verify(int i);
  void miss(int i);
  void backend_read(int i);
  void fill_check(int i);
  void near_put(int i);
  void fill_put(int i);
  void follower(int i);
  void look_up_records(const State& s, Reader& reader, bool leaf, bool root) const;
  void after_lookup(Reader& reader) const;
  bool needs_revalidation(const State& s, const Entry& entry) const;
  void reject(Reader& reader) const;
  bool joinable(const State& s, int i) const;
  void deliver(Reader& reader, Byte version);
  void finish_read(State& s, int i) const;

  // writer_steps.cc
  void write(int m);
  void begin_mutation(int m);
  void backend_call(int m);
  void set_records(State& s, int m, bool unmark) const;
  void unmark(State& s, int m) const;
  void clock_step(int m);
  void issue_call(int m);
  void provider_call(int m);
  void begin_provider_calls(State& s, int m) const;
  void next_key(State& s, int m, Byte after) const;
  void end_mutation(State& s, int m) const;
  bool is_locked_out(int m) const;
  bool touches_nothing(int m) const;
  void clear_unused_outcome(Writer& w, int m) const;
  bool should_put(const State& s, int m) const;

  // invalidation_steps.cc
  void invalidation_worker();
  void erase_key(int key);
  void finish_erase();
  void drop_expired();
  void fold();
  void begin_fold(int kind);
  void finish_fold();
  void sweep();
  void finish_sweep();
  bool may_drop_record(const State& s, int key, Byte value) const;
  static bool has_older_fill(const State& s, int key, Byte value);
  static void drop_record(Key& key);
  void mark_unknown(State& s, int key, const Entry& entry) const;

  // process_steps.cc
  void process();
  void start();
  void read_marker();
  void write_pointer();
  void close();
  void closing();
  void stop(State& s) const;
  void new_attempt(State& s) const;
  void activate(State& s) const;
  void drop_older();

  // normal_form.cc
  void normalize(State& s) const;
  void drop_unusable(State& s) const;
  static uint32_t run_ids_in_use(const State& s);
  static Byte fresh_run_id(const State& s);

  // environment_steps.cc
  void environment();
  void delayed_calls();
  void evict_and_resurrect();
  void fail_over();
  void detect_failover();
  void advance_time();
  bool has_delay_slot(const State& s) const;
  static void add_delayed(State& s, const DelayedCall& call);
  static void sort_delayed(State& s);
  void store(State& s, int key, const Entry& entry) const;
  void apply_marker(State& s, int marker) const;

  // Adds a successor for each outcome of a put or pointer write. `apply(state)` performs the write. `delay(state)`
  // queues it as a delayed call and returns false if there is no slot. `finish(state, outcome)` continues the caller.
  template <class Describe, class Apply, class Delay, class Finish>
  void call(Describe describe_call, Apply apply, Delay delay, Finish finish);

  static bool is_serving(const State& s) { return s.process == Process::kUp || s.process == Process::kRejoin; }
  bool covered_since(const State& s, int key, Byte start) const;  // true if a record newer than `start` covers `key`
  static bool running(const State& s, int key);
  bool expired(const State& s, const Entry& entry) const;
  static Byte max_of(Byte a, Byte b) { return a > b ? a : b; }

  const Scenario& scenario_;
  const RuleSet& rules_;
  std::array<std::array<Plan, kMaxKeys>, kMaxMutations> plans_{};
  std::array<std::array<bool, kMaxMutations>, kMaxMutations> exclusive_{};
  const State* current_ = nullptr;
  Successors* out_ = nullptr;
};

template <class Describe, class Apply, class Delay, class Finish>
void Steps::call(Describe describe_call, Apply apply, Delay delay, Finish finish) {
  auto describe_outcome = [&](std::string_view suffix) {
    out_->describe([&] { return describe_call() + std::string(suffix); });
  };
  State& confirmed = add();
  apply(confirmed);
  finish(confirmed, Outcome::kConfirmed);
  describe_outcome(" takes effect and is confirmed");
  State& failed = add();
  finish(failed, Outcome::kFailed);
  describe_outcome(" fails without effect");
  State& unacknowledged = add();
  apply(unacknowledged);
  finish(unacknowledged, Outcome::kUnknown);
  describe_outcome(" takes effect but times out");
  State& in_flight = add();
  if (!delay(in_flight)) {
    out_->drop_last();
    return;
  }
  finish(in_flight, Outcome::kUnknown);
  describe_outcome(" times out and is still in flight");
}

}  // namespace ragfs::model
