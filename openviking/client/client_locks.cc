#include "openviking/client/client_locks.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/locks/leases/lock_names.h"

namespace ragfs::openviking {

Answer<void> ClientLocks::make_lock_dir(const std::string& path, const ResolvedPath& at, bool is_dir) {
  if (at.mount.file_system == nullptr || at.mount.file_system->traits().control) return {};
  if (at.path == at.mount.path) return {};
  // The lock file of a directory is inside that directory.
  const auto inner = Path::parse(is_dir ? directory_lock_path(path) : path);
  if (!inner) return {};
  auto made = table_.ensure_parent_dirs(Context(), *inner, kDefaultDirMode);
  if (made || made.error().code != ErrorCode::not_a_directory) return {};
  const std::string dir = path.substr(0, path.rfind('/'));
  return raise("AGFSInternalError",
               fmt::format("lock I/O error: failed to create lock dir: lock I/O error: failed to create lock dir '{}': "
                           "already exists: {}",
                           dir, at.within().parent().text()));
}

Answer<LockRequest> ClientLocks::request_for(std::string_view path, bool tree, bool to_acquire) {
  std::string text(trim_path(path));
  while (text.size() > 1 && text.ends_with('/')) text.pop_back();
  if (!text.starts_with('/')) return raise("ValueError", "pathlock request.path must be an absolute path");
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(text, Call::other, at);
      !resolved && resolved.error().type != "AGFSMountPointNotFoundError") {
    return std::unexpected(resolved.error());
  }
  std::string own(at.path.text());
  if (in_redis_) return LockRequest{own, tree, own};
  // FileLeaseStore chooses the file and creates its directory once the lock is free.
  const FileLeaseStore* const files = locks_.file_store();
  if (files != nullptr && files->is_shared(own)) return LockRequest{own, tree, lease_lock_path(own, tree)};
  bool is_dir = tree;
  if (at.mount.file_system != nullptr) {
    const auto info = at.mount.file_system->stat(Context(), at.within());
    is_dir = info ? info->is_dir() : tree;
  }
  if (to_acquire) {
    if (auto made = make_lock_dir(own, at, is_dir); !made) return std::unexpected(std::move(made.error()));
  }
  return LockRequest{own, tree, lease_lock_path(own, is_dir)};
}

Answer<LeaseManager::Hold> ClientLocks::hold(const Context& ctx, const std::vector<Target>& targets, Call call,
                                             bool make_parents) {
  if (ctx.disable_auto_pathlock) return LeaseManager::Hold();
  std::vector<LockRequest> requests;
  for (const auto& [at, tree] : targets) {
    if (at->mount.file_system->traits().control) continue;
    requests.push_back({std::string(at->path.text()), tree, {}, make_parents});
  }
  if (requests.empty()) return LeaseManager::Hold();
  if (!ctx.lease_ref.empty()) {
    auto covered = leases().check_covers(ctx.lease_ref, requests);
    if (!covered) return std::unexpected(raised(covered.error(), "", Call::other));
    return LeaseManager::Hold();
  }
  auto held = leases().hold(std::move(requests), timeout_ms_);
  if (held) return std::move(*held);
  const ResolvedPath& first = *targets.front().at;
  if (!make_parents && held.error().code == ErrorCode::not_found) {
    held.error().message = (call == Call::rename ? first.within() : first.path).text();
  }
  return std::unexpected(raised(held.error(), first.plugin(), call));
}

}  // namespace ragfs::openviking
