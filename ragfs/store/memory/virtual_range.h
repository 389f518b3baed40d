// VirtualRange: a fixed reservation of virtual addresses whose pages are committed on demand.
//
// Data in the range never moves, and committed addresses stay readable, so lock-free readers can follow stale pointers.
// The reservation itself uses no memory. Committed pages are zeroed anonymous memory.
//
// Thread-safety: commit() by one thread at a time; purge() of disjoint parts from any thread.
#pragma once

#include <cstddef>

#include "ragfs/error.h"

namespace ragfs {

enum class PageSize : uint8_t {
  small,  // page_bytes(), so that only touched pages are resident
  huge,   // 2 MiB, if the system has transparent huge pages of that size
};

// The system's page size: 4 KiB, or on ARM64 also 16 or 64 KiB.
size_t page_bytes() noexcept;
inline constexpr size_t kHugePageBytes = size_t{2} << 20;

class VirtualRange {
 public:
  VirtualRange() = default;
  // `bytes` is rounded up to pages; the base is aligned to 2 MiB. Errors: full (no address space: ulimit -v).
  static Result<VirtualRange> reserve(size_t bytes);
  VirtualRange(VirtualRange&& other) noexcept;
  VirtualRange& operator=(VirtualRange&& other) noexcept;
  ~VirtualRange();

  char* base() const noexcept { return base_; }
  size_t reserved_bytes() const noexcept { return reserved_; }

  // Requests a page size for [offset, offset + bytes). Best effort.
  void advise(size_t offset, size_t bytes, PageSize size) noexcept;
  // Makes [offset, offset + bytes) readable and writable. Returns false if mprotect() fails.
  bool commit(size_t offset, size_t bytes) noexcept;
  // Releases the pages of [offset, offset + bytes), which then read as zeros. Both values must be page-aligned.
  void purge(size_t offset, size_t bytes) noexcept;

 private:
  char* base_ = nullptr;
  size_t reserved_ = 0;
  void* mapping_ = nullptr;  // includes the padding that aligns base_
  size_t mapped_ = 0;
};

}  // namespace ragfs
