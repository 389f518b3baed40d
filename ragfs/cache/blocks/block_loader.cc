#include "ragfs/cache/blocks/block_loader.h"

#include <fmt/format.h>

#include <algorithm>
#include <new>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {

struct BlockLoader::ExtentLoad {
  ExtentLoad(const FileBlocks& file_in, Extent extent_in, uint64_t stream_begin_in)
      : file(file_in), extent(extent_in), stream_begin(stream_begin_in) {}

  const FileBlocks file;
  const Extent extent;
  const uint64_t stream_begin;
  std::atomic<bool> is_ahead{false};
  std::atomic<bool> is_started{false};
  // Read-ahead data that is still unused at this time is discarded. Guarded by mutex_.
  Deadline expiry;
  OneShotEvent done;
  // The next two members do not change after `done` has been set.
  Result<LoadedBlocks> result;
  // True if loading these blocks has failed only because the thread that did it timed out or was cancelled. Other
  // readers of the blocks then try again instead of returning that error.
  bool was_abandoned = false;
};

BlockLoader::BlockLoader(MountCacheState& mount)
    : mount_(mount),
      expiry_("ragfs-block-gc", [this] { return remove_unused(); }),
      workers_({.name = "ragfs-block", .max_threads = mount.backend().traits().costs.background_requests},
               [this] { work(); }) {}

// --- The table of loads ---

std::shared_ptr<BlockLoader::ExtentLoad> BlockLoader::find(const FileBlocks& file, uint64_t offset) const {
  for (const std::shared_ptr<ExtentLoad>& load : loads_) {
    if (load->extent.contains(offset) && load->file.is_same_version(file)) return load;
  }
  return nullptr;
}

std::shared_ptr<BlockLoader::ExtentLoad> BlockLoader::add(const FileBlocks& file, Extent extent,
                                                          uint64_t stream_begin) {
  const Extent segment = Extent{extent.begin, extent.begin + 1}.aligned(mount_.blocks().segment_bytes());
  extent.end = std::min({extent.end, file.meta().size, ranges_ignored_ ? extent.end : segment.end});
  for (const std::shared_ptr<ExtentLoad>& load : loads_) {
    if (extent.contains(load->extent.begin) && load->file.is_same_version(file)) extent.end = load->extent.begin;
  }
  return loads_.emplace_back(std::make_shared<ExtentLoad>(file, extent, stream_begin));
}

void BlockLoader::remove(const std::shared_ptr<ExtentLoad>& load) {
  const MutexLock lock(mutex_);
  std::erase(loads_, load);
}

void BlockLoader::discard_invalid(const FileBlocks& file) {
  std::vector<std::shared_ptr<ExtentLoad>> loads;
  {
    const MutexLock lock(mutex_);
    loads = loads_;
  }
  for (const std::shared_ptr<ExtentLoad>& load : loads) {
    if (load->file.is_same_version(file) && !file.accepts_data_of(load->file)) remove(load);
  }
}

void BlockLoader::discard_skipped(const FileBlocks& file, Extent passed) {
  const MutexLock lock(mutex_);
  std::erase_if(loads_, [&](const std::shared_ptr<ExtentLoad>& load) {
    return load->stream_begin == passed.begin && load->extent.end <= passed.end && load->file.is_same_version(file);
  });
}

Deadline BlockLoader::remove_unused() {
  const MutexLock lock(mutex_);
  std::erase_if(loads_, [](const std::shared_ptr<ExtentLoad>& load) { return load->expiry.expired(); });
  return loads_.empty() ? Deadline::never() : Deadline::in_ms(kUnusedMs / 10);
}

// --- Readers ---

void BlockLoader::load_ahead(const FileBlocks& file, Extent extent, uint64_t stream_begin) {
  if (ranges_ignored_ || stop_.is_requested()) return;
  extent = extent.aligned(file.block_bytes());
  const MutexLock lock(mutex_);
  uint64_t buffered_bytes = 0;
  for (const std::shared_ptr<ExtentLoad>& load : loads_) buffered_bytes += load->extent.size();
  while (extent.begin < std::min(extent.end, file.meta().size)) {
    std::shared_ptr<ExtentLoad> load = find(file, extent.begin);
    if (load == nullptr && buffered_bytes < mount_.blocks().max_buffered_bytes() && !file.is_in_memory(extent.begin)) {
      load = add(file, extent, stream_begin);
      load->is_ahead = true;
      buffered_bytes += load->extent.size();
      (void)workers_.wake();  // if no worker can be started, the reader runs the load itself
      (void)expiry_.wake_at(Deadline::in_ms(kUnusedMs / 10));
    }
    if (load != nullptr) load->expiry = Deadline::in_ms(kUnusedMs);
    extent.begin = load != nullptr ? load->extent.end : extent.begin + file.block_bytes();
  }
}

