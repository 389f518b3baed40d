#include "ragfs/cli/transfer/stored_digests.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/cli/transfer/host_directory.h"

namespace ragfs::cli {
namespace {

StateDir digests_directory(const Config& config) {
  const StateDir directory(config.cache.state_dir.empty()
                               ? StateDir::default_path(encode_key_part(config.cache.name_space))
                               : config.cache.state_dir);
  const bool is_served = std::ranges::any_of(config.mounts, [&](const MountConfig& mount) {
    return mount.has_local_dir() && !directory.check_outside({mount.local_dir});
  });
  return is_served ? StateDir("") : directory;
}

Path digests_file(const Instance& instance) {
  uint64_t tree = 0;
  for (const MountStatus& mount : instance.mounts()) {
    const std::shared_ptr<Backend> backend = mount.backend.lock();
    if (backend && !backend->traits().process_local) tree = hash64(backend->traits().identity, tree);
  }
  return *Path::parse(fmt::format("/digests-{:016x}", tree));
}

}  // namespace

StoredDigests::StoredDigests(const Instance& instance)
    : instance_(instance), directory_(digests_directory(instance.config())), file_(digests_file(instance)) {
  Result<OwnedFd> fd = directory_.open();
  if (!fd) return;
  const Result<Bytes> stored = HostDirectory(directory_.path(), *std::move(fd), {}).read(file_);
  if (stored) (void)digests_.merge(stored->view());
}

Result<StoredDigests::File> StoredDigests::locate(PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const Mount mount, instance_.table().mount_of(path));
  return File{ComparedTree(*mount.file_system, digests_, mount.path.text()), path.relative_to(mount.path)};
}

void StoredDigests::save() {
  // Unused records may belong to other directories of the tree, so they stay while there is room.
  if (digests_.size() > DigestCache::kMaxRecords / 2) digests_.drop_unused();
  if (!digests_.is_dirty() || !directory_.make()) return;
  Result<OwnedFd> fd = directory_.open();
  if (!fd) return;
  Bytes encoded = Bytes::from_string(digests_.encode());
  const HostDirectory host(directory_.path(), *std::move(fd), {.sync = false});
  (void)host.write(file_, S_IRUSR | S_IWUSR, Clock::system().wall_ns(),
                   [&] { return std::exchange(encoded, Bytes()); });
}

}  // namespace ragfs::cli
