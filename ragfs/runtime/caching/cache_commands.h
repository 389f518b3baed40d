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
  // Makes this process revalidate its entries at and below `path` once. Unlike invalidate(), it needs no permission to
  // change the backends.
  void require_revalidation(PathView path) const;
  // Compares the entries at and below `path` with the backends, and invalidates those that differ.
  // With a `token`, it does only one short step, as warm_subtree() does. Errors: not_found; timeout; invalid_argument.
  Result<VerifyReport> verify(const Context& ctx, PathView path, std::optional<std::string_view> token = {}) const;
  // Returns the hot keys: the most frequently read paths at and below `path`, in descending order of their reads. Reads
  // from the previous run of the process have a lower weight.
  std::vector<HotKey> hot_keys(PathView path, size_t limit) const;
  // Loads those hot keys at and below `path` that are not cached. Errors: timeout.
  Result<WarmReport> warm(const Context& ctx, PathView path) const;
  // Does one short step of loading all listings and files at and below `path` into the cache. Pass an empty `token` for
  // the first step, and the previous result's WarmReport::next for each later step.
  // Errors: those of read_dir(); invalid_argument.
  Result<WarmReport> warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass) const;
  // Deletes the entries of an account (the first path component below a mount) from the provider and the near cache.
  // Returns the number of copies that the provider has deleted.
  // Errors: not_supported if the provider cannot enumerate its entries; timeout and the provider's errors, after which
  // some entries may remain.
  Result<uint64_t> purge(std::string_view account, Deadline deadline = Deadline::never()) const;

 private:
  // Does one step of a command that spans all mounts at and below `path`. It calls `step` for each mount, starting at
  // the position in `token`. To stop early, `step` sets `next` to the last path that it has processed. This function
  // then turns `next` into the token for the following step. Errors: invalid_argument; those of `step`.
  using MountStep = std::function<Result<void>(const ManagedMount& mount, PathView relative, PathView after)>;
  Result<void> continue_in_mounts(PathView path, std::string_view token, std::string& next,
                                  const MountStep& step) const;

  const std::shared_ptr<ProcessCache> process_;
  const std::vector<ManagedMount> mounts_;
};

}  // namespace ragfs
