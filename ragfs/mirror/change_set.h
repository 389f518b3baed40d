// ChangeSet: a bounded set of paths that may differ between a primary and its backup.
//
// The set stores neither file contents nor the order of the changes, because the mirror always copies the primary's
// current state.
// Thread safety: a value type.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "ragfs/path.h"

namespace ragfs {

enum class ChangeScope : uint8_t {
  path = 0,     // a file, or a directory without its entries
  subtree = 1,  // the path and everything below it
};

// Why a path has changed. The cause decides whether the old copy is kept in the trash when the mirror overwrites it. If
// a path has several changes, the cause that comes last in this enum applies.
enum class ChangeCause : uint8_t {
  appended,  // the old copy goes to the trash, unless it is a prefix of the new contents
  unknown,   // the old copy goes to the trash when it is overwritten
  written,   // the old copy does not go to the trash, because a write through RAGFS has replaced the contents
  removed,   // the old copy goes to the trash, so that a removed file stays restorable even if its name is reused
};

struct Change {
  ChangeScope scope = ChangeScope::path;
  ChangeCause cause = ChangeCause::unknown;
};

using ChangeSink = std::function<void(PathView, Change)>;

class ChangeSet {
 public:
  static constexpr size_t kMaxPaths = 16'384;
  using Paths = std::map<std::string, Change, std::less<>>;

  // Adds a change. If the set is full, it marks the whole tree as changed instead, by adding "/" as a subtree.
  // `time_ns` is the monotonic time of the change.
  void add(PathView path, Change change, int64_t time_ns = INT64_MAX) {
    oldest_ns_ = std::min(oldest_ns_, time_ns);
    if (paths_.size() >= kMaxPaths && !paths_.contains(path.text())) {
      path = PathView();
      change = {.scope = ChangeScope::subtree};
    }
    Change& recorded = paths_.try_emplace(std::string(path.text()), change).first->second;
    recorded = {std::max(recorded.scope, change.scope), std::max(recorded.cause, change.cause)};
  }
  void merge(const ChangeSet& other, int64_t time_ns) {
    for (const auto& [path, change] : other.paths_) add(PathView::from_normal(path), change, time_ns);
  }
  void merge(const ChangeSet& other) { merge(other, other.oldest_ns_); }

  // Whether the set has a changed path that equals `root` or is below it, or a changed subtree that contains `root`.
  bool overlaps(PathView root) const {
    if (root.is_root()) return !empty();
    if (paths_.contains(root.text())) return true;
    const auto below = paths_.lower_bound(std::string(root.text()) + '/');
    if (below != paths_.end() && PathView::from_normal(below->first).is_within(root)) return true;
    for (PathView at = root; !at.is_root(); at = at.parent()) {
      const auto above = paths_.find(at.parent().text());
      if (above != paths_.end() && above->second.scope == ChangeScope::subtree) return true;
    }
    return false;
  }

  // Returns the changes whose paths overlap no path of `other`, and removes them from this set.
  ChangeSet extract_unrelated(const ChangeSet& other) {
    if (other.empty()) return std::exchange(*this, {});
    ChangeSet unrelated;
    for (auto next = paths_.begin(); next != paths_.end();) {
      const auto change = next++;
      if (!other.overlaps(PathView::from_normal(change->first))) unrelated.paths_.insert(paths_.extract(change));
    }
    if (!unrelated.empty()) unrelated.oldest_ns_ = oldest_ns_;
    if (empty()) oldest_ns_ = INT64_MAX;
    return unrelated;
  }
  // Returns a copy of the set without the entry for "/", which requests a full comparison of both trees.
  ChangeSet without_root() const {
    ChangeSet rest = *this;
    rest.paths_.erase("/");
    return rest;
  }

  // The paths are sorted, so a directory comes before its entries.
  const Paths& paths() const { return paths_; }
  size_t size() const { return paths_.size(); }
  bool empty() const { return paths_.empty(); }
  // The monotonic time of the oldest change, or INT64_MAX if the set is empty.
  int64_t oldest_ns() const { return oldest_ns_; }

 private:
  Paths paths_;
  int64_t oldest_ns_ = INT64_MAX;
};

}  // namespace ragfs
