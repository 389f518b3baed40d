// MostUsedQueue: a bounded priority queue of distinct paths. The first is the one that was added most often since it
// last left the queue, and among equals the latest.
//
// In a full queue, a new path replaces the last one and inherits its count (the Space-Saving algorithm), so that a
// frequent path gets in however many rare ones there are.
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

  // Returns the count of `path`, or 0 if it was not queued.
  uint64_t erase(const Path& path) {
    const auto removed = ranks_.extract(path);
    if (!removed) return 0;
    paths_.erase(removed.mapped());
    return removed.mapped().first;
  }

 private:
  using Rank = std::pair<uint64_t, uint64_t>;  // the count, and the number of the last addition

  const size_t capacity_;
  std::map<Path, Rank> ranks_;
  std::map<Rank, Path> paths_;
  uint64_t additions_ = 0;
};

}  // namespace ragfs
