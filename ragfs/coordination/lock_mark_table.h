// LockMarkTable: the marks of the locks that this node holds (lock_mark.h), and the entries that each has rejected.
//
// LogView keeps these marks apart from its records. An object has only one record, so a mark that was stored there
// could not be removed without losing a commit, or the mark of an overlapping lock set.
// Bounds: kMaxObjects for all marks together, and kMaxRejected for each mark.
// Thread safety: all methods may be called concurrently. rejects() takes a mutex only if a mark may be concerned.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// The cache entries for which the mark of a lock stays in effect after its end.
enum class KeptEntries : uint8_t { rejected, all };

class LockMarkTable {
 public:
  static constexpr size_t kMaxObjects = 65'536;  // counts the objects that marks name, and the rejected entries
  static constexpr size_t kMaxRejected = 4'096;  // a mark that rejects more entries is kept for all entries
  static constexpr ObjectId kNoEntry = 0;

  // Adds a mark of the log. Returns false if the table is full.
  bool add(const LogEntry& mark);
  // True if a mark after `position` names `object`. The newest such mark then remembers that it has rejected `entry`,
  // which is the file or listing that the caller validates, or kNoEntry.
  bool rejects(ObjectId object, uint64_t position, ObjectId entry);
  // Removes the mark `id`, if it exists. First calls `keep(object, position)` for each object for which the mark must
  // stay in effect. `keep` runs under the mutex, so that no entry is rejected in between, and must not block.
  void end(uint64_t id, KeptEntries kept, const std::function<void(ObjectId, uint64_t)>& keep);
  void clear();

 private:
  struct Mark {
    uint64_t position = 0;
    std::vector<ObjectId> objects;
    std::unordered_set<ObjectId> rejected = {};
    bool has_overflowed = false;  // `rejected` is incomplete
  };
  static constexpr size_t kSlots = 1'024;

  static size_t slot_of(ObjectId object) { return object % kSlots; }
  void remove_object(ObjectId object, uint64_t position) RAGFS_REQUIRES(mutex_);

  // Several objects share a slot. No mark of these objects has a higher position than the slot's value.
  std::array<std::atomic<uint64_t>, kSlots> slot_bounds_ = {};
  Mutex mutex_;
  std::array<uint32_t, kSlots> slot_counts_ RAGFS_GUARDED_BY(mutex_) = {};  // of the items in by_object_
  std::unordered_map<uint64_t, Mark> marks_ RAGFS_GUARDED_BY(mutex_);       // by ID
  // The key is an object and the position of a mark that names it.
  std::map<std::pair<ObjectId, uint64_t>, Mark*> by_object_ RAGFS_GUARDED_BY(mutex_);
  size_t objects_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
