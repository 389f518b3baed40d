// ChangeSet: a bounded set of paths that may differ between a primary and its backup.
//
// It holds no contents and no order, because the mirror always copies the primary's current state.
// Thread safety: a value type.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>

#include "ragfs/path.h"

namespace ragfs {

enum class ChangeScope : uint8_t {
  path,     // a file, or a directory without its entries
  subtree,  // also everything below it
};

using ChangeSink = std::function<void(PathView, ChangeScope)>;

class ChangeSet {
 public:
  static constexpr size_t kMaxPaths = 16'384;

  // A full set records the subtree of the root instead. `time_ns` is the monotonic time of the change.
  void add(PathView path, ChangeScope scope, int64_t time_ns) {
    oldest_ns_ = std::min(oldest_ns_, time_ns);
    const bool is_full = paths_.size() >= kMaxPaths;
    ChangeScope& recorded = paths_[is_full ? Path() : Path(path)];
    recorded = is_full ? ChangeScope::subtree : std::max(recorded, scope);
  }
  void merge(const ChangeSet& other) {
    for (const auto& [path, scope] : other.paths_) add(path, scope, other.oldest_ns_);
  }

  // A directory comes before its entries.
  const std::map<Path, ChangeScope>& paths() const { return paths_; }
  size_t size() const { return paths_.size(); }
  bool empty() const { return paths_.empty(); }
  // INT64_MAX if the set is empty.
  int64_t oldest_ns() const { return oldest_ns_; }

 private:
  std::map<Path, ChangeScope> paths_;
  int64_t oldest_ns_ = INT64_MAX;
};

}  // namespace ragfs
