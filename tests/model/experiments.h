// Experiments: for each protocol rule, a scenario to explore without that rule, and the expected verdict.
//
// Tests require an experiment for each modelled rule of ragfs/cache/coherence/rules.h, and a row for it in
// docs/model.md.
// Thread safety: the functions may be called from any thread.
#pragma once

#include <iosfwd>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/cache/coherence/rules.h"
#include "tests/model/search.h"

namespace ragfs::model {

struct Experiment {
  Rule rule;
  std::string_view scenario;
  Verdict expected;
  bool full = false;              // requires the larger bounds
  bool read_after_write = false;  // check only read-after-write consistency, not linearizability
};

std::span<const Experiment> experiments();

// For GoogleTest.
void PrintTo(const Experiment& experiment, std::ostream* out);

// Returns the default rules without the experiment's rule. kFollowerRecheck is off by default, so it is added instead.
RuleSet rules_for(const Experiment& experiment);
Scenario scenario_for(const Experiment& experiment);

// Formats a table row of docs/model.md.
std::string row(const Experiment& experiment, const SearchResult& result);
std::string row(const Scenario& scenario, const SearchResult& result);

}  // namespace ragfs::model
