#include "tests/model/search.h"

#include <chrono>
#include <deque>
#include <memory>

#include <fmt/format.h>

#include "tests/model/state.h"
#include "tests/model/steps.h"

namespace ragfs::model {
namespace {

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

// How a state was first reached. States are numbered in the order of discovery.
struct Origin {
  uint32_t parent;
  uint16_t step;  // index among the parent's successors
};
constexpr uint32_t kNoParent = UINT32_MAX;

class Explorer {
 public:
  Explorer(const Scenario& scenario, const RuleSet& rules, uint64_t max_states)
      : scenario_(scenario), steps_(scenario, rules), max_states_(max_states) {}

  SearchResult run() {
    for (uint16_t cached = 0; cached < 2; ++cached) visit(initial_state(scenario_, cached != 0), {kNoParent, cached});
    SearchResult result;
    uint32_t depth = 0;
    uint32_t id = 0;
    uint32_t level_end = static_cast<uint32_t>(origins_.size());
    Successors out(false);
    for (; !queue_.empty(); ++id) {
      if (id == level_end) {
        ++depth;
        level_end = static_cast<uint32_t>(origins_.size());
      }
      steps_.expand(queue_.front(), out);
      queue_.pop_front();
      if (out.stale_at != Successors::kNone) {
        result.verdict = Verdict::kStale;
        result.trace = trace(id, static_cast<uint16_t>(out.stale_at));
        break;
      }
      for (size_t i = 0; i < out.states.size(); ++i) visit(out.states[i], {id, static_cast<uint16_t>(i)});
      if (visited_.size() > max_states_) break;
    }
    if (result.verdict != Verdict::kStale && queue_.empty()) result.verdict = Verdict::kSafe;
    result.states = visited_.size();
    result.depth = result.verdict == Verdict::kStale ? depth + 1 : depth;
    return result;
  }

 private:
  void visit(const State& state, Origin origin) {
    if (!visited_.insert(fingerprint(scenario_, state))) return;
    origins_.push_back(origin);
    queue_.push_back(state);
  }

  // Replays the path to state `id` and its successor `last`, this time with descriptions.
  std::vector<std::string> trace(uint32_t id, uint16_t last) {
    std::vector<uint16_t> step_indexes{last};
    for (; origins_[id].parent != kNoParent; id = origins_[id].parent) step_indexes.push_back(origins_[id].step);
    const bool cached = origins_[id].step != 0;
    std::vector<std::string> descriptions{fmt::format("the backend holds v{}, the cache {}", scenario_.initial_version,
                                                      cached ? "holds it too" : "is empty")};
    State state = initial_state(scenario_, cached);
    Successors out(true);
    for (auto step = step_indexes.rbegin(); step != step_indexes.rend(); ++step) {
      steps_.expand(state, out);
      descriptions.push_back(out.descriptions[*step]);
      state = out.states[*step];
    }
    return descriptions;
  }

  const Scenario& scenario_;
  Steps steps_;
  const uint64_t max_states_;
  FingerprintSet visited_;
  std::deque<Origin> origins_;
  std::deque<State> queue_;
};

}  // namespace

SearchResult explore(const Scenario& scenario, const RuleSet& rules, uint64_t max_states) {
  const auto start = std::chrono::steady_clock::now();
  SearchResult result = Explorer(scenario, rules, max_states).run();
  result.seconds = std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
  return result;
}

std::string_view verdict_name(Verdict verdict) {
  switch (verdict) {
    case Verdict::kSafe: return "safe";
    case Verdict::kStale: return "STALE";
    case Verdict::kLimitReached: return "limit reached";
  }
  return "";
}

}  // namespace ragfs::model
