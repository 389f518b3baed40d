// CacheCommands: the operator's commands on the cache of one Instance, such as `ragfs cache flush`.
//
// An object serves one command. It works on the mounts that existed when CacheManager::commands() created it, and keeps
// them alive. All paths are absolute paths in the mount table.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/cache/prefetch/warm_report.h"
#include "ragfs/cache/scan/verify_report.h"
#include "ragfs/cache/stats/hot_keys.h"
#include "ragfs/context.h"
#include "ragfs/runtime/caching/managed_mount.h"

namespace ragfs {

class ProcessCache;

class CacheCommands {
 public:
  CacheCommands(std::shared_ptr<ProcessCache> process, std::vector<ManagedMount> mounts)
      : process_(std::move(process)), mounts_(std::move(mounts)) {}

  // Invalidates every entry of the mounted trees, in all processes. Errors: timeout, unavailable, cache_not_updated.
  Result<void> flush(Deadline deadline) const;
  // Invalidates `path` and everything below it. Errors: timeout.
  Result<void> invalidate(PathView path) const;
  // Compares the entries at and below `path` with the backends, and invalidates those that differ.
  // With a `token`, it makes one step, as warm_subtree() does. Errors: not_found; timeout; invalid_argument.
  Result<VerifyReport> verify(const Context& ctx, PathView path, std::optional<std::string_view> token = {}) const;
  // The most frequently read paths at and below `path`, hottest first. Reads of the previous run count less.
  std::vector<HotKey> hot_keys(PathView path, size_t limit) const;
  // Reads the hot keys that are not cached. Errors: timeout.
  Result<WarmReport> warm(const Context& ctx, PathView path) const;
  // One short step of loading all listings and files at and below `path`. `token` is empty at first and then
  // WarmReport::next. Errors: those of read_dir(); invalid_argument.
  Result<WarmReport> warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass) const;
  // Erases the entries of an account (the first name below a mount) from all tiers, and returns the number of copies.
  // Errors: not_supported if the provider cannot scan; timeout and those of the provider, which may leave some entries.
  Result<uint64_t> purge(std::string_view account, Deadline deadline = Deadline::never()) const;

 private:
  // One step of work on all mounts of `path`, from `token` on. `step` may end it by setting `next` to its last path,
  // which becomes the token of the next step. Errors: invalid_argument; those of `step`.
  using MountStep = std::function<Result<void>(const ManagedMount& mount, PathView relative, PathView after)>;
  Result<void> continue_in_mounts(PathView path, std::string_view token, std::string& next,
                                  const MountStep& step) const;

  const std::shared_ptr<ProcessCache> process_;
  const std::vector<ManagedMount> mounts_;
};

}  // namespace ragfs
