// BreadthFirstSearch: visits all states of a model, so the first stale read found has a shortest trace.
//
// The visited set stores 64-bit fingerprints. With 10^8 states, the probability of any collision is about 3 in 10^4.
// Memory use is about 22 bytes per state, plus the full states in the queue.
// Thread safety: not thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <cstring>
#include <deque>
#include <string>
#include <utility>
#include <vector>

namespace ragfs::model {

enum class Verdict : uint8_t {
  kSafe,          // all reachable states were visited and no read was stale
  kStale,         // a stale read was found
  kLimitReached,  // the search stopped at max_states without a result
};

struct SearchResult {
  Verdict verdict = Verdict::kLimitReached;
  uint64_t states = 0;
  uint32_t depth = 0;  // depth of the state space, or the number of steps to the stale read
  double seconds = 0;
  std::vector<std::string> trace;  // the initial state, then one line for each step to the stale read
};

// The successors of one state, in a deterministic order.
template <class State>
class SuccessorList {
 public:
  explicit SuccessorList(bool with_descriptions) : with_descriptions_(with_descriptions) {}

  void clear() {
    states.clear();
    descriptions.clear();
    stale_at = kNone;
  }
  // Appends a copy of `from` for the caller to modify. The reference is valid until the next add().
  State& add(const State& from) {
    states.push_back(from);
    if (with_descriptions_) descriptions.emplace_back();
    return states.back();
  }
  void drop_last() {
    states.pop_back();
    if (with_descriptions_) descriptions.pop_back();
  }
  // Describes the step to the last state. `format` returns a string and is called only when building a trace.
  template <class Format>
  void describe(Format&& format) {
    if (with_descriptions_) descriptions.back() = std::forward<Format>(format)();
  }
  // Records that the step to the last state returned a stale version.
  void mark_stale() {
    if (stale_at == kNone) stale_at = states.size() - 1;
  }

  static constexpr size_t kNone = SIZE_MAX;
  std::vector<State> states;
  std::vector<std::string> descriptions;
  size_t stale_at = kNone;

 private:
  const bool with_descriptions_;
};

template <class State>
uint64_t hash_bytes(const State& state) {
  constexpr uint64_t kMultiplier = 0xD6E8FEB86659FD93ULL;
  const auto* bytes = reinterpret_cast<const unsigned char*>(&state);
  uint64_t hash = 0x9E3779B97F4A7C15ULL;
  size_t remaining = sizeof(State);
  for (; remaining >= 8; remaining -= 8, bytes += 8) {
    uint64_t word = 0;
    std::memcpy(&word, bytes, 8);
    hash = (hash ^ word) * kMultiplier;
    hash ^= hash >> 32;
  }
  uint64_t tail = 0;
  std::memcpy(&tail, bytes, remaining);
  hash = (hash ^ tail) * kMultiplier;
  return hash ^ hash >> 29;
}

// An open-addressing hash set. 0 marks an empty slot and is never a fingerprint.
class FingerprintSet {
 public:
  // Returns false if the fingerprint was already present.
  bool insert(uint64_t fingerprint) {
    if ((size_ + 1) * 10 > slots_.size() * 7) grow();
    if (!insert_into(slots_, fingerprint)) return false;
    ++size_;
    return true;
  }
  uint64_t size() const { return size_; }

 private:
  static bool insert_into(std::vector<uint64_t>& slots, uint64_t fingerprint) {
    const size_t mask = slots.size() - 1;
    size_t slot = fingerprint >> 20 & mask;
    while (slots[slot] != 0) {
      if (slots[slot] == fingerprint) return false;
      slot = (slot + 1) & mask;
    }
    slots[slot] = fingerprint;
    return true;
  }
  void grow() {
    std::vector<uint64_t> grown(slots_.size() * 2);
    for (const uint64_t fingerprint : slots_) {
      if (fingerprint != 0) insert_into(grown, fingerprint);
    }
    slots_.swap(grown);
  }

  std::vector<uint64_t> slots_ = std::vector<uint64_t>(1 << 16);
  uint64_t size_ = 0;
};

// `Model` has the type `State` and these methods:
//   std::vector<State> initial_states();
//   std::string describe_initial(size_t index);
//   void expand(const State&, SuccessorList<State>& out);  // replaces the contents of `out`
//   uint64_t fingerprint(const State&);                    // never 0
template <class Model>
class BreadthFirstSearch {
 public:
  explicit BreadthFirstSearch(Model& model) : model_(model), initial_(model.initial_states()) {}

  // Stops after visiting more than `max_states` states. Call it once.
  SearchResult run(uint64_t max_states) {
    const auto start = std::chrono::steady_clock::now();
    for (size_t i = 0; i < initial_.size(); ++i) visit(initial_[i], {kNoParent, static_cast<uint16_t>(i)});
    SearchResult result;
    uint32_t depth = 0;
    uint32_t level_end = static_cast<uint32_t>(origins_.size());
    Out out(false);
    for (uint32_t id = 0; !queue_.empty(); ++id) {
      if (id == level_end) {
        ++depth;
        level_end = static_cast<uint32_t>(origins_.size());
      }
      model_.expand(queue_.front(), out);
      queue_.pop_front();
      if (out.stale_at != Out::kNone) {
        result.verdict = Verdict::kStale;
        result.trace = trace(id, static_cast<uint16_t>(out.stale_at));
        break;
      }
      for (size_t i = 0; i < out.states.size(); ++i) visit(out.states[i], {id, static_cast<uint16_t>(i)});
      if (visited_.size() > max_states) break;
    }
    if (result.verdict != Verdict::kStale && queue_.empty()) result.verdict = Verdict::kSafe;
    result.states = visited_.size();
    result.depth = result.verdict == Verdict::kStale ? depth + 1 : depth;
    result.seconds = std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
    return result;
  }

 private:
  using State = typename Model::State;
  using Out = SuccessorList<State>;

  // How a state was first reached. States are numbered in the order of discovery.
  struct Origin {
    uint32_t parent;
    uint16_t step;  // index among the parent's successors, or among the initial states
  };
  static constexpr uint32_t kNoParent = UINT32_MAX;

  void visit(const State& state, Origin origin) {
    if (!visited_.insert(model_.fingerprint(state))) return;
    origins_.push_back(origin);
    queue_.push_back(state);
  }

  // Replays the path to state `id` and its successor `last`, this time with descriptions.
  std::vector<std::string> trace(uint32_t id, uint16_t last) {
    std::vector<uint16_t> step_indexes{last};
    for (; origins_[id].parent != kNoParent; id = origins_[id].parent) step_indexes.push_back(origins_[id].step);
    std::vector<std::string> descriptions{model_.describe_initial(origins_[id].step)};
    State state = initial_[origins_[id].step];
    Out out(true);
    for (auto step = step_indexes.rbegin(); step != step_indexes.rend(); ++step) {
      model_.expand(state, out);
      descriptions.push_back(out.descriptions[*step]);
      state = out.states[*step];
    }
    return descriptions;
  }

  Model& model_;
  const std::vector<State> initial_;
  FingerprintSet visited_;
  std::deque<Origin> origins_;
  std::deque<State> queue_;
};

}  // namespace ragfs::model
