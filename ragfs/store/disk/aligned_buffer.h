// AlignedBuffer: a buffer for direct I/O that can be converted to Bytes without a copy.
//
// Its size is a whole number of 4 KiB blocks. Do not use it for small, long-lived values, because each such value would
// keep a full block allocated.
//
// Thread-safety: one thread at a time. The Bytes returned by take() are immutable.
#pragma once

#include <cstddef>
#include <memory>

#include "ragfs/bytes.h"
#include "ragfs/store/disk/bucket_format.h"

namespace ragfs {

class AlignedBuffer {
 public:
  // Rounds `bytes` up to whole blocks and leaves the contents uninitialized. `alignment` is a power of two. Direct I/O
  // needs the default alignment. A buffered read can use a smaller alignment, which makes the allocation cheaper.
  // Throws std::bad_alloc.
  explicit AlignedBuffer(size_t bytes, size_t alignment = kBlockBytes);

  char* data() noexcept { return block_.get(); }
  const char* data() const noexcept { return block_.get(); }
  size_t capacity() const noexcept { return capacity_; }
  // Transfers ownership to a Bytes that covers [offset, offset + size). The buffer is empty afterwards.
  Bytes take(size_t offset, size_t size) &&;

 private:
  struct Free {
    void operator()(char* block) const noexcept;
  };
  class Owner;  // holds the block after take(), and frees it when the last Bytes is released
  std::unique_ptr<char, Free> block_;
  size_t capacity_ = 0;
};

}  // namespace ragfs
