#include "tools/stress/outline.h"

#include <algorithm>
#include <map>

namespace ragfs::stress {
namespace {

constexpr size_t kMinOutlineSteps = 2;  // each outline is twice as long as the previous one
constexpr size_t kMaxOutlineSteps = 16;

uint32_t traits_of(const StressSetting& setting) {
  uint32_t traits = 0;
  const auto set_if = [&](Trait trait, bool condition) { traits |= condition ? bit(trait) : 0; };
  ProviderCapabilities limited{.zero_copy = true, .enumerates = true};
  if (setting.limit_capabilities) setting.limit_capabilities(limited);
  set_if(Trait::remote, !limited.zero_copy || !limited.enumerates || setting.near_bytes > 0 || setting.persistent);
  set_if(Trait::near, setting.near_bytes > 0);
  set_if(Trait::expires, setting.core.default_ttl_ms > 0);
  set_if(Trait::negative_cache, setting.mount.policy.negative_ttl_ms > 0);
  set_if(Trait::revalidate, setting.mount.revalidate_ms > 0);
  set_if(Trait::two_nodes, setting.nodes > 1);
  set_if(Trait::restarts, setting.persistent.has_value());
  return traits;
}

// Maps the paths of a stress run to the paths of scripts. The failed file maps to the first hot file. Other files keep
// their relation to it: same directory, same scope, or another scope.
class PathMap {
 public:
  PathMap(const Oracle& from, size_t failed_path)
      : from_(from), layout_(script_layout(to_)), failed_file_(failed_path) {
    while (!is_file(failed_file_)) ++failed_file_;  // for a directory, use its first file
  }

  size_t operator()(size_t index) const {
    size_t levels = 0;  // distance from first_file up to index
    size_t first_file = index;
    for (; !is_file(first_file); ++first_file) {
    }
    for (size_t i = first_file; i != index; i = from_.parent(i)) ++levels;
    return ancestor(map_file(first_file), levels);
  }

 private:
  bool is_file(size_t index) const { return from_.subtree_end(index) == index + 1; }
  size_t map_file(size_t file) const {
    const std::vector<size_t>& hot = layout_.hot_files();
    if (file == failed_file_) return hot[0];
    const size_t directory = from_.parent(file);
    const size_t failed_directory = from_.parent(failed_file_);
    if (directory == failed_directory) return hot[1];
    return from_.parent(directory) == from_.parent(failed_directory) ? hot[2] : layout_.cold_files()[0];
  }
  size_t ancestor(size_t index, size_t levels) const {
    for (; levels > 0; --levels) index = to_.parent(index);
    return index;
  }

  const Oracle& from_;
  Oracle to_;
  const Layout layout_;
  size_t failed_file_;
};

}  // namespace

std::vector<Script> make_outlines(const Oracle& oracle, const StressSetting& setting, size_t failed_path,
                                  std::vector<CompletedOperation> operations) {
  const PathMap map(oracle, failed_path);
  if (operations.empty()) {  // an earlier process left the stale entry
    for (const OpKind kind : {OpKind::read, OpKind::append}) {
      operations.push_back({.op = {.kind = kind, .path = failed_path}});
    }
  }
  std::vector<Script> outlines;
  for (size_t length = kMinOutlineSteps; length <= kMaxOutlineSteps; length *= 2) {
    ScriptRun run;
    run.closes = true;
    std::map<uint32_t, size_t> threads;  // stress thread -> script thread
    for (size_t i = operations.size() - std::min(length, operations.size()); i < operations.size(); ++i) {
      const auto [thread, is_new] = threads.emplace(operations[i].thread, threads.size());
      if (is_new) run.threads.emplace_back();
      Step step{.op = operations[i].op};
      step.op.path = map(step.op.path);
      step.op.other = takes_two_paths(step.op.kind) ? map(step.op.other) : 0;
      step.op.number = i + 1;
      step.op.mount = 0;
      run.threads[thread->second].push_back(step);
    }
    Script script{.traits = traits_of(setting), .runs = {run}};
    if (script.has(Trait::restarts)) script.runs.push_back(run);
    outlines.push_back(std::move(script));
    if (length >= operations.size()) break;
  }
  return outlines;
}

}  // namespace ragfs::stress
