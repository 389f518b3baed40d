// NodeTable: holds the nodes that the kernel knows, finds them by ID and by path, and assigns their inode numbers.
//
// A *node* is a directory, a symlink or a file, which the kernel's requests name by its NodeId. IDs are never reused. A
// file gets a new node only if another writer changes it. Its path then has several nodes for as long as the kernel
// uses the older ones, and lookups consider only the newest. A node stays in the table until the kernel has forgotten
// it and its changes are uploaded, so the size of the kernel's inode cache bounds the size of the table.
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

// A copy of the fields of one node: a file, directory or symlink that the kernel knows. A rename can make `path`
// outdated, unless the caller holds the lock of that path.
struct Node {
  NodeId id = 0;
  uint64_t inode_number = 0;
  Path path;
  FileKind kind = FileKind::directory;
  std::shared_ptr<File> file;  // null unless `kind` is FileKind::file
  bool is_unlinked = false;    // this mount has removed the node; `path` is then the last path that it had
};

class NodeTable {
 public:
  static constexpr NodeId kRootId = 1;

  NodeTable();

  // Errors: stale_handle if no node has this ID.
  Result<Node> get(NodeId id) const;
  std::optional<Node> newest(PathView path) const;
  // The nodes at and below `path`.
  std::vector<Node> within(PathView path) const;
  uint64_t inode_number(PathView path) const;
  size_t size() const;

  // The table counts the references to each node (a file, directory or symlink), and forget() removes a node when its
  // last reference is dropped. The kernel holds one reference for each of our replies that named the node. Each open
  // descriptor holds one too, and so does WriteBack while it may have to upload the file.
  // add() returns a node with one reference. add_reference() returns false if the node is gone.
  Node add(PathView path, FileKind kind, std::shared_ptr<File> file);
  bool add_reference(NodeId id);
  void forget(NodeId id, uint64_t references);

  // unlink() and rename() also affect the nodes below the path. rename() first unlinks the nodes at `to`.
  void unlink(PathView path);
  void rename(PathView from, PathView to);

  // An *unstored* node exists only in this mount. It is a new file before its first upload, or an empty directory on a
  // backend that cannot store empty directories. The caller need not reset this for a file: unstored_within() omits a
  // file once it has been uploaded.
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
  // Among the nodes of one path, the newest is the last.
  std::multimap<std::string, NodeId, std::less<>> by_path_ RAGFS_GUARDED_BY(mutex_);
  std::unordered_set<NodeId> unstored_ RAGFS_GUARDED_BY(mutex_);
  InodeNumbers numbers_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
