#include "tests/model/scenario.h"

#include <algorithm>
#include <cstdlib>

namespace ragfs::model {
namespace {

using ScenarioFactory = Scenario (*)(bool full);

Mutation whole_file_write() { return {"write of p (put)", {Role::kFile}, 1, /*subtree=*/false, /*stores=*/true}; }
Mutation append() { return {"append to p (erase)", {Role::kFile}, 1, /*subtree=*/false, /*stores=*/false}; }
Mutation unrelated_mutation() { return {"mutation of an unrelated path", {}, 9, /*subtree=*/false, /*stores=*/false}; }

// Restart scenarios have one append. The larger bounds add a whole-file write.
std::vector<Mutation> restart_mutations(bool full) {
  return full ? std::vector<Mutation>{append(), whole_file_write()} : std::vector<Mutation>{append()};
}

Scenario one_path(bool full) {
  Scenario scenario;
  scenario.name = "one_path";
  scenario.description = "one file with a whole-file write and an append";
  scenario.mutations = {whole_file_write(), append()};
  if (full) scenario.mutations.push_back(whole_file_write());
  scenario.max_delayed = full ? 2 : 1;
  return scenario;
}

Scenario late_backend(bool full) {
  Scenario scenario;
  scenario.name = "late_backend";
  scenario.description = "a timed-out backend call takes effect after the mutation returned";
  scenario.mutations = {whole_file_write(), append()};
  scenario.late_backend = true;
  scenario.max_delayed = full ? 2 : 1;
  return scenario;
}

Scenario resurrect(bool full) {
  Scenario scenario;
  scenario.name = "resurrect";
  scenario.description = "an erased or overwritten entry may reappear in the provider until it expires";
  scenario.mutations = {whole_file_write()};
  if (full) scenario.mutations.push_back(append());
  scenario.resurrects = true;
  scenario.ticks = 2;
  scenario.ttl = 1;
  return scenario;
}

Scenario subtree(bool full) {
  Scenario scenario;
  scenario.name = "subtree";
  scenario.description = "remove_all of a directory and a write below it, with folding and two-step lookups";
  scenario.mutations = {{"remove_all(d)", {Role::kBelow}, 2, /*subtree=*/true, /*stores=*/false}, whole_file_write()};
  scenario.split_lookup = true;
  scenario.folds = full ? 2 : 1;
  return scenario;
}

Scenario sweep(bool full) {
  Scenario scenario = subtree(false);
  scenario.name = "sweep";
  scenario.description = "remove_all of a directory and a write below it, with sweeps and two-step record updates";
  scenario.folds = full ? 1 : 0;
  scenario.sweeps = true;
  scenario.split_lookup = false;
  scenario.split_clock = true;
  return scenario;
}

Scenario subtree_flights(bool full) {
  Scenario scenario = subtree(false);
  scenario.name = "subtree_flights";
  scenario.description = "remove_all of a directory and a write below it, with single-flight reads";
  scenario.folds = full ? 1 : 0;
  scenario.split_lookup = false;
  scenario.flights = true;
  return scenario;
}

Scenario listing(bool full) {
  Scenario scenario;
  scenario.name = "listing";
  scenario.description = "the listing of d while two of its files are written, with two-step record updates";
  const std::array<Role, kMaxKeys> roles{Role::kParentListing};
  scenario.mutations = {{"write of d/a", roles, 1, false, false}, {"write of d/b", roles, 2, false, false}};
  if (full) scenario.mutations.push_back(unrelated_mutation());
  scenario.split_clock = true;
  return scenario;
}

Scenario grandparent(bool) {
  Scenario scenario = listing(false);
  scenario.name = "grandparent";
  scenario.description = "the listing above d, which shows d's times, while two files in d are written";
  for (Mutation& mutation : scenario.mutations) mutation.roles = {Role::kGrandparentListing};
  return scenario;
}

Scenario both_listings(bool full) {
  Scenario scenario = listing(false);
  scenario.name = "both_listings";
  scenario.description = "the listings of d and of its parent, with one reader each";
  scenario.keys = 2;
  scenario.requests = {Request::kFirst, Request::kSecond};
  scenario.split_clock = !full;
  for (Mutation& mutation : scenario.mutations) mutation.roles[1] = Role::kGrandparentListing;
  if (!full) scenario.mutations.pop_back();
  return scenario;
}

Scenario near_flights(bool full) {
  Scenario scenario;
  scenario.name = "near_flights";
  scenario.description = "near cache and single-flight reads";
  scenario.mutations = {whole_file_write(), append()};
  if (full) scenario.mutations.push_back(append());
  scenario.near = true;
  scenario.flights = true;
  return scenario;
}

Scenario restarts(bool full) {
  Scenario scenario;
  scenario.name = "restarts";
  scenario.description = "a crash and a clean close; pointer writes, markers and puts may be delayed";
  scenario.mutations = restart_mutations(full);
  scenario.crashes = 1;
  scenario.closes = 1;
  scenario.max_delayed = 2;
  scenario.restarts = true;
  return scenario;
}

Scenario bypass(bool full) {
  Scenario scenario;
  scenario.name = "bypass";
  scenario.description = "a run that starts without its provider and connects later; a run with the cache disabled";
  scenario.mutations = restart_mutations(full);
  scenario.crashes = 1;
  scenario.closes = 1;
  scenario.restarts = true;
  scenario.bypass = true;
  scenario.cache_off = true;
  return scenario;
}

Scenario closed(bool full) {
  Scenario scenario;
  scenario.name = "closed";
  scenario.description = "mutations after a clean close";
  scenario.mutations = restart_mutations(full);
  scenario.closes = 1;
  scenario.crashes = 1;
  scenario.restarts = true;
  scenario.mutate_after_close = true;
  return scenario;
}

Scenario failover(bool full) {
  Scenario scenario;
  scenario.name = "failover";
  scenario.description = "failover of the provider, or of one shard, to a lagging replica";
  scenario.mutations = restart_mutations(full);
  scenario.failovers = 1;
  scenario.restarts = true;
  return scenario;
}

Scenario negative_epoch(bool full) {
  Scenario scenario = failover(false);
  scenario.name = "negative_epoch";
  scenario.description = "a negative entry during a failover, which starts a new epoch";
  scenario.kinds = {KeyKind::kNegative};
  scenario.mutations = {{"creation of p", {Role::kNegative}, 1, /*subtree=*/false, /*stores=*/false}};
  if (full) scenario.mutations.push_back({"removal of p", {Role::kNegative}, 1, /*subtree=*/false, /*stores=*/false});
  return scenario;
}

Scenario failover_restart(bool full) {
  Scenario scenario;
  scenario.name = "failover_restart";
  scenario.description = "a failover, a crash and a clean close";
  scenario.mutations = {append()};
  scenario.failovers = 1;
  scenario.crashes = 1;
  scenario.closes = full ? 2 : 1;
  scenario.restarts = true;
  return scenario;
}

Scenario inherited(bool full) {
  Scenario scenario;
  scenario.name = "inherited";
  scenario.description = "entries of an earlier epoch are revalidated against the backend's version";
  scenario.mutations = restart_mutations(full);
  scenario.crashes = 1;
  scenario.restarts = true;
  scenario.verify_inherited = true;
  return scenario;
}

Scenario negative(bool full) {
  Scenario scenario;
  scenario.name = "negative";
  scenario.description = "negative entries of a and a/p and the listing above a, while a/p and its parent are created";
  scenario.keys = 3;
  scenario.kinds = {KeyKind::kNegative, KeyKind::kNegative, KeyKind::kEntry};
  scenario.read_after_write_only = {false, true, true};
  const std::array<Role, kMaxKeys> roles{Role::kNegative, Role::kCreatedNegative, Role::kCreatedListing};
  scenario.mutations = {{"creation of a/p", roles, 1, false, false}};
  if (full) scenario.mutations.push_back(unrelated_mutation());
  return scenario;
}

Scenario negative_existing(bool full) {
  Scenario scenario = negative(false);
  scenario.name = "negative_existing";
  scenario.description = "the negative entry of an existing path that is removed and created again";
  scenario.keys = 1;
  scenario.read_after_write_only = {};
  scenario.initial_version = 1;
  scenario.mutations = {{"removal of p", {Role::kNegative}, 1, /*subtree=*/false, /*stores=*/false},
                        {"creation of p", {Role::kNegative}, 1, /*subtree=*/false, /*stores=*/false}};
  if (full) scenario.mutations.push_back(scenario.mutations[0]);
  return scenario;
}

Scenario stat(bool full) {
  Scenario scenario;
  scenario.name = "stat";
  scenario.description = "stat of d/p from the listing of d, which another reader fills";
  scenario.keys = 2;
  scenario.requests = {Request::kStat, Request::kList};
  const std::array<Role, kMaxKeys> roles{Role::kFile, Role::kParentListing};
  scenario.mutations = {{"write of d/p", roles, 1, false, false}, {"append to d/p", roles, 1, false, false}};
  if (full) {
    scenario.mutations.push_back(
        {"write of d/q", {Role::kUntouched, Role::kParentListing}, 2, /*subtree=*/false, /*stores=*/false});
  }
  return scenario;
}

Scenario stat_of_link(bool) {
  Scenario scenario = stat(false);
  scenario.name = "stat_of_link";
  scenario.description = "stat of a symlink in d while its target is written";
  scenario.stat_of_symlink = true;
  scenario.mutations = {
      {"write of the target", {Role::kUndetected, Role::kUntouched}, 1, /*subtree=*/false, /*stores=*/false}};
  return scenario;
}

Scenario ttl(bool full) {
  Scenario scenario;
  scenario.name = "ttl";
  scenario.description = "entries and marks that expire";
  scenario.mutations = {whole_file_write(), append()};
  scenario.ticks = full ? 3 : 2;
  scenario.ttl = full ? 2 : 1;
  return scenario;
}

Scenario edits(bool full) {
  Scenario scenario;
  scenario.name = "edits";
  scenario.description = "an external edit must be visible after the revalidation interval, despite hits";
  scenario.ticks = full ? 5 : 3;
  scenario.revalidate = 2;
  scenario.edits = full ? 2 : 1;
  return scenario;
}

Scenario revalidate(bool full) {
  Scenario scenario;
  scenario.name = "revalidate";
  scenario.description = "an external edit and a concurrent mutation";
  scenario.mutations = {whole_file_write()};
  scenario.max_delayed = full ? 1 : 0;
  scenario.ticks = full ? 2 : 1;
  scenario.revalidate = 1;
  scenario.edits = 1;
  return scenario;
}

constexpr ScenarioFactory kScenarios[] = {one_path,
                                          late_backend,
                                          resurrect,
                                          subtree,
                                          subtree_flights,
                                          sweep,
                                          listing,
                                          grandparent,
                                          both_listings,
                                          near_flights,
                                          restarts,
                                          bypass,
                                          closed,
                                          failover,
                                          negative_epoch,
                                          failover_restart,
                                          inherited,
                                          negative,
                                          negative_existing,
                                          stat,
                                          stat_of_link,
                                          ttl,
                                          edits,
                                          revalidate};

}  // namespace

std::vector<Scenario> scenarios(bool full) {
  std::vector<Scenario> all;
  for (const ScenarioFactory make : kScenarios) all.push_back(make(full));
  return all;
}

Scenario find_scenario(std::string_view name, bool full) {
  for (Scenario& scenario : scenarios(full)) {
    if (scenario.name == name) return scenario;
  }
  std::abort();  // a bug in the test
}

}  // namespace ragfs::model
