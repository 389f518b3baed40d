// UnknownOutcomes: remembers the objects of writes whose intent ended without a commit that this node has seen, for
// example because the intent expired. Such a write may still take effect later, and the log will not show that.
//
// Bounds: the objects are kept in two generations of kGenerationObjects each. When the older generation is dropped, its
// writes are assumed to affect every object.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <atomic>
#include <span>
#include <unordered_map>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// Selects which objects of a write count as changed by it.
enum class LateEffect : uint8_t {
  any,
  // Only the written paths and the listings that show them. This omits the listings further up, in which the write can
  // only make a directory appear or disappear (in an object store, a directory exists only while it has a key below
  // it).
  direct,
};

class UnknownOutcomes {
 public:
  static constexpr size_t kGenerationObjects = 65'536;

  // `clock` must outlive this object.
  explicit UnknownOutcomes(const Clock& clock) : clock_(clock) {}

  // Records a write with an unknown outcome. `objects` are those of its intent, in the intent's order.
  void add(std::span<const ObjectId> objects);
  // Whether a recorded write of `object` may have taken effect during the last `age_ns`.
  bool may_have_changed(ObjectId object, int64_t age_ns, LateEffect effect = LateEffect::any) const;

 private:
  // For one object and each LateEffect, the latest time at which a write with an unknown outcome can still take effect,
  // or 0 if there is no such write.
  struct Record {
    int64_t any_until_ns = 0;
    int64_t direct_until_ns = 0;
  };
  struct Generation {
    std::unordered_map<ObjectId, Record> records;
    int64_t until_ns = 0;
  };

  const Clock& clock_;
  // The latest time at which any recorded write can still take effect. It lets may_have_changed() return without the
  // mutex if no write is recent enough.
  std::atomic<int64_t> latest_until_ns_{0};
  mutable Mutex mutex_;
  Generation current_ RAGFS_GUARDED_BY(mutex_);
  Generation previous_ RAGFS_GUARDED_BY(mutex_);
  int64_t dropped_until_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
