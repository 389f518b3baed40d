#include "ragfs/locks/manager/lock_directories.h"

#include "ragfs/fs/preparation.h"

namespace ragfs {

Result<void> make_marker_parents(FileSystem& fs, const Context& ctx, PathView path) {
  // Skip process-local backends. kvfs has implicit directories too, but it is not an object store, and its mkdir()
  // would create a key.
  if (!fs.traits().has_implicit_directories() || fs.traits().process_local) return {};
  // Call the base class's version, which uses stat() and mkdir(). An object store's override creates nothing.
  Result<void> created = fs.FileSystem::ensure_parent_dirs(ctx, path, kDefaultDirMode);
  if (created || created.error().code == ErrorCode::timeout || created.error().code == ErrorCode::network) {
    return as_preparation(std::move(created));
  }
  return {};
}

}  // namespace ragfs
