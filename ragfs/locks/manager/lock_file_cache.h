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

// Where a read of lock files may get its answer. The cache does not know what OpenViking's own module has done.
enum class LockSource : uint8_t { storage, cache_or_storage };

class LockFileCache {
 public:
  // Returns the same as `storage.read_many()`, and remembers the results. If `source` allows it, reads only the files
  // whose state is unknown, and may poll the log.
  virtual std::vector<Result<Bytes>> read_many(FileSystem& storage, std::span<const PathView> files,
                                               LockSource source) = 0;
  // The steps that may follow a successful replacement of a token. They must not outlive the LockFileCache or the path.
  struct Replacement {
    // Whether the log shows that the file may have been removed since begin_replacement().
    std::function<bool()> shows_removal;
    // Remembers that the file holds `token` instead of `previous`. No other process may be able to adopt either.
    std::function<void(std::string_view previous, std::string_view token)> remember;
    std::shared_ptr<LockFileCache> cache = nullptr;  // for a caller that must keep the LockFileCache alive
  };
  // Call this before each renewal or takeover of the token in `file`. It forgets that token.
  virtual Replacement begin_replacement(PathView file) = 0;
  // Forgets that `file` holds this process's token, so that the next read asks the object store. Call it before another
  // process can take over the token, because the invalidation log does not show such a takeover.
  virtual void forget_token(PathView file) = 0;
  // Whether all writers of the mount are believed to use the invalidation log. Does no I/O.
  virtual bool trusts_log() const = 0;

  // The next two methods give only hints that may be wrong, so mutual exclusion must not depend on them. Neither does
  // I/O.
  //
  // is_new() returns true if the cache is in use, and this process has neither read nor created it recently.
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
