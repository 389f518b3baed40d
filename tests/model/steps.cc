#include "tests/model/steps.h"

namespace ragfs::model {

Steps::Steps(const Scenario& scenario, const RuleSet& rules) : scenario_(scenario), rules_(rules) {
  const size_t count = scenario.mutations.size();
  for (size_t m = 0; m < count; ++m) {
    const Mutation& mutation = scenario.mutations[m];
    for (int k = 0; k < scenario.keys; ++k) {
      const Role role = mutation.roles[k];
      Plan& plan = plans_[m][k];
      plan.changes = role != Role::kUntouched;
      plan.records = role == Role::kFile || role == Role::kNegative ||
                     (role == Role::kParentListing && enabled(Rule::kParentListing)) ||
                     (role == Role::kGrandparentListing && enabled(Rule::kGrandparentListing)) ||
                     (role == Role::kCreatedListing && enabled(Rule::kCreatedAncestors)) ||
                     (role == Role::kCreatedNegative && enabled(Rule::kNegativeAncestors));
      // Implicitly created parents are known only after the backend call, so they get a record but no running mark.
      const bool known_after_call = role == Role::kCreatedListing || role == Role::kCreatedNegative;
      plan.marks = plan.records && !known_after_call && enabled(Rule::kRunningMark);
      plan.erases = plan.records;
      plan.stores = mutation.stores && role == Role::kFile;
    }
    for (size_t other = 0; other < count; ++other) {
      exclusive_[m][other] = m != other && (mutation.path == scenario.mutations[other].path || mutation.subtree ||
                                            scenario.mutations[other].subtree);
    }
  }
}

void Steps::expand(const State& now, Successors& out) {
  out.clear();
  current_ = &now;
  out_ = &out;
  for (int i = 0; i < kReaders; ++i) read(i);
  for (size_t m = 0; m < scenario_.mutations.size(); ++m) write(static_cast<int>(m));
  invalidation_worker();
  if (scenario_.restarts) process();
  environment();
  for (State& s : out.states) normalize(s);
}

bool Steps::running(const State& s, int key) {
  return s.keys[key].running != 0 || s.subtrees[0].running != 0 || s.subtrees[1].running != 0;
}

bool Steps::covered_since(const State& s, int key, Byte start) const {
  const Key& k = s.keys[key];
  if (k.has_record != 0 && k.record > start) return true;
  for (const Subtree& subtree : s.subtrees) {
    if (subtree.has_record != 0 && subtree.record > start) return true;
  }
  return false;
}

bool Steps::expired(const State& s, const Entry& entry) const {
  return scenario_.ttl > 0 && s.now >= entry.filled_at + scenario_.ttl;
}

}  // namespace ragfs::model
