// The handlers of the kernel's requests. They translate between libfuse and the classes of this folder.
//
// Thread safety: the handlers run concurrently, on the threads of the RequestLoop.
#pragma once

#include <sys/types.h>

#include "ragfs/fuse/directory_reader.h"
#include "ragfs/fuse/operations.h"

struct fuse_lowlevel_ops;

namespace ragfs::fuse {

// The objects that make up one FUSE mount. The libfuse session stores a pointer to this struct as its user data,
// through which the handlers find it.
struct MountParts {
  MountParts(Instance& instance, MountOptions mount_options);

  const MountOptions options;
  const uid_t uid;  // `uid` and `gid` are shown as the owner of all files
  const gid_t gid;
  RequestLoop loop;  // must be stopped before the members below are destroyed
  ExportedTree tree;
  StagingArea staging;
  MountMonitor monitor;
  const FileServices services{tree, staging, monitor};
  NodeTable nodes;
  Resolver resolver{services, nodes, loop};
  DirectoryWriter writer{services, nodes, resolver};
  DirectoryReader reader;
  WriteBack write_back{tree, nodes, resolver};
  Writers writers;
  Operations operations{options, services, nodes, resolver, writer, write_back, writers};
};

fuse_lowlevel_ops request_handlers();

}  // namespace ragfs::fuse
