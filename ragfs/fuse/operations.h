// Operations: the requests for attributes and open files, without libfuse. Each locks its node and calls its File.
//
// `thread` is the thread that has made the system call, and `flags` are those of open(2).
// Thread safety: all methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string_view>

#include "ragfs/fuse/directory_writer.h"
#include "ragfs/fuse/fuse_mount.h"
#include "ragfs/fuse/write_back.h"
#include "ragfs/fuse/writers.h"

namespace ragfs::fuse {

enum class WriteKind : uint8_t { in_place, append, mapped_page };

class Operations {
 public:
  // The arguments must outlive the object.
  Operations(const MountOptions& options, const FileServices& services, NodeTable& nodes, Resolver& resolver,
             DirectoryWriter& writer, WriteBack& write_back, Writers& writers);

  // The permission bits that programs see.
  uint32_t mode_of(const NodeInfo& found) const;
  // `wanted` combines R_OK, W_OK and X_OK.
  Result<void> check_access(NodeId id, int wanted, pid_t thread);
  Result<void> set_mode(NodeId id, uint32_t mode);
  // An empty time means now.
  Result<void> set_mtime(NodeId id, std::optional<int64_t> mtime_ns);
  // For truncate(2), which uploads at once because no close follows.
  Result<void> truncate(NodeId id, uint64_t size, pid_t thread);

  // Each descriptor needs one release(). create() also returns a reference to the node.
  Result<Descriptor> open(NodeId id, int flags, pid_t thread);
  Result<CreatedFile> create(Name name, int flags, uint32_t mode, pid_t thread);
  void release(NodeId id, Descriptor descriptor);

  Result<Bytes> read(NodeId id, uint64_t offset, uint64_t size);
  Result<void> write(NodeId id, uint64_t offset, std::string_view data, WriteKind kind, Caller caller);
  Result<void> resize(NodeId id, uint64_t size, Caller caller);
  // For close(2) of a writer, and for fsync(2), whose node may be a directory.
  // Errors: those of File::flush(); io, once for each open writer, if the outcome of an append is unknown.
  // A close that does not upload (writers.h) repeats the error of an earlier one, while the file is failing.
  Result<void> close(NodeId id, Caller caller);
  Result<void> sync(NodeId id, Caller caller);

 private:
  Result<void> flush(const LockedNode& node, FlushCause cause, Caller caller, Deadline deadline);
  // The errno of this writer's last failed close or sync, or 0 if the file has recovered.
  int earlier_errno(const Node& node, Caller caller);
  Result<void> report_unknown_appends(const Node& node, FlushCause cause, Caller caller);
  Result<Descriptor> open_locked(const Node& node, int flags, pid_t thread);
  bool stores_directory_attributes(const Node& node) const;

  const MountOptions& options_;
  const bool is_root_;
  ExportedTree& tree_;
  MountMonitor& monitor_;
  NodeTable& nodes_;
  Resolver& resolver_;
  DirectoryWriter& writer_;
  WriteBack& write_back_;
  Writers& writers_;
};

}  // namespace ragfs::fuse
