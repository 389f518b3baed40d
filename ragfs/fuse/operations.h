// Operations: implements the kernel's requests for attributes and open files, independently of libfuse. A typical
// method locks the path of its node, and then calls the node's File.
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

  // Returns the permission bits that programs see: the stored ones, or those of MountOptions if the backend has none.
  uint32_t mode_of(const NodeInfo& found) const;
  // Checks the permissions as access(2) does. `wanted` combines R_OK, W_OK and X_OK.
  Result<void> check_access(NodeId id, int wanted, pid_t thread);
  Result<void> set_mode(NodeId id, uint32_t mode);
  // An empty `mtime_ns` means the current time.
  Result<void> set_mtime(NodeId id, std::optional<int64_t> mtime_ns);
  // Implements truncate(2). It uploads the file at once, because there is no descriptor whose close would upload it.
  Result<void> truncate(NodeId id, uint64_t size, pid_t thread);

  // Call release() once for each descriptor that open() or create() returns. Like a lookup, create() also gives the
  // caller one reference to the new file in the NodeTable.
  Result<Descriptor> open(NodeId id, int flags, pid_t thread);
  Result<CreatedFile> create(Name name, int flags, uint32_t mode, pid_t thread);
  void release(NodeId id, Descriptor descriptor);

  Result<Bytes> read(NodeId id, uint64_t offset, uint64_t size);
  Result<void> write(NodeId id, uint64_t offset, std::string_view data, WriteKind kind, Caller caller);
  Result<void> resize(NodeId id, uint64_t size, Caller caller);
  // close() handles close(2) of a descriptor that is open for writing; writers.h says which closes upload the file.
  // sync() handles fsync(2) of a file or directory.
  // Errors:
  // - those of File::flush();
  // - io if it is unknown whether an append was stored, which each open for writing normally gets once;
  // - for a close that does not upload, the error of the last failed close or fsync of the same open file, for as long
  //   as the file still cannot be uploaded.
  Result<void> close(NodeId id, Caller caller);
  Result<void> sync(NodeId id, Caller caller);

 private:
  Result<void> flush(const LockedNode& node, FlushCause cause, Caller caller, Deadline deadline);
  // Returns the errno of the last failed close or fsync of the caller's open file. Returns 0 if there was no such
  // failure, or if uploads of the file are no longer failing.
  int earlier_errno(const Node& node, Caller caller);
  Result<void> report_unknown_appends(const Node& node, FlushCause cause, Caller caller);
  Result<Descriptor> open_locked(const Node& node, int flags, pid_t thread);
  Result<void> check_replacement(const Node& node, uint64_t first_byte);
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
