#include "ragfs/fs/listing_stream.h"

#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// The end of each chunk costs a few more requests. While it is read, a chunk takes about 40 MiB.
constexpr size_t kChunkRequests = 100;
// Per directory. A huge child wastes one, but a store that cannot skip keys would waste one for each child.
constexpr size_t kMaxWastedChunks = 4;

}  // namespace

Result<std::vector<FileInfo>> ListingStream::list(PathView dir) {
  if (!fs_.traits().costs.lists_subtrees) return fs_.read_dir(ctx_, dir);
  fetched_.erase(fetched_.begin(), fetched_.lower_bound(dir.text()));
  if (state_ == State::not_started) {
    RAGFS_RETURN_IF_ERROR(fetch_root(dir));
  } else if (state_ == State::in_chunks && !starts_within(dir)) {
    RAGFS_RETURN_IF_ERROR(fetch_from(dir));
  }
  const auto found = fetched_.find(dir.text());
  if (found == fetched_.end()) return fs_.read_dir(ctx_, dir);
  return std::move(fetched_.extract(found).mapped());
}

Result<void> ListingStream::fetch_root(PathView root) {
  RAGFS_RETURN_IF_ERROR(fetch(root, {.max_requests = kChunkRequests}));
  // An unsorted listing is useful only as a whole.
  if (fetched_.empty()) RAGFS_RETURN_IF_ERROR(fetch(root, {.max_requests = SIZE_MAX}));
  state_ = fetched_.contains(root.text()) ? State::complete : State::in_chunks;
  return {};
}

Result<void> ListingStream::fetch_from(PathView dir) {
  // If later directories are fetched already, a chunk of the parent would repeat them.
  const bool is_end_of_chunk = fetched_.empty();
  if (!is_end_of_chunk || wasted_chunks_.count(Path(dir.parent())) >= kMaxWastedChunks)
    return fetch(dir, {.max_requests = kChunkRequests});
  RAGFS_RETURN_IF_ERROR(fetch(dir.parent(), {.max_requests = kChunkRequests, .first_child = dir.name()}));
  if (fetched_.empty()) wasted_chunks_.emplace(dir.parent());
  return {};
}

Result<void> ListingStream::fetch(PathView dir, const ListingRange& range) {
  Result<std::vector<DirectoryListing>> listings = fs_.read_dirs_below(ctx_, dir, range);
  if (!listings) {
    // read_dir() reports an error that concerns only the path.
    const ErrorCode code = listings.error().code;
    const bool concerns_path = is_absence(code) || code == ErrorCode::permission_denied;
    return concerns_path ? Result<void>() : std::unexpected(std::move(listings.error()));
  }
  for (auto& [path, entries] : *listings) fetched_.try_emplace(path.text(), std::move(entries));
  return {};
}

bool ListingStream::starts_within(PathView dir) const {
  return !fetched_.empty() && PathView::from_normal(fetched_.begin()->first).is_within(dir);
}

}  // namespace ragfs
