// GrowingRange: a range of offsets whose addresses are reserved on demand, in chunks that double in size.
//
// It reserves at most twice the committed size, so it also works under `ulimit -v`. As in a VirtualRange, data never
// moves, and committed addresses stay readable. A block is contiguous if it does not cross a multiple of the step.
//
// Thread-safety: grow() and committed_bytes() by one thread at a time. The other methods may be called from any thread,
// for a part whose grow() happened before the call.
#pragma once

#include <array>
#include <bit>
#include <cstddef>

#include "ragfs/store/memory/virtual_range.h"

namespace ragfs {

class GrowingRange {
 public:
  // `step_bytes` must be a power of two, and at least kHugePageBytes.
  explicit GrowingRange(size_t step_bytes) : step_shift_(std::countr_zero(step_bytes)) {}

  // Commits one more step. Returns false if the kernel has no address space or memory for it.
  bool grow(PageSize page_size);
  size_t committed_bytes() const noexcept { return committed_; }

  char* address_of(size_t offset) const noexcept;
  size_t offset_of(const void* address) const noexcept;

  // Like those of VirtualRange, for a contiguous block.
  void advise(size_t offset, size_t bytes, PageSize size) noexcept;
  void purge(size_t offset, size_t bytes) noexcept;

 private:
  static constexpr size_t kMaxChunks = 28;  // 2^48 bytes with the smallest step

  // The chunks begin at 0, 1, 2, 4, 8, ... steps.
  size_t chunk_at(size_t offset) const noexcept { return std::bit_width(offset >> step_shift_); }
  size_t begin_of(size_t chunk) const noexcept { return (size_t{1} << chunk) / 2 << step_shift_; }

  const int step_shift_;
  size_t committed_ = 0;
  std::array<VirtualRange, kMaxChunks> chunks_;
};

}  // namespace ragfs
