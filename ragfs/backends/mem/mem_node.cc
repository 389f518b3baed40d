#include "ragfs/backends/mem/mem_node.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

namespace ragfs {
namespace {

constexpr uint64_t kNodeBytes = sizeof(MemNode) + 64;  // includes an estimate for the std::map node

// Calls `step` for each component; stops when it returns false.
template <typename Step>
void for_each_component(PathView path, Step step) {
  std::string_view rest = path.text().substr(1);
  while (!rest.empty()) {
    const size_t slash = std::min(rest.find('/'), rest.size());
    if (!step(rest.substr(0, slash))) return;
    rest.remove_prefix(std::min(slash + 1, rest.size()));
  }
}

}  // namespace

MemNode::~MemNode() {
  // merge() moves the nodes of a map and allocates nothing.
  std::multimap<std::string, std::unique_ptr<MemNode>, std::less<>> remaining;
  remaining.merge(children);
  while (!remaining.empty()) {
    const auto next = remaining.extract(remaining.begin());
    if (next.mapped() != nullptr) remaining.merge(next.mapped()->children);
  }
}

FileInfo MemNode::info(std::string_view name) const {
  return {.name = std::string(name),
          .size = content.size(),
          .mode = mode,
          .mtime_ns = mtime_ns,
          .kind = is_dir ? FileKind::directory : FileKind::file};
}

FileMeta MemNode::meta() const {
  return {.size = content.size(), .mode = mode, .mtime_ns = mtime_ns, .version = fmt::format("{}", version)};
}

MemNode* MemNode::child(std::string_view name) const {
  const auto found = children.find(name);
  return found == children.end() ? nullptr : found->second.get();
}

uint64_t mem_node_cost(std::string_view name) { return kNodeBytes + name.size(); }

MemUsage mem_usage(std::string_view name, const MemNode& node) {
  MemUsage sum{.entries = 1, .bytes = mem_node_cost(name) + node.content.size()};
  std::vector<std::pair<const MemNode*, uint64_t>> directories = {{&node, 0}};  // with the lengths of their paths
  while (!directories.empty()) {
    const auto [directory, directory_bytes] = directories.back();
    directories.pop_back();
    for (const auto& [child_name, child] : directory->children) {
      const uint64_t path_bytes = directory_bytes + 1 + child_name.size();
      sum.entries += 1;
      sum.bytes += mem_node_cost(child_name) + child->content.size();
      sum.longest_path_bytes = std::max(sum.longest_path_bytes, path_bytes);
      if (!child->children.empty()) directories.emplace_back(child.get(), path_bytes);
    }
  }
  return sum;
}

MemNode* mem_find(MemNode& root, PathView path) {
  MemNode* node = &root;
  for_each_component(path, [&node](std::string_view name) {
    node = node->child(name);
    return node != nullptr;
  });
  return node;
}

Result<MemNode*> mem_find_parent(MemNode& root, PathView path) {
  const PathView parent = path.parent();
  MemNode* node = &root;
  bool below_file = false;
  for_each_component(parent, [&](std::string_view name) {
    below_file = !node->is_dir;
    node = node->child(name);
    return node != nullptr;
  });
  if (node == nullptr) return fail_at(below_file ? ErrorCode::not_a_directory : ErrorCode::not_found, parent);
  if (!node->is_dir) return fail_at(ErrorCode::not_a_directory, parent);
  return node;
}

}  // namespace ragfs
