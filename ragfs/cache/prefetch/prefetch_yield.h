// PrefetchYield: what part of what was read ahead got asked for, by why it was read; and so whether to go on with it.
//
// What readers do with a tree decides whether a listing's abstracts are a good guess or a poor one. A reason whose
// objects go unread is given up but for a trial now and then, so that it comes back when readers change their habits.
// Older counts fade: it looks at the last kWindow objects or two. Thread-safety: all methods may be called from any
// thread; counts may be a few off.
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
  static constexpr uint32_t kEnough = 128;     // objects that tell something
  static constexpr uint32_t kMinPart = 8;    // one in so many has to be asked for
  static constexpr uint32_t kTrialEvery = 64;  // occasions of a reason that was given up

  void note_read(size_t reason) noexcept {
    Cell& cell = cells_[reason];
    if (cell.read.fetch_add(1, std::memory_order_relaxed) + 1 < kWindow) return;
    cell.read.store(kWindow / 2, std::memory_order_relaxed);
    cell.used.store(cell.used.load(std::memory_order_relaxed) / 2, std::memory_order_relaxed);
  }
  void note_used(size_t reason) noexcept { cells_[reason].used.fetch_add(1, std::memory_order_relaxed); }

  bool is_worth(size_t reason) noexcept {
    Cell& cell = cells_[reason];
    const uint32_t read = cell.read.load(std::memory_order_relaxed);
    if (read < kEnough || cell.used.load(std::memory_order_relaxed) * kMinPart >= read) return true;
    return cell.passed_over.fetch_add(1, std::memory_order_relaxed) % kTrialEvery == kTrialEvery - 1;
  }

 private:
  struct Cell {
    std::atomic<uint32_t> read{0};
    std::atomic<uint32_t> used{0};
    std::atomic<uint32_t> passed_over{0};
  };
  std::array<Cell, kReasons> cells_;
};

}  // namespace ragfs
