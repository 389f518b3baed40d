#include "tools/stress/interleaving_coverage.h"

#include <functional>
#include <string_view>

#include "ragfs/base/hash.h"

namespace ragfs::stress {
namespace {

uint64_t hash_of(const ScriptRun& run, const Place& place) {
  uint64_t about = 0;  // the cache's own threads have no steps
  if (place.thread > 0) {
    const Step& step = run.threads[place.thread - 1][place.step];
    about = 1 + static_cast<uint64_t>(step.kind) * kOpKindCount + static_cast<uint64_t>(step.op.kind);
  }
  for (const Incident& incident : run.incidents) {
    if (incident.at == place) about = about * kHappensCount + static_cast<uint64_t>(incident.what) + 1;
  }
  return mix64(about ^ std::hash<std::string_view>()(place.point));
}

}  // namespace

bool Meetings::add(const Script& script, const SimulationReport& report) {
  bool any_new = false;
  for (size_t run = 0; run < report.trace.size(); ++run) {
    const std::vector<Place>& passed = report.trace[run];
    for (size_t at = 1; at < passed.size(); ++at) {
      if (passed[at].thread == passed[at - 1].thread) continue;
      const uint64_t before = mix64(hash_of(script.runs[run], passed[at - 1]));
      any_new |= seen_.insert(before + hash_of(script.runs[run], passed[at])).second;
    }
  }
  return any_new;
}

}  // namespace ragfs::stress
