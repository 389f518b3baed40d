// UnknownOutcomes: remembers when the intents of objects ended without a commit. Such a write may still take effect,
// and the log will not show it.
//
// Bounds: two generations of kGenerationObjects objects. The writes of a dropped generation count for every object.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <atomic>
#include <span>
#include <unordered_map>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

enum class LateEffect : uint8_t {
  any,
  direct,  // omits the listings further up, in which only an implicit directory can appear or disappear
};

class UnknownOutcomes {
 public:
  static constexpr size_t kGenerationObjects = 65'536;

  // `clock` must outlive this object.
  explicit UnknownOutcomes(const Clock& clock) : clock_(clock) {}

  // `objects`: those of one intent, in their order.
  void add(std::span<const ObjectId> objects);
  // Whether such a write of `object` may have taken effect during the last `age_ns`.
  bool may_have_changed(ObjectId object, int64_t age_ns, LateEffect effect = LateEffect::any) const;

 private:
  // Each time is the last one at which a write can take effect; 0 = there is no such write.
  struct Record {
    int64_t any_until_ns = 0;
    int64_t direct_until_ns = 0;
  };
  struct Generation {
    std::unordered_map<ObjectId, Record> records;
    int64_t until_ns = 0;
  };

  const Clock& clock_;
  std::atomic<int64_t> latest_until_ns_{0};  // saves the lock while there are no such writes
  mutable Mutex mutex_;
  Generation current_ RAGFS_GUARDED_BY(mutex_);
  Generation previous_ RAGFS_GUARDED_BY(mutex_);
  int64_t dropped_until_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
