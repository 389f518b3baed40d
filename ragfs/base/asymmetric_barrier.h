// AsymmetricBarrier: a store-load barrier that is almost free on a frequent path and expensive on a rare one.
//
// A hazard pointer needs a full barrier between publishing a pointer and checking that it is still current. Here the
// frequent (light) side executes only a compiler barrier. The rare (heavy) side makes every running thread of the
// process execute a full barrier, using membarrier(2) with MEMBARRIER_CMD_PRIVATE_EXPEDITED. If the kernel lacks that
// call, or under ThreadSanitizer, both sides use sequentially consistent operations instead.
// The technique is described in the membarrier(2) man page and used by folly's asymmetricThreadFence.
// Thread safety: may be called from any thread.
#pragma once

#include <atomic>

namespace ragfs {

class AsymmetricBarrier {
 public:
  // The light side: stores `value` in `cell` with release order. For a concurrent heavy(), at least one of these holds:
  // this thread's later loads see the stores made before heavy(), or the loads made after heavy() see `value`.
  template <typename T>
  static void store_before_loads(std::atomic<T>& cell, T value) noexcept {
    if (kExpedited) {
      cell.store(value, std::memory_order_release);
      std::atomic_signal_fence(std::memory_order_seq_cst);
    } else {
      cell.exchange(value, std::memory_order_seq_cst);
    }
  }

  // The heavy side. Call it between the caller's stores, which must use memory_order_seq_cst, and its loads.
  static void heavy() noexcept;

 private:
  static bool register_process() noexcept;
  // False before static initialization, which selects the slower fallback and is still correct.
  static inline const bool kExpedited = register_process();
};

}  // namespace ragfs
