#include "tools/stress/outline.h"

#include <algorithm>
#include <map>

namespace ragfs::stress {
namespace {

constexpr size_t kMin = 2;  // operations; each outline has twice as many as the one before
constexpr size_t kMax = 16;
constexpr size_t kFewRecords = 1'000;

uint32_t traits_of(const StressSetting& setting) {
  uint32_t traits = 0;
  const auto has = [&](Trait trait, bool holds) { traits |= holds ? bit(trait) : 0; };
  ProviderCapabilities limited{.zero_copy = true, .enumerates = true};
  if (setting.limit) setting.limit(limited);
  has(Trait::remote, !limited.zero_copy || !limited.enumerates || setting.near_bytes > 0 || setting.persistent);
  has(Trait::near, setting.near_bytes > 0);
  has(Trait::expires, setting.domain.default_ttl_ms > 0 || limited.may_resurrect);
  has(Trait::returns, limited.may_resurrect);
  has(Trait::absences, setting.mount.policy.negative_ttl_ms > 0);
  has(Trait::revalidate, setting.mount.revalidate_ms > 0);
  has(Trait::small, setting.domain.table.max_path_records <= kFewRecords);
  has(Trait::restarts, setting.recovery || setting.persistent);
  return traits;
}

// Paths of a run, told by those of a script: the wrong file is the first one, and what lies beside it, beside its
// directory or elsewhere is so there too.
class PathMap {
 public:
  PathMap(const Oracle& from, size_t wrong) : from_(from), layout_(script_layout(to_)), wrong_(wrong) {
    while (!is_file(wrong_)) ++wrong_;  // depth first: the first below a directory
  }

  size_t operator()(size_t index) const {
    size_t levels = 0;  // from a file up
    size_t below = index;
    for (; !is_file(below); ++below) {
    }
    for (size_t at = below; at != index; at = from_.parent(at)) ++levels;
    return above(file_like(below), levels);
  }

 private:
  bool is_file(size_t index) const { return from_.subtree_end(index) == index + 1; }
  size_t file_like(size_t file) const {
    const std::vector<size_t>& hot = layout_.hot_files();
    if (file == wrong_) return hot[0];
    const size_t directory = from_.parent(file);
    const size_t wrong_directory = from_.parent(wrong_);
    if (directory == wrong_directory) return hot[1];
    return from_.parent(directory) == from_.parent(wrong_directory) ? hot[2] : layout_.cold_files()[0];
  }
  size_t above(size_t index, size_t levels) const {
    for (; levels > 0; --levels) index = to_.parent(index);
    return index;
  }

  const Oracle& from_;
  Oracle to_;
  const Layout layout_;
  size_t wrong_;
};

}  // namespace

std::vector<Script> make_outlines(const Oracle& oracle, const StressSetting& setting, size_t wrong,
                                  std::vector<DoneOperation> done) {
  const PathMap map(oracle, wrong);
  if (done.empty()) {  // a run before this one left the answer behind
    for (const OpKind kind : {OpKind::read, OpKind::append}) done.push_back({.op = {.kind = kind, .path = wrong}});
  }
  std::vector<Script> outlines;
  for (size_t most = kMin; most <= kMax; most *= 2) {
    ScriptRun run;
    run.closes = true;
    std::map<uint32_t, size_t> threads;  // of the run; their place in the script
    for (size_t at = done.size() - std::min(most, done.size()); at < done.size(); ++at) {
      const auto [thread, is_new] = threads.emplace(done[at].thread, threads.size());
      if (is_new) run.threads.emplace_back();
      Step step{.op = done[at].op};
      step.op.path = map(step.op.path);
      step.op.other = takes_two_paths(step.op.kind) ? map(step.op.other) : 0;
      step.op.number = at + 1;
      step.op.mount = 0;
      run.threads[thread->second].push_back(step);
    }
    Script script{.traits = traits_of(setting), .runs = {run}};
    if (script.has(Trait::restarts)) script.runs.push_back(run);
    outlines.push_back(std::move(script));
    if (most >= done.size()) break;
  }
  return outlines;
}

}  // namespace ragfs::stress
