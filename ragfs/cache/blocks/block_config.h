// BlockConfig: how one mount divides large files into blocks, and how many of them it reads at once.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <algorithm>
#include <cstdint>

namespace ragfs {

struct BlockConfig {
  // Blocks are small, because a random read transfers a whole block, and because a remote provider must deliver a block
  // within its short timeout.
  static constexpr uint64_t kDefaultBlockBytes = 256 << 10;
  // The time that is allowed for getting one block from the provider, while other threads use the network too. The
  // provider's timeout applies to a whole request, so a request asks for at most timeout / kTimeoutPerBlockMs blocks,
  // but always for at least one.
  static constexpr int64_t kTimeoutPerBlockMs = 12;
  // One request to the provider never asks for more blocks than this, however long its timeout is. Raising the timeout
  // then gives the request more time, as a busy machine needs, instead of making the request larger.
  static constexpr int64_t kMaxBlocksPerGet = 4;

  uint64_t block_bytes = 0;  // a power of two; 0 = the mount uses no blocks
  // True in a process that runs a single command and exits. Such a process gains nothing from keeping blocks in its own
  // memory.
  bool is_short_lived = false;
  uint64_t provider_bytes = UINT64_MAX;  // the assumed capacity of the provider; UINT64_MAX = no limit
  uint64_t blocks_per_get = 1;           // the blocks per request to a provider with the capability `batch_get`

  bool enabled() const { return block_bytes != 0; }
  // The sizes in the following comments are those for kDefaultBlockBytes.
  uint64_t small_file_bytes() const { return 4 * block_bytes; }  // 1 MiB: only larger files have blocks
  // 4 MiB: a long read is split into parallel backend requests of at most this size.
  uint64_t segment_bytes() const { return 16 * block_bytes; }
  // 8 MiB: limits the range that is requested from the backend while the file's version is not known yet. If the cache
  // policy's `max_bytes` for the file is larger, that is the limit instead.
  uint64_t first_request_bytes() const { return 32 * block_bytes; }
  uint64_t max_ahead_bytes() const { return 128 * block_bytes; }     // 32 MiB: the read-ahead of one reader
  uint64_t max_buffered_bytes() const { return 256 * block_bytes; }  // 64 MiB: the read-ahead of all readers together
  // At most 256 MiB: a sequential reader stores only this many bytes of a file in a remote provider. Such a provider
  // has its own eviction policy, under which one long read might evict all other entries.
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
