// OpenVikingLocks: makes the mutations of an Instance take OpenViking's locks wherever a mount shows its storage.
//
// Each storage that OpenVikingFinder finds gets a small Instance of its own, which has OpenViking's paths.
// Does no I/O before the first mutation.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/locks/foreign_locks.h"
#include "ragfs/runtime/tree/openviking_finder.h"

namespace ragfs {

class Instance;

// False if `config` chooses locks that other processes share, or is an ov.conf, which names OpenViking's locks itself.
bool takes_openviking_locks(const Config& config);

class OpenVikingLocks final : public ForeignLocks {
 public:
  // `instance` must outlive every call.
  explicit OpenVikingLocks(const Instance& instance) : instance_(instance) {}

  Result<std::vector<std::vector<ForeignTree>>> find(const Context& ctx,
                                                     std::span<const PathLockRequest> requests) override;
  struct Opened {
    OpenVikingStorage storage;
    std::shared_ptr<Instance> instance;  // has the stored bytes under OpenViking's paths
  };
  // Returns the innermost storage that find() would return for `request`, if there is one. Errors: as find().
  Result<std::optional<Opened>> storage_of(const Context& ctx, const PathLockRequest& request);
  // False if OpenViking cannot use the type of storage that `path` is in.
  bool is_searched(PathView path) { return searchable_mount_of(path) != nullptr; }
  // Returns the locks of the storages that have been found.
  std::vector<std::shared_ptr<PathLocks>> opened() const;

 private:
  struct KnownMount {
    std::weak_ptr<FileSystem> files;                     // tells it from a later mount at the same path
    std::unique_ptr<OpenVikingFinder> finder;            // may be nullptr
    std::map<Path, std::shared_ptr<Instance>> storages;  // by location; guarded by mutex_
  };

  // Returns nullptr unless the mount of `path` has a finder.
  std::shared_ptr<KnownMount> searchable_mount_of(PathView path);
  std::shared_ptr<KnownMount> known(const Mount& mount);
  Result<std::shared_ptr<Instance>> instance_of(KnownMount& mount, const OpenVikingStorage& storage);

  const Instance& instance_;
  mutable Mutex mutex_;
  std::map<Path, std::shared_ptr<KnownMount>> mounts_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
