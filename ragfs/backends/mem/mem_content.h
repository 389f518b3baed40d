// MemContent: the copy-on-write content of one memfs file.
//
// read() returns immutable Bytes without copying, and later writes do not affect them. An append takes amortized
// O(appended bytes), because it writes into spare capacity beyond the range that readers hold. Copies of a MemContent
// share their buffer. Only the copy that ends at the last written byte of the buffer may append in place; every other
// modification allocates a new buffer.
//
// Thread-safety: not synchronized; the file system's lock guards it. The returned Bytes may be used without that lock.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/bytes.h"

namespace ragfs {

class MemContent {
 public:
  MemContent() = default;

  uint64_t size() const noexcept { return bytes_.size(); }
  std::string_view view() const noexcept { return bytes_.view(); }
  // `size == 0` reads to the end. An offset past the end returns no bytes.
  Bytes read(uint64_t offset, uint64_t size) const noexcept;

  // The following methods return false, and leave the content unchanged, if allocation fails.
  bool assign(std::string_view data);
  bool append(std::string_view data);
  // Writes at `offset`, filling any gap with zeros.
  bool write_at(uint64_t offset, std::string_view data);
  bool resize(uint64_t size);

 private:
  struct Buffer;
  // Allocates a buffer with the first `kept_bytes` of this content, followed by zeros up to `size`. nullptr on failure.
  Buffer* allocate(uint64_t capacity, uint64_t kept_bytes, uint64_t size) const;
  // Takes over one reference to `buffer`.
  void adopt(Buffer* buffer) noexcept;

  Bytes bytes_;  // keeps buffer_ alive
  Buffer* buffer_ = nullptr;
};

}  // namespace ragfs
