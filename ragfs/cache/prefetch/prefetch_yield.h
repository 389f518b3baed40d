// PrefetchYield: tracks the yield (the share of prefetched entries that were used) of each Prefetcher::Reason.
//
// A reason is the heuristic that chose an entry for prefetching, such as a sequential read (prefetcher.h). If a reason
// has a low yield, it is *suspended*: its prefetches are skipped. An occasional prefetch is still allowed as a trial,
// so that the reason can recover when the workload changes.
// A reason's counts are halved whenever they reach kWindow prefetches, so that recent prefetches weigh more.
// Thread-safety: all methods may be called from any thread. Concurrent updates can make the counts slightly inexact.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace ragfs {

class PrefetchYield {
 public:
  static constexpr size_t kReasons = 8;
  static constexpr uint32_t kWindow = 512;
  // A prefetch heuristic can be suspended for poor results only after it has made this many prefetches.
  static constexpr uint32_t kMinSamples = 128;
  // A prefetch heuristic is suspended unless at least one in this many of its prefetched entries is read.
  static constexpr uint32_t kMinUsedOneIn = 8;
  // A suspended prefetch heuristic may still make one in this many of its prefetches, as a trial.
  static constexpr uint32_t kTrialEvery = 64;

  void record_prefetch(size_t reason) noexcept {
    Cell& cell = cells_[reason];
    if (cell.prefetched.fetch_add(1, std::memory_order_relaxed) + 1 < kWindow) return;
    cell.prefetched.store(kWindow / 2, std::memory_order_relaxed);
    cell.used.store(cell.used.load(std::memory_order_relaxed) / 2, std::memory_order_relaxed);
  }
  void record_use(size_t reason) noexcept { cells_[reason].used.fetch_add(1, std::memory_order_relaxed); }

  bool should_prefetch(size_t reason) noexcept {
    Cell& cell = cells_[reason];
    const uint32_t prefetched = cell.prefetched.load(std::memory_order_relaxed);
    if (prefetched < kMinSamples || cell.used.load(std::memory_order_relaxed) * kMinUsedOneIn >= prefetched) {
      return true;
    }
    return cell.skipped.fetch_add(1, std::memory_order_relaxed) % kTrialEvery == kTrialEvery - 1;
  }

 private:
  struct Cell {
    std::atomic<uint32_t> prefetched{0};
    std::atomic<uint32_t> used{0};
    std::atomic<uint32_t> skipped{0};
  };
  std::array<Cell, kReasons> cells_;
};

}  // namespace ragfs
