// MostUsedQueue: a bounded priority queue of distinct paths. take() returns the path that was added most often since it
// last left the queue. If several paths have that count, it returns the most recently added one.
//
// If the queue is full, a new path replaces the path with the lowest priority and inherits its count (the Space-Saving
// algorithm). A frequently added path thus gets into the queue, however many rarely added paths there are.
// Thread-safety: not synchronized.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>

#include "ragfs/path.h"

namespace ragfs {

class MostUsedQueue {
 public:
  explicit MostUsedQueue(size_t capacity) : capacity_(capacity) {}

  bool empty() const { return paths_.empty(); }

  void add(PathView path) {
    Path owned(path);
    uint64_t uses = erase(owned);
    if (paths_.size() == capacity_) uses = erase(paths_.begin()->second);
    const Rank rank(uses + 1, ++additions_);
    ranks_.emplace(owned, rank);
    paths_.emplace(rank, std::move(owned));
  }

  std::optional<Path> take() {
    if (empty()) return std::nullopt;
    Path first = paths_.rbegin()->second;
    erase(first);
    return first;
  }

  // Removes `path`. Returns its count, or 0 if it was not queued.
  uint64_t erase(const Path& path) {
    const auto removed = ranks_.extract(path);
    if (!removed) return 0;
    paths_.erase(removed.mapped());
    return removed.mapped().first;
  }

 private:
  using Rank = std::pair<uint64_t, uint64_t>;  // the path's count, and the value of `additions_` when it was last added

  const size_t capacity_;
  std::map<Path, Rank> ranks_;
  std::map<Rank, Path> paths_;
  uint64_t additions_ = 0;
};

}  // namespace ragfs
