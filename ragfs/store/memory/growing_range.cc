#include "ragfs/store/memory/growing_range.h"

#include <cstdint>
#include <utility>

namespace ragfs {

bool GrowingRange::grow(PageSize page_size) {
  const size_t chunk = chunk_at(committed_);
  if (chunk == kMaxChunks) return false;
  if (chunks_[chunk].base() == nullptr) {
    Result<VirtualRange> reserved = VirtualRange::reserve(begin_of(chunk + 1) - begin_of(chunk));
    if (!reserved) return false;
    chunks_[chunk] = std::move(*reserved);
  }
  const size_t step_bytes = size_t{1} << step_shift_;
  if (!chunks_[chunk].commit(committed_ - begin_of(chunk), step_bytes)) return false;
  advise(committed_, step_bytes, page_size);
  committed_ += step_bytes;
  return true;
}

char* GrowingRange::address_of(size_t offset) const noexcept {
  const size_t chunk = chunk_at(offset);
  return chunks_[chunk].base() + (offset - begin_of(chunk));
}

size_t GrowingRange::offset_of(const void* address) const noexcept {
  // The search starts at the oldest chunk, so it never reads one that grow() is adding.
  for (size_t chunk = 0;; ++chunk) {
    const size_t distance = reinterpret_cast<uintptr_t>(address) - reinterpret_cast<uintptr_t>(chunks_[chunk].base());
    if (distance < chunks_[chunk].reserved_bytes()) return begin_of(chunk) + distance;
  }
}

void GrowingRange::advise(size_t offset, size_t bytes, PageSize size) noexcept {
  const size_t chunk = chunk_at(offset);
  chunks_[chunk].advise(offset - begin_of(chunk), bytes, size);
}

void GrowingRange::purge(size_t offset, size_t bytes) noexcept {
  const size_t chunk = chunk_at(offset);
  chunks_[chunk].purge(offset - begin_of(chunk), bytes);
}

}  // namespace ragfs
