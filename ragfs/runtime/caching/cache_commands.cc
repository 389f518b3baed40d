#include "ragfs/runtime/caching/cache_commands.h"

#include <algorithm>

#include "ragfs/base/encoding.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/caching/process_cache.h"
#include "ragfs/runtime/caching/reopening_file_system.h"

namespace ragfs {

Result<void> CacheCommands::flush(Deadline deadline) const {
  // In a child of fork(), cache() reopens each mount. That must happen first, because CacheCore::flush() covers only
  // the backends that are mounted in this process.
  for (const ManagedMount& mount : mounts_) (void)mount.file_system->cache();
  return process_->core().flush(deadline);
}

Result<void> CacheCommands::invalidate(PathView path) const {
  return for_each_mount(mounts_, path, [](const ManagedMount& mount, PathView relative) {
    return mount.file_system->cache()->invalidate(Context(), relative);
  });
}

void CacheCommands::require_revalidation(PathView path) const {
  (void)for_each_mount(mounts_, path, [](const ManagedMount& mount, PathView relative) -> Result<void> {
    if (mount.uses_cache) mount.file_system->cache()->require_revalidation(relative);
    return {};
  });
}

Result<void> CacheCommands::continue_in_mounts(PathView path, std::string_view token, std::string& next,
                                               const MountStep& step) const {
  RAGFS_RETURN_IF_ERROR(
      for_each_mount(mounts_, path, [&](const ManagedMount& mount, PathView relative) -> Result<void> {
        const std::string prefix = to_hex(mount.path.text()) + "-";
        if (!next.empty() || (!token.empty() && !token.starts_with(prefix))) return {};
        const std::string after = token.empty() ? "/" : from_hex(token.substr(prefix.size())).value_or("");
        if (!PathView::is_normal(after)) return {};
        token = {};
        Result<void> done = step(mount, relative, PathView::from_normal(after));
        if (!next.empty()) next = prefix + to_hex(next);
        return done;
      }));
  if (token.empty()) return {};
  return fail(ErrorCode::invalid_argument, "token is not valid for this path; start again without it");
}

Result<VerifyReport> CacheCommands::verify(const Context& ctx, PathView path,
                                           std::optional<std::string_view> token) const {
  VerifyReport report;
  auto done = continue_in_mounts(
      path, token.value_or(""), report.next, [&](const ManagedMount& mount, PathView relative, PathView after) {
        const size_t first_new = report.mismatched_paths.size();
        auto verified =
            mount.file_system->cache()->verify(ctx, relative, report, token ? std::optional(after) : std::nullopt);
        for (size_t i = first_new; i < report.mismatched_paths.size() && !mount.path.view().is_root(); ++i) {
          const std::string below = report.mismatched_paths[i] == "/" ? "" : report.mismatched_paths[i];
          report.mismatched_paths[i] = mount.path.text() + below;
        }
        return verified;
      });
  RAGFS_RETURN_IF_ERROR(done);
  return report;
}

std::vector<HotKey> CacheCommands::hot_keys(PathView path, size_t limit) const {
  std::vector<HotKey> all;
  (void)for_each_mount(mounts_, path, [&](const ManagedMount& mount, PathView relative) -> Result<void> {
    for (HotKey& key : mount.file_system->cache()->hot_keys(relative, limit)) {
      const Result<Path> absolute = Path::concat(mount.path, PathView::from_normal(key.path));
      if (!absolute) continue;
      key.path = absolute->text();
      all.push_back(std::move(key));
    }
    return {};
  });
  std::ranges::stable_sort(all, std::ranges::greater(), &HotKey::reads);
  if (all.size() > limit) all.resize(limit);
  return all;
}

Result<WarmReport> CacheCommands::warm(const Context& ctx, PathView path) const {
  WarmReport report;
  auto done = for_each_mount(mounts_, path, [&](const ManagedMount& mount, PathView relative) {
    return mount.file_system->cache()->warm(ctx, relative, report);
  });
  RAGFS_RETURN_IF_ERROR(done);
  return report;
}

// A token consists of the path of a mount and the path of a file within that mount. Both are in hexadecimal, and a
// hyphen separates them.
Result<WarmReport> CacheCommands::warm_subtree(const Context& ctx, PathView path, std::string_view token,
                                               WarmPass pass) const {
  WarmReport report;
  Result<void> found = fail_at(ErrorCode::not_found, path);
  const auto step = [&](const ManagedMount& mount, PathView relative, PathView after) -> Result<void> {
    auto warmed = mount.file_system->cache()->warm_subtree(ctx, relative, after, pass, report);
    // Ignore a path that is missing in this mount, because other mounts may still lie below `path`.
    if (!warmed && warmed.error().code == ErrorCode::not_found) return {};
    found = {};
    return warmed;
  };
  RAGFS_RETURN_IF_ERROR(continue_in_mounts(path, token, report.next, step));
  RAGFS_RETURN_IF_ERROR(found);
  return report;
}

Result<uint64_t> CacheCommands::purge(std::string_view account, Deadline deadline) const {
  return process_->core().tiers().purge_account(account, deadline);
}

}  // namespace ragfs
