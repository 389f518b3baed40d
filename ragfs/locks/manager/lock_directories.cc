#include "ragfs/locks/manager/lock_directories.h"

#include "ragfs/fs/preparation.h"

namespace ragfs {

Result<void> make_marker_parents(FileSystem& fs, const Context& ctx, PathView path) {
  // Only object stores need directory markers (objects named "dir/"). The in-memory backend kvfs also has directories
  // that exist only through their files, but it is private to this process, and its mkdir() would create a key.
  if (!fs.traits().has_implicit_directories() || fs.traits().process_local) return {};
  // Call FileSystem's own ensure_parent_dirs(), which uses stat() and mkdir(). An object store's override of that
  // method creates nothing.
  Result<void> created = fs.FileSystem::ensure_parent_dirs(ctx, path, kDefaultDirMode);
  if (created || created.error().code == ErrorCode::timeout || created.error().code == ErrorCode::network) {
    return as_preparation(std::move(created));
  }
  return {};
}

}  // namespace ragfs
