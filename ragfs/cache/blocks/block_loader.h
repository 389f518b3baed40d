// BlockLoader: loads the blocks of large files that are not in memory, for the readers of one mount. It loads both the
// blocks that a reader needs now, and those that a sequential reader will need next (read-ahead).
//
// A *load* covers adjacent blocks of one version of a file. It takes them from the provider if it can, and fetches the
// missing ones with one backend request. Readers of the same blocks share one load (single-flight). If no worker has
// started a load yet, the reader runs it on its own thread, so a reader never waits for queued work.
//
// A read-ahead load keeps its data until a reader has read to its end, or until it has been unused for kUnusedMs. The
// reader takes the data from the load, so streaming is as fast with a small or failed cache as with a working one.
// Bounds: the loads hold BlockConfig::max_buffered_bytes(), plus one load for each calling thread.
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
  int64_t requested_at_ns = 0;  // the monotonic time of the backend request, if `used_backend` is true
};

class BlockLoader {
 public:
  explicit BlockLoader(MountCacheState& mount);
  ~BlockLoader() { stop(); }

  // Discards the running and finished loads (reads of adjacent blocks) for this version of the file, if a mutation has
  // invalidated their data. Every read must call this method before it uses any load.
  void discard_invalid(const FileBlocks& file);
  // Discards the loads that the stream has passed, which would otherwise count against the limit of all read-ahead.
  // `passed` begins where the stream began.
  void discard_skipped(const FileBlocks& file, Extent passed);
  // Starts to load the blocks of `extent` in the background, as far as BlockConfig::max_buffered_bytes() allows.
  // `stream_begin` is the offset at which the reader began to read sequentially.
  void load_ahead(const FileBlocks& file, Extent extent, uint64_t stream_begin);
  // Returns one or more blocks, starting with the one that contains `wanted.begin`.
  // Errors: stale_handle (the backend has another version), timeout, and the errors of the backend.
  Result<LoadedBlocks> next(const Context& ctx, const FileBlocks& file, Extent wanted, uint64_t stream_begin);

  // Call it if the backend ignores ranges, and sends the whole file for every request. From then on, a read is not
  // split into several requests, and nothing is loaded ahead.
  void set_ranges_ignored() { ranges_ignored_ = true; }
  // Interrupts the background threads and starts no new ones, but does not wait for them. Reads still work afterwards,
  // because each reader then loads its blocks on its own thread.
  void stop() { stop_.request(); }

 private:
  static constexpr int64_t kUnusedMs = 10'000;
  struct ExtentLoad;

  std::shared_ptr<ExtentLoad> find(const FileBlocks& file, uint64_t offset) const RAGFS_REQUIRES(mutex_);
  // Adds a load (a read of adjacent blocks) that starts at `extent.begin`. It ends at the earliest of: the end of
  // `extent`, the next multiple of BlockConfig::segment_bytes(), and the start of the next existing load. The second
  // limit does not apply after set_ranges_ignored().
  std::shared_ptr<ExtentLoad> add(const FileBlocks& file, Extent extent, uint64_t stream_begin) RAGFS_REQUIRES(mutex_);
  void remove(const std::shared_ptr<ExtentLoad>& load);
  // Finds or adds the load (a read of adjacent blocks) that contains `extent.begin`. Runs that load, or waits for the
  // thread that runs it, and returns it. Errors: timeout.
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
