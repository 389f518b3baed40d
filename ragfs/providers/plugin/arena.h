// Arena: a buddy allocator for the memory that this process shares with an engine host.
//
// It holds values in transit. A block stays allocated until the reply to its request arrives, even after a timeout,
// because the host may still write to it.
// Thread safety: all methods may be called from any thread. Only the holder of a block may access its contents.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"

namespace ragfs::engine {

class Arena {
 public:
  static constexpr uint64_t kMinBlock = 4096;
  struct Block {
    uint64_t offset = 0;
    uint64_t size = 0;
  };

  // `size_bytes` must be a power of two and at least kMinBlock. Errors: full, with errno.
  static Result<std::unique_ptr<Arena>> create(uint64_t size_bytes);
  ~Arena();
  Arena(const Arena&) = delete;
  Arena& operator=(const Arena&) = delete;

  int fd() const { return fd_; }
  char* at(uint64_t offset) const { return memory_ + offset; }

  // Allocates one block for each of `sizes`, or none at all. Waits for free space until the deadline.
  std::optional<std::vector<Block>> allocate(const std::vector<uint64_t>& sizes, Deadline deadline);
  void release(const std::vector<Block>& blocks);
  uint64_t used_bytes() const;

 private:
  static constexpr size_t kOrders = 40;
  Arena(int fd, char* memory, uint64_t size_bytes);
  static size_t order_of(uint64_t size);
  bool allocate_locked(const std::vector<uint64_t>& sizes, std::vector<Block>& out) RAGFS_REQUIRES(mutex_);
  bool allocate_one_locked(size_t order, std::vector<Block>& out) RAGFS_REQUIRES(mutex_);
  void release_locked(const Block& block) RAGFS_REQUIRES(mutex_);

  const int fd_;
  char* const memory_;
  const uint64_t size_bytes_;
  mutable Mutex mutex_;
  CondVar released_;
  std::array<std::set<uint64_t>, kOrders> free_ RAGFS_GUARDED_BY(mutex_);  // offsets, indexed by log2(size)
  uint64_t used_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs::engine
