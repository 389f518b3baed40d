// ListingHistory: the recent items of an invalidation log, to find out which entries of a listing they may have
// changed.
//
// In an object store, a mutation names the listings of all its ancestors, although most of them stay the same. It
// therefore ends its objects with a "chain": those listings from the deepest to the root, with ChainMarkers between
// them. A listing after a marker has changed at most in its entry for the previous listing's directory. For example, a
// write of /a/b/f names: file /a/b/f, listing /a/b, child_may_appear, listing /a, listing /.
// Bounds: the open intents, and other items with kMaxObjects objects in total.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <deque>
#include <optional>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// A marker applies up to the next one. These values are a part of the log's format.
enum class ChainMarker : ObjectId {
  child_may_appear = 4,   // as a directory; one that exists stays as it is
  child_may_change = 6,   // in any way
  child_is_unlisted = 8,  // the child is a lock file, so only the directory itself may appear or disappear
};

inline bool is_chain_marker(ObjectId object) {
  const ChainMarker marker{object};
  return marker == ChainMarker::child_may_appear || marker == ChainMarker::child_may_change ||
         marker == ChainMarker::child_is_unlisted;
}

class ListingHistory {
 public:
  // By the object of the child's own listing. `child_may_change` takes precedence, and unlisted children are omitted.
  using Children = std::unordered_map<ObjectId, ChainMarker>;

  // Forgets everything. The history continues after `position`.
  void restart(uint64_t epoch, uint64_t position, const std::vector<LogEntry>& open_intents);
  // Call it for each item, in order. The marks of other nodes count too, because a stamp may reach those nodes.
  void add(const LogEntry& entry);

  // The children of `listing` that the open intents and the items after `position` concern. Returns nullopt if any
  // entry may have changed, or if the history does not reach back that far.
  // `enclosing`: the subtrees at and above the directory.
  std::optional<Children> changed_children(ObjectId listing, const std::vector<ObjectId>& enclosing, uint64_t epoch,
                                           uint64_t position) const;

 private:
  static constexpr size_t kMaxObjects = 1 << 17;
  struct Item {
    uint64_t position;
    std::vector<ObjectId> objects;
  };

  mutable Mutex mutex_;
  uint64_t epoch_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t complete_after_ RAGFS_GUARDED_BY(mutex_) = UINT64_MAX;  // a position
  std::deque<Item> items_ RAGFS_GUARDED_BY(mutex_);
  std::set<std::pair<ObjectId, uint64_t>> index_ RAGFS_GUARDED_BY(mutex_);  // of items_: object, position
  size_t objects_ RAGFS_GUARDED_BY(mutex_) = 0;                             // in items_
  std::unordered_map<uint64_t, std::vector<ObjectId>> open_intents_ RAGFS_GUARDED_BY(mutex_);  // by ID
};

}  // namespace ragfs
