#include "ragfs/server/files/handle_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::server {

Result<HandleTable::Guard> HandleTable::lock_file(PathView path, Deadline deadline) {
  const std::array request{PathLockRequest{path, PathLockKind::shared}};
  return file_locks_.acquire(request, deadline);
}

Result<HandleTable::Guard> HandleTable::lock_trees(PathView a, PathView b, Deadline deadline) {
  const std::array requests{PathLockRequest{a, PathLockKind::subtree}, PathLockRequest{b, PathLockKind::subtree}};
  return file_locks_.acquire(requests, deadline);
}

void HandleTable::renew(Entry& entry) {
  const int64_t lease_ns = entry.info.lease_s * 1'000'000'000;
  entry.expires_monotonic_ns = Clock::system().monotonic_ns() + lease_ns;
  entry.info.expires_at_ns = Clock::system().wall_ns() + lease_ns;
}

void HandleTable::drop_expired() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const size_t expired =
      std::erase_if(entries_, [&](const auto& item) { return item.second.expires_monotonic_ns <= now_ns; });
  expired_total_.fetch_add(expired, std::memory_order_relaxed);
}

Result<HandleInfo> HandleTable::add(size_t owner, size_t quota, PathView path, int64_t flags, int64_t lease_s) {
  const MutexLock lock(mutex_);
  drop_expired();
  const auto owned = std::ranges::count_if(entries_, [&](const auto& item) { return item.second.owner == owner; });
  if (static_cast<size_t>(owned) >= quota || entries_.size() >= max_handles_) {
    return fail_client_safe(ErrorCode::full, fmt::format("too many open handles (at most {}); close some", quota));
  }
  Entry entry;
  entry.owner = owner;
  entry.info.id = next_id_++;
  entry.info.path = Path(path);
  entry.info.flags = flags;
  entry.info.lease_s = lease_s;
  renew(entry);
  HandleInfo info = entry.info;
  entries_.emplace(info.id, std::move(entry));
  return info;
}

Result<HandleTable::Entry*> HandleTable::find(size_t owner, int64_t id) {
  drop_expired();
  const auto found = entries_.find(id);
  if (found == entries_.end() || found->second.owner != owner) {
    return fail_client_safe(ErrorCode::not_found, fmt::format("handle {}: not open, or its lease has expired", id));
  }
  if (found->second.stale) {
    stale_total_.fetch_add(1, std::memory_order_relaxed);
    return fail(ErrorCode::stale_handle,
                fmt::format("handle {}: {} was renamed, removed or unmounted since it was opened; open it again", id,
                            found->second.info.path.text()));
  }
  return &found->second;
}

Result<HandleTable::Use> HandleTable::use(size_t owner, int64_t id, Deadline deadline) {
  Use use;
  RAGFS_ASSIGN_OR_RETURN(const auto before, info(owner, id));
  RAGFS_ASSIGN_OR_RETURN(auto lock_name, Path::parse(fmt::format("/{}", id)));
  const std::array request{PathLockRequest{lock_name, PathLockKind::exact}};
  RAGFS_ASSIGN_OR_RETURN(auto handle_lock, handle_locks_.acquire(request, deadline));
  use.handle_lock_ = std::move(handle_lock);
  RAGFS_ASSIGN_OR_RETURN(auto file_lock, lock_file(before.path, deadline));
  use.file_lock_ = std::move(file_lock);
  // Look the handle up again: it may have become stale while this call waited for the locks.
  const MutexLock lock(mutex_);
  RAGFS_ASSIGN_OR_RETURN(auto entry, find(owner, id));
  renew(*entry);
  entry->expires_monotonic_ns = INT64_MAX;  // until finish_use(): a call may take longer than the lease
  use.info = entry->info;
  use.table_ = this;
  return use;
}

HandleTable::Use::~Use() {
  if (handle_lock_ && table_ != nullptr) table_->finish_use(info);
}

void HandleTable::finish_use(const HandleInfo& info) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(info.id);
  if (found == entries_.end()) return;
  RAGFS_DCHECK(found->second.expires_monotonic_ns == INT64_MAX);  // see use()
  found->second.info.position = info.position;
  renew(found->second);
}

Result<void> HandleTable::close(size_t owner, int64_t id) {
  const MutexLock lock(mutex_);
  const auto entry = find(owner, id);
  if (!entry && entry.error().code != ErrorCode::stale_handle) return std::unexpected(entry.error());
  entries_.erase(id);
  return {};
}

void HandleTable::close_all(size_t owner) {
  const MutexLock lock(mutex_);
  std::erase_if(entries_, [&](const auto& item) { return item.second.owner == owner; });
}

Result<HandleInfo> HandleTable::info(size_t owner, int64_t id) {
  const MutexLock lock(mutex_);
  RAGFS_ASSIGN_OR_RETURN(const auto entry, find(owner, id));
  return entry->info;
}

Result<HandleInfo> HandleTable::renew(size_t owner, int64_t id, int64_t lease_s) {
  const MutexLock lock(mutex_);
  RAGFS_ASSIGN_OR_RETURN(const auto entry, find(owner, id));
  const bool in_use = entry->expires_monotonic_ns == INT64_MAX;
  entry->info.lease_s = lease_s;
  renew(*entry);
  if (in_use) entry->expires_monotonic_ns = INT64_MAX;  // see use()
  return entry->info;
}

std::vector<HandleInfo> HandleTable::list(size_t owner) {
  std::vector<HandleInfo> out;
  const MutexLock lock(mutex_);
  drop_expired();
  for (const auto& [id, entry] : entries_) {
    if (entry.owner == owner && !entry.stale) out.push_back(entry.info);
  }
  return out;
}

void HandleTable::invalidate_below(PathView path) {
  const MutexLock lock(mutex_);
  for (auto& [id, entry] : entries_) {
    if (entry.info.path.view().is_within(path)) entry.stale = true;
  }
}

size_t HandleTable::size() const {
  const MutexLock lock(mutex_);
  return entries_.size();
}

}  // namespace ragfs::server
