// ExportedTree: gives the FUSE handlers access to the files of an Instance. It hides control mounts, such as message
// queues, whose files are not stored data. It answers cache hits without blocking, and notifies the RequestLoop before
// every call that may block.
//
// Thread safety: all methods may be called from any thread. The instance's mounts must not change.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fuse/request_loop.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs {
class Instance;
class LocalRoot;
}  // namespace ragfs

namespace ragfs::fuse {

// Returns the context for one call to the storage. Its deadline is 60 s away, plus 10 s for each MB of `bytes`, the
// amount that the call transfers.
Context call_context(uint64_t bytes = 0);

class ExportedTree {
 public:
  // The arguments must outlive the object.
  ExportedTree(Instance& instance, RequestLoop& loop, int64_t retry_ms, IndexRisk accepted_risk);

  // The time until which a request that starts now retries transient errors.
  Deadline retry_deadline() const { return Deadline::in_ms(retry_ms_); }

  // Returns the file system for a call that may block. It first lets another thread take over receiving the kernel's
  // requests (RequestLoop::before_blocking()).
  FileSystem& fs();
  void before_blocking() { loop_.before_blocking(); }
  // Returns the options for a write that succeeds only if the file still has `version`. The write is unconditional if
  // the storage cannot check conditions. Otherwise an empty `version` makes it fail.
  WriteOptions if_unchanged(PathView path, std::string_view version) const;

  // These methods behave like those of FileSystem, except that stat() does not follow a symlink, and reports it with
  // the kind `other`.
  Result<FileInfo> stat(PathView path);
  Result<FileInfo> stat_uncached(PathView path);  // bypasses the cache; unlike stat(), follows a symlink
  // As in Instance.
  bool checks_content(PathView path) const;
  Result<std::vector<FileInfo>> read_dir(PathView path);
  std::optional<std::vector<FileInfo>> try_read_dir(PathView path);
  std::optional<Bytes> try_read(PathView path);
  // Returns the target of a symlink, exactly as it is stored.
  // Errors: EPERM if the entry is not a symlink, such as a device, socket or pipe; any error of the local directory.
  Result<std::string> read_link(PathView path);

  const FileSystemTraits& traits(PathView path) const;
  // Whether the backend of `path` can store permission bits, and can set a modification time that the caller chooses.
  bool stores_attributes(PathView path) const {
    return mount_of(path) != nullptr && traits(path).guarantees.stores_attributes;
  }
  uint64_t max_file_bytes(PathView path) const;
  bool in_same_mount(PathView a, PathView b) const { return mount_of(a) == mount_of(b); }
  // Returns an error if `path` can never be created, removed or renamed, such as the root of a mount. Does no I/O.
  Result<void> check_changeable(PathView path) const;
  // Returns the guard of removals and renames. Its checks may block.
  IndexGuard index_guard();
  // The time until which the kernel may keep the pages that it now reads of `path`. That is limited only for a local
  // directory, where a write through mmap() may keep the file's version.
  Deadline pages_expiry(PathView path) const;

 private:
  const Mount* mount_of(PathView path) const;  // nullptr if `path` is in no mount
  bool has_mounts_below(PathView path) const;
  const LocalRoot* local_root_of(PathView path) const;  // nullptr unless the backend is a local directory

  Instance& instance_;
  RequestLoop& loop_;
  const int64_t retry_ms_;
  const IndexRisk accepted_risk_;
  const std::vector<Mount> mounts_;            // sorted by path
  std::map<Path, int64_t> page_lifetimes_ms_;  // by the path of a local mount
  const Context hit_context_ = {};
};

}  // namespace ragfs::fuse
