#include "tests/model/search.h"

#include <fmt/format.h>

#include "tests/model/state.h"
#include "tests/model/steps.h"

namespace ragfs::model {
namespace {

// Adapts Steps to BreadthFirstSearch.
struct SingleWriterModel {
  using State = model::State;

  std::vector<State> initial_states() const { return {initial_state(scenario, false), initial_state(scenario, true)}; }
  std::string describe_initial(size_t cached) const {
    return fmt::format("the backend holds v{}, the cache {}", scenario.initial_version,
                       cached != 0 ? "holds it too" : "is empty");
  }
  void expand(const State& state, Successors& out) { steps.expand(state, out); }
  uint64_t fingerprint(const State& state) const { return model::fingerprint(scenario, state); }

  const Scenario& scenario;
  Steps steps;
};

}  // namespace

SearchResult explore(const Scenario& scenario, const RuleSet& rules, uint64_t max_states) {
  SingleWriterModel model{scenario, Steps(scenario, rules)};
  return BreadthFirstSearch(model).run(max_states);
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
