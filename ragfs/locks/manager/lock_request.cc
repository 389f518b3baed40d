#include "ragfs/locks/manager/lock_request.h"

#include <fmt/format.h>

#include <algorithm>

namespace ragfs {
namespace {

bool is_ordered_before(std::string_view a, std::string_view b) {
  return a.size() != b.size() ? a.size() < b.size() : a < b;
}

}  // namespace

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

void sort_locks(std::vector<LockRequest>& requests) {
  std::ranges::sort(requests, [](const LockRequest& a, const LockRequest& b) {
    return a.path != b.path ? is_ordered_before(a.path, b.path) : a.tree > b.tree;
  });
}

std::vector<LockRequest> deduplicated(std::vector<LockRequest> requests) {
  sort_locks(requests);
  const auto same = std::ranges::unique(requests, {}, &LockRequest::path);
  requests.erase(same.begin(), same.end());
  return requests;
}

bool have_same_locks(const std::vector<LockRequest>& a, const std::vector<LockRequest>& b) {
  return std::ranges::equal(
      a, b, [](const LockRequest& x, const LockRequest& y) { return x.path == y.path && x.tree == y.tree; });
}

const LockRequest* find_cover(const std::vector<LockRequest>& held, const LockRequest& request) {
  const LockRequest* cover = nullptr;
  for (std::string_view path = request.path;; path = parent_of_locked(path)) {
    const auto at = std::ranges::lower_bound(held, path, is_ordered_before, &LockRequest::path);
    const bool is_held = at != held.end() && at->path == path;
    if (is_held && (at->tree || (!request.tree && path == request.path))) cover = &*at;
    if (path.size() <= 1 || !path.starts_with('/')) return cover;
  }
}

Result<void> check_claims(const LockHandoff& handoff, const std::vector<LockRequest>& held) {
  const std::vector<LockRequest> sorted = deduplicated(held);
  for (const LockRequest& claimed : handoff.covered) {
    if (find_cover(sorted, claimed) != nullptr) continue;
    return fail(ErrorCode::invalid_argument, fmt::format("the handoff's locks do not cover '{}'", claimed.path));
  }
  return {};
}

}  // namespace ragfs
