// MemNode: a file or directory of memfs, and path lookup in a tree of nodes.
//
// Thread-safety: not synchronized; the lock of MemFileSystem guards the whole tree.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "ragfs/backends/mem/mem_content.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"

namespace ragfs {

struct MemNode {
  using Children = std::map<std::string, std::unique_ptr<MemNode>, std::less<>>;

  bool is_dir = false;
  uint32_t mode = 0;
  int64_t mtime_ns = 0;
  uint64_t version = 0;  // changes with a file's content, time or mode
  MemContent content;
  Children children;  // empty for a file

  ~MemNode();  // does not recurse, so the depth of a tree needs no stack

  FileInfo info(std::string_view name) const;
  FileMeta meta() const;
  // Returns nullptr if there is no such child, or if this node is a file.
  MemNode* child(std::string_view name) const;
};

// The bytes that a node counts against the capacity in addition to its content.
uint64_t mem_node_cost(std::string_view name);
struct MemUsage {
  uint64_t entries = 0;
  uint64_t bytes = 0;
  uint64_t longest_path_bytes = 0;  // of a descendant, relative to the node and with the leading slash
};
// Returns the total usage of `node` and its descendants.
MemUsage mem_usage(std::string_view name, const MemNode& node);

// Returns nullptr if a component of `path` is missing or an ancestor is a file.
MemNode* mem_find(MemNode& root, PathView path);
// Returns the parent directory of `path`. Errors: not_found or not_a_directory, naming the parent.
Result<MemNode*> mem_find_parent(MemNode& root, PathView path);

}  // namespace ragfs
