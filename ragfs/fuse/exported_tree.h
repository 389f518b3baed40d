// ExportedTree: the files of an Instance as the handlers use them. It hides control mounts, answers hits on the calling
// thread, and tells the RequestLoop before every call that may block.
//
// Thread safety: all methods may be called from any thread. The instance's mounts must not change.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fuse/request_loop.h"

namespace ragfs {
class Instance;
class LocalRoot;
}  // namespace ragfs

namespace ragfs::fuse {

// The context of one call to the storage. Its deadline leaves time to transfer `bytes`.
Context call_context(uint64_t bytes = 0);

class ExportedTree {
 public:
  // The arguments must outlive the object.
  ExportedTree(Instance& instance, RequestLoop& loop, int64_t retry_ms);

  // The time until which a request that starts now retries transient errors.
  Deadline retry_deadline() const { return Deadline::in_ms(retry_ms_); }

  // For calls that may block.
  FileSystem& fs();
  void before_blocking() { loop_.before_blocking(); }
  // The options of a write that must find `version`. They have no condition if the storage cannot check one.
  WriteOptions if_unchanged(PathView path, std::string_view version) const;

  // As in FileSystem, except that a symlink is not followed, and has the kind `other`.
  Result<FileInfo> stat(PathView path);
  Result<FileInfo> stat_uncached(PathView path);  // follows a symlink
  Result<std::vector<FileInfo>> read_dir(PathView path);
  std::optional<std::vector<FileInfo>> try_read_dir(PathView path);
  std::optional<Bytes> try_read(PathView path);
  // Returns the text of a symlink. Errors: EPERM for a device, socket or pipe; those of the local directory.
  Result<std::string> read_link(PathView path);

  const FileSystemTraits& traits(PathView path) const;
  // Whether the backend stores modes and given times.
  bool stores_attributes(PathView path) const {
    return mount_of(path) != nullptr && traits(path).guarantees.stores_attributes;
  }
  uint64_t max_file_bytes(PathView path) const;
  bool in_same_mount(PathView a, PathView b) const { return mount_of(a) == mount_of(b); }
  // Rejects a path that can never be created, removed or renamed. Does no I/O.
  Result<void> check_changeable(PathView path) const;

 private:
  const Mount* mount_of(PathView path) const;  // nullptr above the mounts
  bool has_mounts_below(PathView path) const;
  const LocalRoot* local_root_of(PathView path) const;  // nullptr for other backends

  Instance& instance_;
  RequestLoop& loop_;
  const int64_t retry_ms_;
  const std::vector<Mount> mounts_;  // sorted by path
  const Context hit_context_ = {};
};

}  // namespace ragfs::fuse
