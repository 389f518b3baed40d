#include "ragfs/base/thread_slot.h"

#include <array>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"

namespace ragfs::thread_slot_detail {
namespace {

// The process-wide table of assigned slots. Trivially destructible, because threads may exit after main() returns.
struct SlotTable {
  Mutex mutex;
  std::array<bool, kThreadSlots> in_use RAGFS_GUARDED_BY(mutex){};
};

SlotTable& slot_table() {
  static constinit SlotTable instance;
  return instance;
}

// Releases the slot at thread exit. The mutex orders this thread's stores before the loads of the slot's next owner.
struct SlotReleaser {
  size_t slot = kThreadSlots;
  ~SlotReleaser() {
    current_slot = kThreadSlots;  // later thread-local destructors use the shared slot
    if (slot == kThreadSlots) return;
    ForkSafeLock lock(slot_table().mutex);
    slot_table().in_use[slot] = false;
  }
};

}  // namespace

size_t claim() noexcept {
  current_slot = kThreadSlots;
  {
    ForkSafeLock lock(slot_table().mutex);
    for (size_t slot = 0; slot < kThreadSlots; ++slot) {
      if (std::exchange(slot_table().in_use[slot], true)) continue;
      current_slot = slot;
      break;
    }
  }
  thread_local SlotReleaser releaser;
  releaser.slot = current_slot;
  return current_slot;
}

}  // namespace ragfs::thread_slot_detail
