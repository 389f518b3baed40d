#include "ragfs/locks/leases/lock_directories.h"

namespace ragfs {

Result<void> make_marker_parents(FileSystem& fs, const Context& ctx, PathView path) {
  if (!fs.traits().implicit_directories || fs.traits().process_local) return {};
  // The default implementation uses stat() and mkdir(), whereas an object store's own one does nothing.
  Result<void> created = fs.FileSystem::ensure_parent_dirs(ctx, path, kDefaultDirMode);
  if (created || created.error().code == ErrorCode::timeout || created.error().code == ErrorCode::network)
    return created;
  return {};
}

}  // namespace ragfs
