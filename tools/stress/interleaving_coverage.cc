#include "tools/stress/interleaving_coverage.h"

#include <functional>
#include <string_view>

#include "ragfs/base/hash.h"

namespace ragfs::stress {
namespace {

uint64_t hash_of(const ScriptRun& run, const Location& location) {
  uint64_t context = 0;  // background threads have no steps
  if (location.thread > 0) {
    const Step& step = run.threads[location.thread - 1][location.step];
    context = 1 + static_cast<uint64_t>(step.kind) * kOpKindCount + static_cast<uint64_t>(step.op.kind);
  }
  for (const Injection& injection : run.injections) {
    if (injection.at == location) context = context * kEffectCount + static_cast<uint64_t>(injection.effect) + 1;
  }
  return mix64(context ^ std::hash<std::string_view>()(location.point));
}

}  // namespace

bool InterleavingCoverage::add(const Script& script, const SimulationReport& report) {
  bool any_new = false;
  for (size_t run = 0; run < report.trace.size(); ++run) {
    const std::vector<Location>& trace = report.trace[run];
    for (size_t i = 1; i < trace.size(); ++i) {
      if (trace[i].thread == trace[i - 1].thread) continue;
      const uint64_t before = mix64(hash_of(script.runs[run], trace[i - 1]));
      any_new |= seen_.insert(before + hash_of(script.runs[run], trace[i])).second;
    }
  }
  return any_new;
}

}  // namespace ragfs::stress