Result<LoadedBlocks> BlockLoader::next(const Context& ctx, const FileBlocks& file, Extent wanted,
                                       uint64_t stream_begin) {
  const Extent blocks = wanted.aligned(file.block_bytes());
  const bool has_load = [&] {
    const MutexLock lock(mutex_);
    return find(file, blocks.begin) != nullptr;
  }();
  if (!has_load && file.is_in_memory(blocks.begin)) {
    // Count a block as used only at the reader's first access to it. Otherwise many small sequential reads within one
    // block would make it look frequently used, and protect it from eviction.
    const bool is_use = wanted.begin == blocks.begin || wanted.begin == stream_begin;
    GetResult block = file.get(blocks.begin, is_use, ctx.deadline);
    if (block && *block) return LoadedBlocks{.blocks = {**std::move(block)}};
  }
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<ExtentLoad> joined, join(ctx, file, blocks, stream_begin));
  const ExtentLoad& load = *joined;
  if (wanted.end >= load.extent.end) remove(joined);
  Result<LoadedBlocks> loaded = load.result;
  const auto skipped = static_cast<ptrdiff_t>((blocks.begin - load.extent.begin) / file.block_bytes());
  if (loaded) loaded->blocks.erase(loaded->blocks.begin(), loaded->blocks.begin() + skipped);
  return loaded;
}

Result<std::shared_ptr<BlockLoader::ExtentLoad>> BlockLoader::join(const Context& ctx, const FileBlocks& file,
                                                                   Extent extent, uint64_t stream_begin) {
  while (!ctx.should_stop() && !is_interrupted()) {
    std::shared_ptr<ExtentLoad> load;
    bool is_leader = false;
    {
      const MutexLock lock(mutex_);
      load = find(file, extent.begin);
      if (load == nullptr) load = add(file, extent, stream_begin);
      is_leader = !load->is_started.exchange(true);
    }
    if (is_leader) run(ctx, load);
    if (is_leader || (wait_interruptibly(load->done, ctx.deadline) && !load->was_abandoned)) return load;
  }
  return fail_at(ErrorCode::timeout, file.path());
}

// --- Running a load ---

void BlockLoader::run(const Context& ctx, const std::shared_ptr<ExtentLoad>& load) {
  try {
    load->result = read_blocks(ctx, *load);
  } catch (const std::bad_alloc&) {
    load->result = fail(ErrorCode::internal, "out of memory");
  }
  load->was_abandoned = !load->result && (ctx.should_stop() || is_interrupted());
  if (!load->result || !load->is_ahead) remove(load);
  load->done.set();
}

Result<LoadedBlocks> BlockLoader::read_blocks(const Context& ctx, const ExtentLoad& load) {
  const FileBlocks& file = load.file;
  LoadedBlocks loaded{.blocks = file.get_all(load.extent, ctx.deadline)};
  Extent missing;
  for (uint64_t offset = load.extent.begin; offset < load.extent.end; offset += file.block_bytes()) {
    if (!loaded.blocks[(offset - load.extent.begin) / file.block_bytes()].empty()) continue;
    if (!std::exchange(loaded.used_backend, true)) missing.begin = offset;
    missing.end = std::min(offset + file.block_bytes(), load.extent.end);
  }
  if (!loaded.used_backend) return loaded;

  loaded.requested_at_ns = Clock::system().monotonic_ns();
  RAGFS_ASSIGN_OR_RETURN(
      const FileContent content,
      mount_.backend().read_range(
          ctx, file.path(),
          {.offset = missing.begin, .size = missing.size(), .expected_version = file.meta().version}));
  if (content.data.size() != missing.size()) {
    return fail(ErrorCode::io, fmt::format("{}: the backend sent {} bytes for a range of {}; try again",
                                           file.path().text(), content.data.size(), missing.size()));
  }
  if (content.range_ignored) set_ranges_ignored();
  mount_.counters().add(CacheCounter::bytes_from_backend, missing.size());
  for (uint64_t offset = missing.begin; offset < missing.end; offset += file.block_bytes()) {
    loaded.blocks[(offset - load.extent.begin) / file.block_bytes()] =
        content.data.slice(offset - missing.begin, file.block_bytes());
  }
  const uint64_t streamed_bytes = missing.begin - std::min(missing.begin, load.stream_begin);
  file.put(missing.begin, content.data.view(), streamed_bytes, ctx.deadline);
  return loaded;
}

std::shared_ptr<BlockLoader::ExtentLoad> BlockLoader::take_queued() {
  const MutexLock lock(mutex_);
  for (const std::shared_ptr<ExtentLoad>& load : loads_) {
    if (!stop_.is_requested() && !load->is_started.exchange(true)) return load;
  }
  return nullptr;
}

void BlockLoader::work() {
  const InterruptScope until_stopped(stop_);
  while (const std::shared_ptr<ExtentLoad> load = take_queued()) run({.cancellation = &stop_}, load);
}

}  // namespace ragfs
