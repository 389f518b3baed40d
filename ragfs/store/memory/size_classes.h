// SizeClasses: the sizes to which SlabHeap rounds up its allocations (cells). A slab is a block of equal cells.
//
// Small cells share a slab. Their sizes grow in steps of 8 bytes up to 256 bytes, then in 16 steps per doubling up to
// 1 KiB, then in 8 steps per doubling. A large cell has its own power-of-two address span, of which only the needed
// pages are resident.
//
// Thread-safety: immutable.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace ragfs {

class SizeClasses {
 public:
  // Cells up to `small_limit_bytes` are small; a class exists for every size up to `max_bytes`.
  SizeClasses(size_t small_limit_bytes, size_t max_bytes);

  size_t count() const noexcept { return sizes_.size(); }
  // The cell size of a class. For a large class, this is the size of the span.
  size_t cell_bytes(size_t index) const noexcept { return sizes_[index]; }
  bool is_large(size_t index) const noexcept { return index >= first_large_; }
  // The class for `bytes`, which must not exceed max_bytes.
  size_t index_for(size_t bytes) const noexcept;

 private:
  static constexpr size_t kDirectLimitBytes = 1024;
  std::vector<size_t> sizes_;
  size_t first_large_ = 0;
  uint8_t direct_[kDirectLimitBytes / 8 + 1] = {};  // class index by (bytes + 7) / 8
};

}  // namespace ragfs
