// Resolver: finds the node for a name, and locks the path of a node.
//
// The locks order the requests of this mount, so that the NodeTable and the storage change together. For example, a
// lookup must not mistake a finished upload for another host's write. They are unrelated to the users' path locks.
// Thread safety: all methods may be called from any thread. A thread holds one result of lock() at a time.
#pragma once

#include <sys/types.h>

#include <initializer_list>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/fuse/node_table.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs::fuse {

struct Name {
  NodeId parent = 0;
  std::string_view text;
};

// A node with its current attributes.
struct NodeInfo {
  Node node;
  FileInfo info;
  bool is_confirmed = true;  // otherwise, the kernel must not use `info`; see Resolver::look_up()
};

struct LockedNode : Node {
  PathLockTable::Held held;
};

struct LockedPaths {
  std::vector<Path> paths;
  PathLockTable::Held held;
};

class Resolver {
 public:
  // The arguments must outlive the object.
  Resolver(const FileServices& services, NodeTable& nodes, RequestLoop& loop)
      : services_(services), nodes_(nodes), loop_(loop) {}

  // Returns the node of the current version, with a new reference. `thread` has made the system call.
  // After an error, the kernel would drop the name and detach the bind mounts at and below it. So if the storage fails,
  // this returns the known node as unconfirmed, and the thread's next request for that node gets the error.
  Result<NodeInfo> look_up(Name name, pid_t thread);
  Result<void> take_lookup_error(NodeId id, pid_t thread);
  // Errors: not_found for a directory that is gone. stale_handle if another kind of entry has taken its place, so that
  // the kernel looks the name up again. It does so once per system call, and never for the fstat() in opendir().
  Result<NodeInfo> describe(NodeId id);
  // Like ExportedTree::stat(), but includes the directories that have only unstored nodes.
  Result<FileInfo> stat(PathView path);
  // Call this after each open. If it `is_stale`, the kernel repeats the lookup and the open, but only once. That lookup
  // therefore reads the file, and reserves the data.
  void on_open(PathView path, pid_t thread, bool is_stale);

  Result<LockedNode> lock(NodeId id, PathLockKind kind = PathLockKind::exact);
  // For an upload by `thread`, which must not take only the first part of another thread's append.
  Result<LockedNode> lock_between_appends(NodeId id, pid_t thread);
  Result<LockedPaths> lock_names(std::initializer_list<Name> names, PathLockKind kind);

 private:
  struct LookupError {
    NodeId id = 0;
    Error error;
    Deadline expiry;
  };
  struct Retry {
    Path path;
    bool has_failed_lookup = false;
  };

  Result<NodeInfo> find(Name name, PathView path, pid_t thread);
  void record_lookup_error(pid_t thread, LookupError error);
  Result<Path> path_of(Name name) const;
  Result<PathLockTable::Held> acquire(std::span<const PathLockRequest> requests);
  bool is_retrying(PathView path, pid_t thread);
  void on_failed_lookup(pid_t thread);
  std::optional<NodeInfo> reuse(const std::optional<Node>& node, const Result<FileInfo>& found);
  Result<NodeInfo> look_up_locked(PathView path, pid_t thread);
  // Returns the node for a stat of the locked `path` that has `found` this result.
  Result<NodeInfo> reuse_or_add(PathView path, const Result<FileInfo>& found, pid_t thread);

  const FileServices& services_;
  NodeTable& nodes_;
  RequestLoop& loop_;
  PathLockTable locks_;
  Mutex mutex_;
  std::unordered_map<pid_t, Retry> retries_ RAGFS_GUARDED_BY(mutex_);
  std::unordered_map<pid_t, LookupError> lookup_errors_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
