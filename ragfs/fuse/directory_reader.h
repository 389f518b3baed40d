// DirectoryReader: serves opendir() and readdir(). It keeps a snapshot of the listing for each open directory.
//
// It also detects a program that walks the tree, such as `find`. If the backend can list many directories with one
// request, as an object store can, the reader then lists up to 10,000 entries of the subtree in advance, which fills
// the cache.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "ragfs/fuse/resolver.h"

namespace ragfs::fuse {

struct DirectoryEntry {
  std::string name;
  uint64_t inode_number = 0;
  FileKind kind = FileKind::directory;
};

class DirectoryReader {
 public:
  using Snapshot = std::shared_ptr<const std::vector<DirectoryEntry>>;

  // The references must outlive the object. `prefetches` enables the listing of subtrees in advance; set it only if the
  // instance has a cache.
  DirectoryReader(ExportedTree& tree, NodeTable& nodes, Resolver& resolver, bool prefetches)
      : tree_(tree), nodes_(nodes), resolver_(resolver), prefetches_(prefetches) {}

  // Opens the directory, and returns a handle for read() and close().
  // Errors: those of Resolver::describe() if the directory is gone.
  Result<uint64_t> open(NodeId id);
  // Returns the open directory's snapshot: a copy of its listing, which includes "." and "..". If `from_start` is true
  // and the handle has been read before, this takes a new snapshot, as rewinddir() requires.
  // Errors: not_found if the directory is gone; readdir() treats that error as the end of the listing.
  Result<Snapshot> read(NodeId id, uint64_t handle, bool from_start);
  void close(uint64_t handle);

 private:
  struct OpenDirectory {
    Snapshot snapshot;
    bool was_read = false;
  };
  struct RecentListing {
    uint64_t path_hash = 0;
    Deadline until = Deadline::at_ns(0);
  };

  Result<Snapshot> take_snapshot(NodeId id);
  Result<std::vector<FileInfo>> list(PathView path);
  // Records that the directory `path` counts as recently listed until the time `until`. Returns whether it counted as
  // recently listed before this call.
  bool exchange_recent(PathView path, Deadline until);
  void prefetch_below(PathView path);

  ExportedTree& tree_;
  NodeTable& nodes_;
  Resolver& resolver_;
  const bool prefetches_;
  Mutex mutex_;
  uint64_t last_handle_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::unordered_map<uint64_t, OpenDirectory> open_ RAGFS_GUARDED_BY(mutex_);
  // The recently listed directories. The hash of a path selects its slot, and a collision overwrites the older entry.
  std::array<RecentListing, 256> recent_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
