#include "ragfs/locks/manager/lock_request.h"

#include <fmt/format.h>

#include <algorithm>

namespace ragfs {

Error lock_timeout_error(int64_t timeout_ms) {
  return {ErrorCode::lock_conflict, fmt::format("lock acquire timed out after {}ms", timeout_ms)};
}

bool is_descendant(std::string_view path, std::string_view dir) {
  if (dir == "/") return path.size() > 1;
  return path.size() > dir.size() && path.starts_with(dir) && path[dir.size()] == '/';
}

std::string_view parent_of_locked(std::string_view path) {
  return path.substr(0, std::max<size_t>(path.rfind('/'), 1));
}

std::vector<LockRequest> deduplicated(std::vector<LockRequest> requests) {
  std::ranges::sort(requests, [](const LockRequest& a, const LockRequest& b) {
    if (a.path.size() != b.path.size()) return a.path.size() < b.path.size();
    return a.path != b.path ? a.path < b.path : a.tree > b.tree;
  });
  const auto same = std::ranges::unique(requests, {}, &LockRequest::path);
  requests.erase(same.begin(), same.end());
  return requests;
}

const LockRequest* find_cover(const std::vector<LockRequest>& held, const LockRequest& request) {
  const auto at = std::ranges::find_if(held, [&](const LockRequest& lock) {
    if (lock.tree) return lock.path == request.path || is_descendant(request.path, lock.path);
    return !request.tree && lock.path == request.path;
  });
  return at == held.end() ? nullptr : &*at;
}

Result<void> check_claims(const LockHandoff& handoff, const std::vector<LockRequest>& held) {
  for (const LockRequest& claimed : handoff.covered) {
    if (find_cover(held, claimed) != nullptr) continue;
    return fail(ErrorCode::invalid_argument, fmt::format("the handoff's locks do not cover '{}'", claimed.path));
  }
  return {};
}

}  // namespace ragfs
