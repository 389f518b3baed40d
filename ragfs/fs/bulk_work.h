// The batches and the threads with which work on a whole tree overlaps its requests.
//
// Thread safety: a BatchSize belongs to one thread. The functions may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"
#include "ragfs/traits.h"

namespace ragfs {

inline constexpr size_t kMaxBatchPaths = 1'024;

// Ends a batch by its paths or by its bytes. The latter bounds the memory of its transfers, and the gaps in its
// progress.
class BatchSize {
 public:
  // For a file that is transferred between `a` and `b`, or read from both.
  void add(uint64_t file_bytes, const FileSystemTraits& a, const FileSystemTraits& b) {
    const bool is_held_whole = a.costs.reads_whole || b.costs.reads_whole;
    ++paths_;
    bytes_ += is_held_whole ? file_bytes : std::min(file_bytes, kMaxBytes / kMinFiles);
  }
  bool is_full() const { return paths_ >= kMaxBatchPaths || bytes_ >= kMaxBytes; }

 private:
  static constexpr uint64_t kMaxBytes = 128 << 20;
  static constexpr uint64_t kMinFiles = 8;

  size_t paths_ = 0;
  uint64_t bytes_ = 0;
};

struct Concurrency {
  // For steps that call both.
  static Concurrency between(const FileSystemTraits& a, const FileSystemTraits& b);
  Concurrency at_most(size_t limit) const { return {std::min(max_steps, limit), running}; }

  size_t max_steps = 1;
  // Optional; not owned. Batches that count their threads here share `max_steps`, but each may always use four.
  std::atomic<size_t>* running = nullptr;
};

// A parallel_for() whose waits end when ctx.should_stop() holds.
void run_in_parallel(const Context& ctx, Concurrency concurrency, size_t count,
                     const std::function<void(size_t)>& step);

// FileSystem::remove_many() as concurrent calls of fs.remove().
std::vector<FlaggedResult<void>> remove_each(FileSystem& fs, const Context& ctx, std::span<const PathView> paths,
                                             Concurrency concurrency);

// Groups the indexes of `paths` by depth, the shallowest first. No path of a group contains another one.
std::vector<std::vector<size_t>> group_by_depth(std::span<const PathView> paths);

}  // namespace ragfs
