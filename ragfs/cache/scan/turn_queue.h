// TurnQueue: a bounded FIFO queue of distinct paths, in which every path that is added repeatedly gets a turn.
//
// Every scan adds its paths in the same order. If a full queue gave each free place to the next path that is added, the
// last paths of the scans would never get one. Instead, the paths that do not fit wait in a list that is sorted by
// their hashes. Free places go to them in that order, starting again at the lowest hash after the highest. The list
// holds only the kMaxWaiting paths whose turn comes next.
// Thread-safety: not synchronized.
#pragma once

#include <deque>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "ragfs/path.h"

namespace ragfs {

class TurnQueue {
 public:
  explicit TurnQueue(size_t capacity) : capacity_(capacity) {}

  bool empty() const { return queue_.empty(); }

  void add(PathView path) {
    Path owned(path);
    if (paths_.contains(owned)) return;
    if (queue_.size() < capacity_) return enqueue(std::move(owned));

    waiting_.emplace(std::hash<std::string_view>()(path.text()), std::move(owned));
    if (waiting_.size() <= kMaxWaiting) return;
    const auto next = next_waiting();
    // Too many paths are waiting for a place in the full queue. Forget the path that would be admitted last.
    waiting_.erase(std::prev(next == waiting_.begin() ? waiting_.end() : next));
  }

  // Removes and returns the oldest path.
  std::optional<Path> take() {
    if (queue_.empty()) return std::nullopt;
    Path oldest = std::move(paths_.extract(queue_.front()).value());
    queue_.pop_front();
    if (!waiting_.empty()) {
      auto admitted = waiting_.extract(next_waiting());
      admitted_hash_ = admitted.key();
      enqueue(std::move(admitted.mapped()));
    }
    return oldest;
  }

 private:
  static constexpr size_t kMaxWaiting = 64;

  void enqueue(Path path) {
    const auto [stored, is_new] = paths_.insert(std::move(path));
    if (is_new) queue_.push_back(stored);
  }

  std::map<size_t, Path>::iterator next_waiting() {
    const auto next = waiting_.upper_bound(admitted_hash_);
    return next == waiting_.end() ? waiting_.begin() : next;
  }

  const size_t capacity_;
  std::set<Path> paths_;
  std::deque<std::set<Path>::iterator> queue_;  // all of paths_, the oldest first
  std::map<size_t, Path> waiting_;              // the paths that did not fit into the queue, by their hashes
  size_t admitted_hash_ = 0;
};

}  // namespace ragfs
