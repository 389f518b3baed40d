// DirectoryWriter: creates, removes and renames the entries of directories, in the storage and in the NodeTable.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/fuse/resolver.h"

namespace ragfs::fuse {

struct CreatedFile : NodeInfo {
  Descriptor descriptor;
};

class DirectoryWriter {
 public:
  // The arguments must outlive the object.
  DirectoryWriter(const FileServices& services, NodeTable& nodes, Resolver& resolver)
      : services_(services), tree_(services.tree), nodes_(nodes), resolver_(resolver) {}

  // create() and mkdir() return the new file or directory as a node of the NodeTable, with a reference count of one.
  // create() also opens the file, with the `flags` of open(2).
  Result<CreatedFile> create(Name name, int flags, uint32_t mode);
  Result<NodeInfo> mkdir(Name name, uint32_t mode);
  Result<void> remove(Name name, bool is_directory);
  Result<void> rename(Name from, Name to);

 private:
  Result<LockedPaths> lock(std::initializer_list<Name> names);
  Result<void> store_directory(PathView path, uint32_t mode);
  bool has_unstored_children(PathView path);
  Result<void> preserve_open_files(PathView path);
  void check_open_files(PathView path);
  Result<void> prepare_move(PathView from);
  bool is_gone_despite(PathView path, const Error& error);
  Result<void> move_stored(PathView from, PathView to);
  void keep_directory(NodeId id, PathView path);

  const FileServices& services_;
  ExportedTree& tree_;
  NodeTable& nodes_;
  Resolver& resolver_;
};

}  // namespace ragfs::fuse
