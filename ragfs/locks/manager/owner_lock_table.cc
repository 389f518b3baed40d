#include "ragfs/locks/manager/owner_lock_table.h"

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/locks/manager/lock_names.h"

namespace ragfs {

LockConflict OwnerLockTable::conflict_with(std::string_view path, const Entry& entry) {
  if (!entry.lock_path.empty()) return {entry.lock_path, entry.owner, entry.tree};
  // The lock of a single mutation records no lock file (lock_path), so derive that file's name from the locked path.
  return {entry.tree ? directory_lock_path(path) : sidecar_lock_path(path), entry.owner, entry.tree};
}

std::optional<LockConflict> OwnerLockTable::lock_at(std::string_view path, std::string_view owner) const {
  const auto at = entries_.find(path);
  if (at == entries_.end()) return std::nullopt;
  for (const Entry& entry : at->second) {
    if (entry.owner != owner) return conflict_with(path, entry);
  }
  return std::nullopt;
}

std::optional<LockConflict> OwnerLockTable::tree_lock_above(std::string_view path, std::string_view owner) const {
  while (path != "/") {
    path = parent_of_locked(path);
    const auto at = entries_.find(path);
    if (at == entries_.end()) continue;
    for (const Entry& entry : at->second) {
      if (entry.tree && entry.owner != owner) return conflict_with(path, entry);
    }
  }
  return std::nullopt;
}

std::optional<LockConflict> OwnerLockTable::lock_below(const std::string& dir, std::string_view owner) const {
  const std::string prefix = dir == "/" ? "/" : dir + "/";
  for (auto at = entries_.lower_bound(prefix); at != entries_.end() && at->first.starts_with(prefix); ++at) {
    const auto& [path, entries] = *at;
    if (!is_descendant(path, dir)) continue;  // skips "/" itself, which matches the prefix "/"
    const auto other =
        std::find_if(entries.rbegin(), entries.rend(), [&](const Entry& entry) { return entry.owner != owner; });
    if (other != entries.rend()) return conflict_with(path, *other);
  }
  return std::nullopt;
}

std::optional<LockConflict> OwnerLockTable::conflict(const LockRequest& request, std::string_view owner) {
  if (entries_.empty()) return std::nullopt;
  if (auto found = lock_at(request.path, owner)) return found;
  if (auto found = tree_lock_above(request.path, owner)) return found;
  return request.tree ? lock_below(request.path, owner) : std::nullopt;
}

std::optional<LockConflict> OwnerLockTable::conflict(const std::vector<LockRequest>& requests, std::string_view owner) {
  for (const LockRequest& request : requests) {
    if (auto found = conflict(request, owner)) return found;
  }
  return std::nullopt;
}

void OwnerLockTable::add(const std::vector<LockRequest>& requests, const std::string& owner) {
  for (const LockRequest& request : requests) {
    std::vector<Entry>& entries = entries_[request.path];
    const auto same = std::ranges::find_if(
        entries, [&](const Entry& entry) { return entry.owner == owner && entry.tree == request.tree; });
    if (same != entries.end()) {
      ++same->count;
    } else {
      entries.push_back({owner, request.tree, 1, request.lock_path});
    }
  }
}

void OwnerLockTable::remove_one(const LockRequest& request, std::string_view owner) {
  const auto at = entries_.find(request.path);
  RAGFS_DCHECK(at != entries_.end() && std::ranges::count(at->second, owner, &Entry::owner) > 0);
  if (at == entries_.end()) return;
  std::erase_if(at->second,
                [&](Entry& entry) { return entry.owner == owner && entry.tree == request.tree && --entry.count == 0; });
  if (at->second.empty()) entries_.erase(at);
}

void OwnerLockTable::remove(const std::vector<LockRequest>& requests, std::string_view owner) {
  for (const LockRequest& request : requests) remove_one(request, owner);
}

}  // namespace ragfs
