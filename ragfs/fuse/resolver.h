// Resolver: answers the kernel's lookups by finding the node (node_table.h) for a name, and locks the paths of nodes.
//
// The locks order the requests within this mount. A request changes the storage and the NodeTable under one lock, so
// the next holder of that lock sees both changes together. For example, a lookup must not mistake our own finished
// upload for another host's write. These locks are unrelated to the path locks that users of the library take.
// Thread safety: all methods may be called from any thread. A thread may hold only one result of lock() at a time.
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
  // False if the storage has failed during the lookup. The kernel must then not cache `info`; see Resolver::look_up().
  bool is_confirmed = true;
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

  // Answers the kernel's lookup: returns the node (the entry of the NodeTable) for the current version of `name`, and
  // adds a reference to it. `thread` has made the system call.
  // If the backend fails but the name already has a node, this returns that node with `is_confirmed` false. An error
  // would make the kernel drop the name and detach the bind mounts at and below it. The thread's next request for that
  // node gets the error instead.
  Result<NodeInfo> look_up(Name name, pid_t thread);
  // If the backend fails, look_up() may save the error for the thread's next request. This function returns and forgets
  // the error that was saved for `id` and `thread`. It succeeds if there is none.
  Result<void> take_lookup_error(NodeId id, pid_t thread);
  // Returns the node with its current attributes.
  // Errors: not_found for a directory that is gone. stale_handle if another kind of entry, such as a file, has taken
  // its path; ESTALE makes the kernel look the name up again. A missing directory does not give stale_handle, because
  // the kernel retries only once per system call, and never retries the fstat() in opendir().
  Result<NodeInfo> describe(NodeId id);
  // Like ExportedTree::stat(), but also finds a directory that the storage lacks because the directory, or everything
  // in it, exists only in this mount so far (see NodeTable::set_unstored()).
  Result<FileInfo> stat(PathView path);
  // Call this after each open. `is_stale` says that the open has failed with ESTALE, because the file changed after its
  // lookup. The kernel then repeats the lookup and the open, but only once. To make the second open succeed, the
  // thread's next lookup of `path` reads the file, and reserves the data for that open (File::reserve()).
  void on_open(PathView path, pid_t thread, bool is_stale);

  Result<LockedNode> lock(NodeId id, PathLockKind kind = PathLockKind::exact);
  // Like lock(), for an upload by `thread`. If the kernel may have sent only the first part of another thread's append,
  // this first waits up to about 1 s for the second part, so that the upload does not store half of the append.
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
  // Returns the NodeTable's existing node for `path` if the path still has the same file or directory, and otherwise
  // adds a new node. `found` is the result of a stat of `path`. The caller must hold the lock of `path`.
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
