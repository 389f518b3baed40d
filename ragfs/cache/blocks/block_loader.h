// BlockLoader: loads blocks that are not in memory, for the readers of one mount and in front of them.
//
// A *load* covers adjacent blocks of one version. It takes them from the provider if it can, and fetches the others
// with one backend request. Readers of the same blocks share a load (single-flight). A reader runs a load itself unless
// a worker has started it, so it never waits for queued work.
//
// A load that was started ahead keeps its data until a reader has passed its end, or for kUnusedMs. Streaming is
// therefore as fast with a small or failed cache as with a working one.
// Bounds: BlockConfig::max_buffered_bytes(), plus one load for each calling thread.
// Thread-safety: all methods may be called from any thread. No lock is held while a load runs.
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/blocks/file_blocks.h"

namespace ragfs {

struct LoadedBlocks {
  std::vector<Bytes> blocks;
  bool used_backend = false;
  int64_t requested_at_ns = 0;  // the monotonic time of that backend request
};

class BlockLoader {
 public:
  explicit BlockLoader(MountCacheState& mount);
  ~BlockLoader() { stop(); }

  // Discards the loads of this version that a mutation has invalidated. A read calls it first.
  void discard_invalid(const FileBlocks& file);
  // Starts to load the blocks of `extent`, as far as the bound allows.
  // `stream_begin` is the offset at which the reader began to read sequentially.
  void load_ahead(const FileBlocks& file, Extent extent, uint64_t stream_begin);
  // Returns one or more blocks, starting with the one that contains `wanted.begin`.
  // Errors: stale_handle (the backend has another version), timeout, the backend's.
  Result<LoadedBlocks> next(const Context& ctx, const FileBlocks& file, Extent wanted, uint64_t stream_begin);

  // If the storage sends the whole file for each range, a read makes one request, and nothing is loaded ahead.
  void set_ranges_ignored() { ranges_ignored_ = true; }
  // Interrupts the workers and starts no others. Reads still work. Does not wait.
  void stop() { stop_.request(); }

 private:
  static constexpr int64_t kUnusedMs = 10'000;
  struct ExtentLoad;

  std::shared_ptr<ExtentLoad> find(const FileBlocks& file, uint64_t offset) const RAGFS_REQUIRES(mutex_);
  // Adds a load from `extent.begin` up to the end of the extent or segment, or to the next load.
  std::shared_ptr<ExtentLoad> add(const FileBlocks& file, Extent extent, uint64_t stream_begin) RAGFS_REQUIRES(mutex_);
  void remove(const std::shared_ptr<ExtentLoad>& load);
  // Returns the finished load that contains `extent.begin`. Errors: timeout.
  Result<std::shared_ptr<ExtentLoad>> join(const Context& ctx, const FileBlocks& file, Extent extent,
                                           uint64_t stream_begin);
  void run(const Context& ctx, const std::shared_ptr<ExtentLoad>& load);
  Result<LoadedBlocks> read_blocks(const Context& ctx, const ExtentLoad& load);
  std::shared_ptr<ExtentLoad> take_queued();
  void work();
  Deadline remove_unused();

  MountCacheState& mount_;
  std::atomic<bool> ranges_ignored_{false};
  Cancellation stop_;
  Mutex mutex_;
  std::vector<std::shared_ptr<ExtentLoad>> loads_ RAGFS_GUARDED_BY(mutex_);  // the oldest first
  PeriodicTask expiry_;
  ThreadPool workers_;
};

}  // namespace ragfs
