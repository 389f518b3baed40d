// LockFileCache: what one process knows about the lock files of an object store without sending a request.
//
// LockFileIo consults it, and KnownLockFiles (ragfs/cache/known_lock_files.h) implements it with the invalidation log.
// All paths are relative to the mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/fs/backend_file_system.h"

namespace ragfs {

class LockFileCache {
 public:
  // Whether this cache may answer reads of the lock file `file`. Returns false while some process could create that
  // file without a record in the invalidation log. Does no I/O.
  virtual bool covers(PathView file) const = 0;
  // Returns the same as `storage.read_many()`, but reads only the files whose state is unknown. May poll the log.
  virtual std::vector<Result<Bytes>> read_many(FileSystem& storage, std::span<const PathView> files) = 0;
  // Replaces the token in a lock file, and returns the same as `storage.compare_and_write()`. Every renewal and
  // takeover of a token must use this method, even if covers(file) is false, because it may have to log the write so
  // that the caches of other processes notice it.
  virtual FlaggedResult<bool> replace_token(FileSystem& storage, const Context& ctx, PathView file,
                                            std::string_view expected, std::string_view replacement) = 0;
  // Forgets that `file` holds this process's token, so that the next read asks the object store. Call it before another
  // process can take over the token, because the invalidation log does not show such a takeover.
  virtual void forget_token(PathView file) = 0;

  // The next two methods give only hints that may be wrong, so mutual exclusion must not depend on them. Neither does
  // I/O.
  //
  // is_new() returns true if the cache covers `file`, and this process has neither read nor created it recently.
  virtual bool is_new(PathView file) const = 0;
  // Returns the kind of `path` as it was last cached. The outer optional is empty if the cache knows nothing about the
  // path. The inner optional is empty if the path was missing.
  virtual std::optional<std::optional<FileKind>> last_known_kind(PathView path) const = 0;

 protected:
  ~LockFileCache() = default;
};

// The file system through which LockFileIo reaches the lock files of an object store. It adds access to the mount's
// LockFileCache.
class CachedLockStorage final : public BackendFileSystem {
 public:
  // `cache` returns the mount's current LockFileCache. It is a function because a child of fork() gets a new cache.
  CachedLockStorage(std::shared_ptr<Backend> backend, std::function<std::shared_ptr<LockFileCache>()> cache)
      : BackendFileSystem(std::move(backend)), cache_(std::move(cache)) {}

  std::shared_ptr<LockFileCache> cache() const { return cache_(); }

 private:
  const std::function<std::shared_ptr<LockFileCache>()> cache_;
};

}  // namespace ragfs
