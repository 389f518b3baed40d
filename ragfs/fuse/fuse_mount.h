// FuseMount: shows the tree of an Instance at a directory of this host, through libfuse's low-level API.
//
// docs/guides/mount.md has the semantics, and docs/internals/fuse.md the design. Signal handling is left to the caller.
// Thread safety: call stop() from one thread; the other methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/runtime/health/health_report.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs {
class Instance;
class MetricsPage;
}  // namespace ragfs

namespace ragfs::fuse {

struct MountOptions {
  std::string directory;         // the mount point: an absolute path
  std::string source = "ragfs";  // the first column of /proc/mounts; the type is always fuse.ragfs
  // The local directory that holds the changes of open files, and keeps the data of failed uploads. It must be an
  // absolute path outside `directory`, on a disk that survives a restart. It is created with mode 0700 unless
  // `read_only` is set. Several mounts may share it.
  std::string staging_directory;
  bool read_only = false;
  IndexRisk accepted_risk = IndexRisk::none;
  // Lets other users access the mount. It also makes the kernel check the permission bits (default_permissions).
  bool allow_other = false;
  std::string kernel_options;  // further options for libfuse, separated by commas, such as "noexec,noatime"
  // The owner and group that all files show. The defaults are the user and group of this process.
  std::optional<uid_t> uid;
  std::optional<gid_t> gid;
  // The permission bits that files and directories show if their backend cannot store such bits.
  uint32_t file_mode = kDefaultFileMode;
  uint32_t dir_mode = kDefaultDirMode;
  int64_t retry_ms = 60'000;  // how long a request retries the transient errors of an upload
  // Called at most once, on a thread of the mount, if the kernel ends the connection, as after umount. May be empty.
  std::function<void()> on_unmount;
};

class FuseMount {
 public:
  // Mounts the tree, and starts the threads that serve its requests. The mount is usable when this function returns.
  // `instance` must outlive the mount.
  // Errors: config if the staging directory is unusable or the mount fails; libfuse prints its reason to stderr.
  static Result<std::unique_ptr<FuseMount>> start(Instance& instance, MountOptions options);
  // Calls stop().
  ~FuseMount();
  FuseMount(const FuseMount&) = delete;
  FuseMount& operator=(const FuseMount&) = delete;

  // Finishes the requests in progress, uploads all pending changes, and unmounts, even if programs still use the mount.
  // Each call to the storage has a deadline. The mount cannot be started again, and further calls do nothing.
  // Errors: io if one of these uploads failed; the log says where its data is kept.
  Result<void> stop();

  // Adds the metrics ragfs_fuse_* to `page`.
  void add_metrics(MetricsPage& page) const;
  // Returns the mount's health, as a component of the kind `mount` and the type "fuse". After a failed upload, the
  // state is degraded until the data in the staging directory has been uploaded or removed. If written data was lost,
  // the state stays degraded for the life of the mount. Each call lists the staging directory.
  ComponentHealth health() const;

 private:
  struct Impl;
  explicit FuseMount(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs::fuse
