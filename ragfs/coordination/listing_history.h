// ListingHistory: keeps the recent items of an invalidation log, to find out which children of a cached listing these
// items may have changed.
//
// In an object store, a directory exists only while there is a key below it. A mutation therefore invalidates the
// listings of all its ancestors, although most of them stay the same. To let readers keep such listings, the mutation
// ends its list of objects with a "chain": the ancestors' listings from the deepest to the root, with ChainMarkers
// between them. In a listing that follows a marker, only one child can have changed: the directory whose listing
// precedes it in the chain.
// For example, a write of /a/b/f names: file /a/b/f, listing /a/b, child_may_appear, listing /a, listing /. So /a can
// only have gained the child b, and / can only have gained the child a.
// Bounds: the history holds all open intents, and other items with at most kMaxObjects objects in total.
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

// A special value among the IDs of a log item. The listings that follow it are ancestors of the changed path, and the
// marker says how the one affected child of each may change. A marker applies to all listings up to the next marker.
// These values are a part of the log's format.
enum class ChainMarker : ObjectId {
  child_may_appear = 4,  // The child may appear as a directory. If it already exists, it stays as it is.
  child_may_change = 6,  // The child may change in any way.
  // The mutation changes a lock file, which listings do not show, so the names in the listing stay the same. But the
  // directory itself may appear or disappear, because the lock file may be its only key.
  child_is_unlisted = 8,
};

inline bool is_chain_marker(ObjectId object) {
  const ChainMarker marker{object};
  return marker == ChainMarker::child_may_appear || marker == ChainMarker::child_may_change ||
         marker == ChainMarker::child_is_unlisted;
}

class ListingHistory {
 public:
  // Maps each affected child to the way in which it may have changed. The key is the object of the child's own listing.
  // If several items affect one child, `child_may_change` takes precedence. Lock files are omitted.
  using Children = std::unordered_map<ObjectId, ChainMarker>;

  // Forgets everything, and starts a new history that is complete for the items after `position`.
  void restart(uint64_t epoch, uint64_t position, const std::vector<LogEntry>& open_intents);
  // Call this for each item of the log, in order. That includes the marks of other processes, although they normally
  // affect only the process that appended them. If this process ignored such a mark and gave an older listing a new
  // stamp, the other process could read that listing from a shared provider, and would skip its revalidation.
  void add(const LogEntry& entry);

  // Returns the children of `listing` that may have been changed by an open intent or by an item after `position`.
  // Returns nullopt if the change cannot be limited to certain children, or if the history does not reach back to
  // `position`. `enclosing` lists the subtrees at and above the directory.
  std::optional<Children> changed_children(ObjectId listing, const std::vector<ObjectId>& enclosing, uint64_t epoch,
                                           uint64_t position) const;
  // True if exactly one item after `position` names `listing`, not counting open intents and the mutations of the lock
  // files in that directory.
  bool has_one_listed_change(ObjectId listing, uint64_t epoch, uint64_t position) const;

 private:
  static constexpr size_t kMaxObjects = 1 << 17;
  struct Item {
    uint64_t position;
    std::vector<ObjectId> objects;
  };

  mutable Mutex mutex_;
  uint64_t epoch_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t complete_after_ RAGFS_GUARDED_BY(mutex_) = UINT64_MAX;  // No item after this position is missing.
  std::deque<Item> items_ RAGFS_GUARDED_BY(mutex_);
  // Has the pair (object ID, log position) for each object of each item in items_.
  std::set<std::pair<ObjectId, uint64_t>> index_ RAGFS_GUARDED_BY(mutex_);
  size_t objects_ RAGFS_GUARDED_BY(mutex_) = 0;  // The number of objects in items_.
  // The objects of each open intent, by the intent's ID.
  std::unordered_map<uint64_t, std::vector<ObjectId>> open_intents_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
