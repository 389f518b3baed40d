// byte_range(): the result of FileSystem::read() for a file that is held in memory as a whole.
// Thread safety: a pure function.
#pragma once

#include <cstdint>
#include <utility>

#include "ragfs/bytes.h"

namespace ragfs {

// Returns up to `size` bytes of `file` at `offset`; `size == 0` selects the rest. A small part of a large file is
// copied, because each reader of a few bytes could otherwise keep another version of the whole file alive.
inline Bytes byte_range(Bytes file, uint64_t offset, uint64_t size) {
  constexpr uint64_t kMaxUnusedBytes = 1 << 20;
  const uint64_t file_bytes = file.size();
  Bytes range = std::move(file).slice(offset, size == 0 ? SIZE_MAX : size);
  if (file_bytes - range.size() <= kMaxUnusedBytes + range.size()) return range;
  return Bytes::copy(range.view());
}

}  // namespace ragfs
