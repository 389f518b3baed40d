// NodeTable: the nodes that the kernel knows, by ID and by path, and their inode numbers.
//
// A node is a directory, a symlink or a file. A file gets a new node only if another writer changes it. Its path then
// has several nodes while the kernel uses the older ones; lookups consider only the newest. A node stays until the
// kernel forgets it and its changes are uploaded, so the kernel's inode cache bounds the table. IDs are never reused.
// Thread safety: all methods may be called from any thread. To add, remove or move a path, hold its lock (resolver.h).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/fuse/file.h"
#include "ragfs/fuse/inode_numbers.h"

namespace ragfs::fuse {

using NodeId = uint64_t;

// A copy of a node. Its path stays right only while that path is locked.
struct Node {
  NodeId id = 0;
  uint64_t inode_number = 0;
  Path path;
  FileKind kind = FileKind::directory;
  std::shared_ptr<File> file;  // of the kind `file`
  bool is_unlinked = false;    // by this mount; `path` is the last one
};

class NodeTable {
 public:
  static constexpr NodeId kRootId = 1;

  NodeTable();

  // Errors: stale_handle.
  Result<Node> get(NodeId id) const;
  std::optional<Node> newest(PathView path) const;
  // The nodes at and below `path`.
  std::vector<Node> within(PathView path) const;
  uint64_t inode_number(PathView path) const;
  size_t size() const;

  // The kernel holds one reference for each reply that named the node. Each descriptor holds another.
  // add() returns a node with one reference. add_reference() returns false if the node is gone.
  Node add(PathView path, FileKind kind, std::shared_ptr<File> file);
  bool add_reference(NodeId id);
  void forget(NodeId id, uint64_t references);

  // These two also affect the nodes below the path. rename() unlinks `to`.
  void unlink(PathView path);
  void rename(PathView from, PathView to);

  // An unstored node exists only in this mount: a new file before its upload, or an empty directory of a backend that
  // cannot store one. A file loses the mark by itself.
  void set_unstored(NodeId id, bool is_unstored);
  std::vector<Node> unstored_within(PathView path);

 private:
  struct Slot {
    Node node;
    uint64_t references = 1;
  };

  std::vector<NodeId> ids_within(PathView path) const RAGFS_REQUIRES(mutex_);
  void erase_path(const Node& node) RAGFS_REQUIRES(mutex_);
  void unlink_nodes(PathView path) RAGFS_EXCLUDES(mutex_);

  mutable Mutex mutex_;
  NodeId next_id_ RAGFS_GUARDED_BY(mutex_) = kRootId;
  std::unordered_map<NodeId, Slot> slots_ RAGFS_GUARDED_BY(mutex_);
  std::multimap<std::string, NodeId, std::less<>> by_path_ RAGFS_GUARDED_BY(mutex_);  // the newest is the last
  std::unordered_set<NodeId> unstored_ RAGFS_GUARDED_BY(mutex_);
  InodeNumbers numbers_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
