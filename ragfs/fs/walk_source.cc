#include "ragfs/fs/walk_source.h"

#include <utility>

namespace ragfs {

Result<WalkSource::Listings> WalkSource::prefetch_root(PathView root, WalkReach reach, WalkExtent extent) {
  if (!has_pages(reach)) return Listings();
  if (extent == WalkExtent::limited || reach == WalkReach::some_listings) return prefetch_page(root, "");
  return fs_.read_dirs_below(ctx_, root, {.max_requests = SIZE_MAX});  // the backend bounds the size of the result
}

Result<WalkSource::Listings> WalkSource::prefetch_page(PathView dir, std::string_view first_child) {
  return fs_.read_dirs_below(ctx_, dir, {.max_requests = 1, .first_child = first_child});
}

bool WalkSource::has_pages(WalkReach reach) const {
  return fs_.traits().costs.lists_subtrees && reach != WalkReach::unknown;
}

Result<WalkSource::Listings> WalkSource::prefetch_siblings(std::span<const PathView> dirs) {
  std::vector<Result<std::vector<FileInfo>>> results = fs_.read_dir_many(ctx_, dirs);
  if (!results.front()) return std::unexpected(std::move(results.front().error()));
  Listings listings;
  for (size_t i = 0; i < dirs.size(); ++i) {
    if (results[i]) listings.push_back({Path(dirs[i]), *std::move(results[i])});
  }
  return listings;
}

size_t WalkSource::max_siblings() const { return fs_.traits().costs.batched_reads ? 256 : 0; }

ReadBatching WalkSource::read_batching(const GrepOptions& options) const {
  if (fs_.traits().costs.batched_reads) return {.first_files = 64, .max_files = 64, .max_file_bytes = 64 << 10};
  if (!fs_.traits().costs.at_least(CallCost::high_latency)) return {};
  // Each file after the last match is a wasted request.
  if (options.node_limit) return {.first_files = 16, .max_files = 16, .max_file_bytes = 4 << 20};
  return {.first_files = 32, .max_files = 256, .max_file_bytes = 4 << 20};
}

}  // namespace ragfs
