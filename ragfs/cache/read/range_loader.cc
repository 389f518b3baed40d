#include "ragfs/cache/read/range_loader.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/cache/blocks/block_reader.h"

namespace ragfs {
namespace {

// After a miss, a read of a range is extended by up to this many bytes, so that all of a small file can be cached.
constexpr uint64_t kMaxRangeFillBytes = 1 << 20;

// Returns the key of a flag in PathHints. The flag is set if reading more than the requested range would not get this
// file into the cache.
uint64_t unfillable_hint(const CachePath& target) { return mix64(target.absence_id() + kMaxRangeFillBytes); }

}  // namespace

// Returns the range to read from the backend after a miss. The file's size is usually unknown, and asking for it would
// cost a request. The caller's `range` is therefore extended so that it covers the whole file if the file is small, and
// whole blocks otherwise. The returned range may end before `range` does. The rest is then read with parallel requests,
// once the first reply has shown the file's version.
std::optional<ReadRange> RangeLoader::range_to_fill(const Context& ctx, const CachePath& target,
                                                    const ReadRange& range) {
  // An upper limit for offsets and sizes. No file is larger, and the sum of two such values cannot overflow.
  constexpr uint64_t kMaxBytes = uint64_t{1} << 62;
  const BlockConfig& blocks = mount_.blocks();
  const std::optional<ReadRange> unchanged = range.is_whole() ? std::optional(ReadRange()) : std::nullopt;
  if (ctx.bypass.cache || (range.is_whole() && !blocks.enabled())) return unchanged;
  const CacheDecision policy = mount_.policy().cache_policy(target.path, CacheOp::read, ctx);
  if (!policy.may_fill || range.offset >= kMaxBytes || hints_.get(unfillable_hint(target)) != 0) return unchanged;

  const uint64_t small_bytes = std::min(kMaxRangeFillBytes, policy.max_bytes);
  const CachedStat listed = target.path.is_root() ? std::nullopt : ancestors_.try_stat(target.path);
  const bool is_listed = listed && *listed;
  const bool is_large = is_listed && (*listed)->size > small_bytes;
  const bool may_be_small = !is_large && range.offset < small_bytes;
  Extent extent{range.offset, range.size == 0 ? kMaxBytes : range.offset + std::min(range.size, kMaxBytes)};
  if (may_be_small) extent = {0, std::max(extent.end, small_bytes)};
  if (!blocks.enabled()) {
    if (!may_be_small) return std::nullopt;
    return ReadRange{.size = extent.end >= kMaxBytes ? 0 : extent.end};
  }
  // Request the whole file instead of a range if a listing shows that it is small, or if it may be small and the caller
  // wants all of it. The read can then join a running prefetch of the file. This also saves a request if the file is
  // empty, because S3 rejects a range request for an empty object.
  if (may_be_small && (is_listed || range.is_whole())) return ReadRange();
  extent = extent.aligned(blocks.block_bytes);
  const uint64_t max_bytes = std::max(blocks.first_request_bytes(), policy.max_bytes);
  return ReadRange{.offset = extent.begin, .size = std::min(extent.size(), max_bytes)};
}

Result<FileContent> RangeLoader::load(const Context& ctx, const CachePath& target, const ReadRange& range) {
  const ReplyChecker::PendingRead pending = replies_.begin_read(ctx, target);
  Result<FileContent> content = read_and_fill(ctx, target, range);
  replies_.check_read(ctx, target, pending, content);
  return content;
}

Result<FileContent> RangeLoader::read_and_fill(const Context& ctx, const CachePath& target, const ReadRange& range) {
  std::optional<ReadRange> filled = range_to_fill(ctx, target, range);
  if (!filled) return read_exactly(ctx, target, range);
  filled->cached_version = range.cached_version;
  filled->is_not_directory = range.is_not_directory;
  Result<FileContent> content = fills_.read_file(ctx, mount_, target, *filled);
  const bool is_whole = range.is_whole() && filled->is_whole();
  if (content) {
    // If the version is not the expected one, ask the backend again. This call may have joined a read that began before
    // an outside change, while the caller already knows the new version.
    if (!check_expected_version(target.path, range, content->meta.version)) return read_exactly(ctx, target, range);
    if (is_whole || content->is_unchanged) return content;
    return fit_to_range(ctx, target, range, filled->offset, *std::move(content));
  }

  const ErrorCode code = content.error().code;
  // If each read asks the backend, a listing could not answer the next one, and would only cost another round trip.
  const bool wants_listing = !ctx.bypass.cache && !mount_.checks_content(target.path);
  if (code == ErrorCode::not_found && wants_listing) ancestors_.on_not_found(ctx, target);
  // A local file that grows all the time, such as a log, can fail with an I/O error if more than the requested range is
  // read, because it changes during the read. In that case, read only the requested range.
  const bool may_be_growing = code == ErrorCode::io && !mount_.backend().traits().costs.at_least(CallCost::round_trip);
  if (is_whole || !may_be_growing) return content;
  if (!mount_.blocks().enabled()) hints_.set(unfillable_hint(target), 1);
  return read_exactly(ctx, target, range);
}

Result<FileContent> RangeLoader::fit_to_range(const Context& ctx, const CachePath& target, const ReadRange& range,
                                              uint64_t filled_offset, FileContent content) {
  const uint64_t filled_bytes = content.data.size();
  content.data = content.data.slice(range.offset - filled_offset, range.size == 0 ? SIZE_MAX : range.size);
  if (content.is_cacheable() && FileBlocks::applies_to(mount_, content.meta)) {
    Result<BlockRead> rest = blocks_.read(ctx, target, range, std::move(content));
    if (rest) return std::move(rest->content);
    const bool was_replaced = rest.error().code == ErrorCode::stale_handle;
    if (was_replaced) return read_exactly(ctx, target, range);
    return std::unexpected(std::move(rest.error()));
  }

  // This file is not cached in blocks, so it can be cached only as a whole. If it is too large for that or is not
  // cacheable, remember that its later range reads should not read more than was requested.
  const uint64_t small_bytes = std::min(kMaxRangeFillBytes, mount_.policy().config().max_file_size_bytes);
  if (content.meta.size > small_bytes || !content.is_cacheable()) hints_.set(unfillable_hint(target), 1);

  const bool is_at_end = filled_offset + filled_bytes >= content.meta.size;
  const bool has_requested_size = range.size != 0 && content.data.size() >= range.size;
  if (!is_at_end && !has_requested_size) return read_exactly(ctx, target, range);
  // Copy a small result, so that it does not keep the much larger buffer of the backend read alive.
  if (content.data.size() < filled_bytes / 2) content.data = Bytes::copy(content.data.view());
  return content;
}

Result<FileContent> RangeLoader::read_exactly(const Context& ctx, const CachePath& target, const ReadRange& range) {
  return mount_.backend().read_range(ctx, target.path, range);
}

}  // namespace ragfs
