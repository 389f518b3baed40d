// SequentialReads: remembers the last file read in each directory, so that Prefetcher can detect sequential reads.
//
// The table has a fixed size. Directories that share a slot overwrite each other, which only delays the detection.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

class SequentialReads {
 public:
  // Records a read of the file `name`; `directory` is a hash of its parent's path. Returns the name of the file that
  // was last read in this directory, or "" if it is unknown or the same.
  std::string record(uint64_t directory, std::string_view name) {
    Stripe& stripe = stripes_[directory % kStripes];
    MutexLock lock(stripe.mutex);
    Slot& slot = stripe.slots[(directory / kStripes) % kSlots];
    std::string previous;
    if (slot.directory == directory && slot.name != name) previous = std::move(slot.name);
    slot.directory = directory;
    slot.name.assign(name);
    return previous;
  }

 private:
  static constexpr size_t kStripes = 16;
  static constexpr size_t kSlots = 64;
  struct Slot {
    uint64_t directory = 0;
    std::string name;
  };
  struct alignas(64) Stripe {
    Mutex mutex;
    std::array<Slot, kSlots> slots RAGFS_GUARDED_BY(mutex);
  };
  std::array<Stripe, kStripes> stripes_;
};

}  // namespace ragfs
