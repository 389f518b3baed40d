#include "ragfs/runtime/caching/managed_mount.h"

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<void> for_each_mount(std::span<const ManagedMount> mounts, PathView path,
                            const std::function<Result<void>(const ManagedMount&, PathView)>& visit) {
  const ManagedMount* containing = nullptr;
  for (const ManagedMount& mount : mounts) {
    if (!path.is_within(mount.path)) continue;
    if (containing == nullptr || mount.path.view().depth() > containing->path.view().depth()) containing = &mount;
  }
  if (containing != nullptr) {
    RAGFS_RETURN_IF_ERROR(visit(*containing, path.relative_to(containing->path)));
  }
  for (const ManagedMount& mount : mounts) {
    if (&mount == containing || !mount.path.view().is_within(path)) continue;
    RAGFS_RETURN_IF_ERROR(visit(mount, PathView()));
  }
  return {};
}

}  // namespace ragfs
