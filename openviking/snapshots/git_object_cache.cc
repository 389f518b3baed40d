#include "openviking/snapshots/git_object_cache.h"

#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kEntryOverheadBytes = 256;  // the nodes of the list and the map, and the object's own fields

std::string object_cache_key(std::string_view account, const Oid& oid) { return std::string(oid).append(account); }

}  // namespace

SharedGitObject GitObjectCache::find(std::string_view account, const Oid& oid) {
  const std::string key = object_cache_key(account, oid);
  const ForkSafeLock lock(mutex_);
  const auto found = by_key_.find(key);
  if (found == by_key_.end()) return nullptr;
  entries_.splice(entries_.begin(), entries_, found->second);
  return found->second->object;
}

void GitObjectCache::insert(std::string_view account, const Oid& oid, SharedGitObject object) {
  std::string key = object_cache_key(account, oid);
  const size_t size_bytes = key.size() + object->data.capacity() + kEntryOverheadBytes;
  if (size_bytes > capacity_bytes_ / 4) return;
  const ForkSafeLock lock(mutex_);
  if (by_key_.contains(key)) return;
  entries_.push_front({.key = std::move(key), .object = std::move(object), .size_bytes = size_bytes});
  by_key_.emplace(entries_.front().key, entries_.begin());
  size_bytes_ += size_bytes;
  while (size_bytes_ > capacity_bytes_) {
    size_bytes_ -= entries_.back().size_bytes;
    by_key_.erase(entries_.back().key);
    entries_.pop_back();
  }
}

}  // namespace ragfs::openviking
