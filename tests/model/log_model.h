// LogModel: the transition relation of the invalidation-log protocol.
//
// The actors are one caching node (log_node_steps.cc) with its lock sets (log_lock_steps.cc), up to three writers
// (log_writer_steps.cc), and the log servers, the epoch record and other nodes (log_environment_steps.cc). Any actor
// may pause between any two steps.
//
// The checked property: a read never returns a version older than the newest one that was acknowledged at its start.
// The write of a dead writer counts as acknowledged one read lease after its intent expired. The holder of a lock
// set must also see every write before its grant, and so must all reads after one that the lock's mark has affected.
//
// In the steps, `from` is the current state, `s` the successor under construction and `w` a writer.
// Thread safety: not thread-safe.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "tests/model/breadth_first_search.h"
#include "tests/model/log_state.h"

namespace ragfs::model::multi_writer {

class LogModel {
 public:
  using State = multi_writer::State;

  // `scenario` must outlive the model.
  LogModel(const Scenario& scenario, std::optional<Rule> disabled);

  // For BreadthFirstSearch.
  std::vector<State> initial_states() const;
  std::string describe_initial(size_t /*index*/) const { return "the backend holds v0, and the cache is empty"; }
  void expand(const State& from, SuccessorList<State>& out);
  uint64_t fingerprint(const State& state) const { return hash_bytes(state) | 1; }

  // The ways in which a read returned the last version after all writes and epoch changes, in the states so far.
  Byte served() const { return served_; }

 private:
  bool enabled(Rule rule) const { return rule != disabled_; }
  // Adds a copy of `from` as a successor. The reference is valid until the next call.
  template <class... Args>
  State& step(const State& from, fmt::format_string<const Args&...> description, const Args&... args) {
    State& s = out_->add(from);
    out_->describe([&] { return fmt::format(description, args...); });
    return s;
  }

  // log_model.cc
  int writer_count() const { return static_cast<int>(scenario_.mutations.size()); }
  Byte objects_of(int w) const;  // that its log entries name
  bool changes_key(int w) const;
  Byte covering_objects() const;  // whose records a read of the key checks
  static bool has_epoch_lease(const State& s, Byte epoch) { return epoch > s.expired_epoch; }
  static bool serves(const State& s, int server, Byte log) { return log != kNoLog && s.servers[server].id == log; }
  static void store(State& s, Byte epoch, Byte stamp, Byte version);
  void apply_entries(View& view, const Log& log) const;
  void skip_entries(View& view, const Log& log) const;
  Byte take_fresh_position(State& s) const;

  // log_node_steps.cc
  void renew_epoch(const State& from);
  void send_poll(const State& from, int server);
  void receive_poll(const State& from);
  void renew_presence(const State& from);
  void fill(const State& from);
  bool covers_now(const State& s, const View& view, Lease lease) const;
  void start_reads(const State& from);
  void start_read(const State& from, Byte min_version, Byte holder);
  void read_without_log(const State& from);
  void observe(const State& from);
  void get(const State& from);
  void deliver(const State& from, Byte way, Byte version, Byte min_version);

  // log_lock_steps.cc; `l` is a lock set
  void unannounced_holder(const State& from, int w);
  void acquire_lock_set(const State& from, int l);
  void read_under_lock(const State& from);
  void end_lock_set(const State& from, int l);
  Byte min_stamp_of_locks(const State& s) const;

  // log_writer_steps.cc
  void log_writer(const State& from, int w);
  void foreign_writer(const State& from, int w);
  void outside_writer(const State& from, int w);
  void append_intent(const State& from, int w, int server);
  void append_commit(const State& from, int w, int server);
  void write_backend(const State& from, int w, WritePc next);
  void write_through(State& s, int w, const Log& log) const;
  void move_to_new_epoch(const State& from, int w);
  void begin_wait(State& s, int w) const;
  void end_wait(State& s, int w) const;
  static void acknowledge(State& s, int w);

  // log_environment_steps.cc
  void expire_intent(const State& from, int w, int server);
  void lose_log(const State& from);
  void change_epoch(const State& from);
  void fill_by_peer(const State& from);
  void restart_node(const State& from);

  const Scenario& scenario_;
  const std::optional<Rule> disabled_;
  const bool has_foreign_writer_;  // only then are presence locks modelled
  SuccessorList<State>* out_ = nullptr;
  Byte served_ = 0;
};

}  // namespace ragfs::model::multi_writer
