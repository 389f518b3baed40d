// EvictionSink: receives the objects that a memory tier evicts. Erased, replaced and expired objects are not passed on,
// nor are prefetched objects that were never read.
//
// Thread-safety: called from any thread that puts, with no lock held. Implementations must not block.
#pragma once

#include <cstdint>
#include <string_view>

namespace ragfs {

// The views are valid only during the call.
struct EvictedObject {
  std::string_view key;
  uint64_t hash = 0;
  std::string_view value;
  int64_t expires_at_ns = 0;  // monotonic time on the tier's clock; 0 = never
  bool preferred = false;     // was put with the request to evict it later than others
};

class EvictionSink {
 public:
  virtual ~EvictionSink() = default;
  // Called before victims are selected. The result is passed to evicted() as `ticket`, so that the sink can detect a
  // put or erase of the key in between.
  virtual uint64_t before_eviction() noexcept = 0;
  virtual void evicted(const EvictedObject& object, uint64_t ticket) = 0;
};

}  // namespace ragfs
