// BlockConfig: how one mount divides large files into blocks, and how many of them it reads at once.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <algorithm>
#include <cstdint>

namespace ragfs {

struct BlockConfig {
  // A random read transfers one block, and a remote provider must deliver it within its short timeout.
  static constexpr uint64_t kDefaultBlockBytes = 256 << 10;
  // A batch of blocks has one timeout. Each block needs this much of it, while other workers use the network too.
  static constexpr int64_t kTimeoutPerBlockMs = 12;
  static constexpr int64_t kMaxBlocksPerGet = 4;  // the rest of a long timeout is a reserve for a busy machine

  uint64_t block_bytes = 0;              // a power of two; 0 = the mount uses no blocks
  bool is_short_lived = false;           // a single command, which gains nothing from blocks in its own memory
  uint64_t provider_bytes = UINT64_MAX;  // ProviderCapabilities::assumed_capacity_bytes
  uint64_t blocks_per_get = 1;           // for a provider with the capability `batch_get`

  bool enabled() const { return block_bytes != 0; }
  // The comments give the sizes for kDefaultBlockBytes.
  uint64_t small_file_bytes() const { return 4 * block_bytes; }      // 1 MiB: only larger files have blocks
  uint64_t segment_bytes() const { return 16 * block_bytes; }        // 4 MiB: one of several parallel requests
  uint64_t first_request_bytes() const { return 32 * block_bytes; }  // 8 MiB: while the version is unknown
  uint64_t max_ahead_bytes() const { return 128 * block_bytes; }     // 32 MiB: in front of one reader
  uint64_t max_buffered_bytes() const { return 256 * block_bytes; }  // 64 MiB: in front of all readers
  // 256 MiB: a sequential reader stores no more in a remote provider, whose eviction may not resist scans.
  uint64_t sequential_cutoff_bytes() const { return std::min(1024 * block_bytes, provider_bytes / 4); }
};

// The bytes of a file from `begin` up to, but excluding, `end`.
struct Extent {
  uint64_t begin = 0;
  uint64_t end = 0;

  uint64_t size() const { return end - begin; }
  bool contains(uint64_t offset) const { return begin <= offset && offset < end; }
  // The smallest extent around this one whose ends are multiples of `unit`.
  Extent aligned(uint64_t unit) const { return {begin / unit * unit, (end + unit - 1) / unit * unit}; }
};

}  // namespace ragfs
