#include "ragfs/cache/blocks/block_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <new>
#include <optional>
#include <utility>

namespace ragfs {
namespace {

// Collects the pieces of a range, normally without copying them. It copies them into one buffer if the caller cannot
// accept several pieces. It also copies a small range, because sharing a few bytes would keep a whole block in memory.
class RangeBuilder {
 public:
  RangeBuilder(uint64_t size, bool may_split) : size_(size), may_split_(may_split) {}

  void append(Bytes piece) {
    constexpr uint64_t kMinSharedBytes = 64 << 10;
    if (piece.empty()) return;
    if (size_ >= kMinSharedBytes && (may_split_ || piece.size() == size_)) {
      (content_.data.empty() ? content_.data : content_.more.emplace_back()) = std::move(piece);
      return;
    }
    if (!buffer_) buffer_.emplace(size_);
    std::memcpy(buffer_->data() + copied_bytes_, piece.data(), piece.size());
    copied_bytes_ += piece.size();
  }

  FileContent finish(const FileMeta& meta) && {
    if (buffer_) content_.data = std::move(*buffer_).take(copied_bytes_);
    content_.meta = meta;
    return std::move(content_);
  }

 private:
  const uint64_t size_;
  const bool may_split_;
  FileContent content_;
  std::optional<ByteBuffer> buffer_;
  uint64_t copied_bytes_ = 0;
};

}  // namespace

Result<BlockRead> BlockReader::read(const Context& ctx, const CachePath& target, const ReadRange& range,
                                    FileContent known) try {
  const BlockConfig& config = mount_.blocks();
  const FileBlocks file(mount_, tiers_, clock_, target.path, known.meta, fills_.begin_fill(target, ctx.deadline));
  Extent rest{std::min(range.offset, known.meta.size), known.meta.size};
  if (range.size != 0) rest.end = rest.begin + std::min(range.size, rest.size());
  if (known.range_ignored) loader_.set_ranges_ignored();
  loader_.discard_invalid(file);

  const Stream stream = track(file.key_hash(), rest, range.may_skip);
  const uint64_t stream_begin = stream.extent.begin;
  // The reader may still return to the parts that it has skipped last.
  const uint64_t passed_end = rest.begin - std::min(rest.begin, config.max_ahead_bytes() / 2);
  if (stream.has_gaps) loader_.discard_skipped(file, {stream_begin, passed_end});
  const uint64_t streamed_bytes = rest.begin - stream_begin;
  // Do not read ahead while a mutation of the file is running, because the next read would discard the data.
  // `file.accepts_data_of(file)` detects that case: it is false if even the data that is read now would be invalid.
  const bool reads_ahead = (stream.has_gaps || streamed_bytes > config.block_bytes / 4) && file.accepts_data_of(file) &&
                           mount_.policy().cache_policy(target.path, CacheOp::read, ctx).may_prefetch;
  const auto segment_end = [&](uint64_t offset) { return Extent{0, offset}.aligned(config.segment_bytes()).end; };
  const uint64_t ahead_bytes = stream.has_gaps ? stream.window_bytes : 2 * streamed_bytes;
  const uint64_t load_end = reads_ahead ? segment_end(rest.end + ahead_bytes) : rest.end;
  const bool is_parallel = reads_ahead || rest.end > segment_end(rest.begin + 1);
  if (reads_ahead && stream.gap_begin < rest.begin) {
    loader_.load_ahead(file, {std::max(stream.gap_begin, passed_end), segment_end(rest.end)}, stream_begin);
  }

  RangeBuilder builder(rest.size(), range.may_split);
  const auto append = [&](const Bytes& piece) {
    builder.append(piece.slice(0, rest.size()));
    rest.begin += std::min<uint64_t>(piece.size(), rest.size());
  };
  const int64_t start_ns = Clock::system().monotonic_ns();
  bool is_confirmed = !known.data.empty();
  append(std::exchange(known.data, Bytes()));
  bool waited = false;
  for (uint64_t loaded_end = 0; rest.size() != 0;) {
    const uint64_t end = std::min(load_end, segment_end(rest.begin + config.max_ahead_bytes()));
    if (is_parallel && std::exchange(loaded_end, end) != end) loader_.load_ahead(file, {rest.begin, end}, stream_begin);
    const Result<LoadedBlocks> loaded = loader_.next(ctx, file, rest, stream_begin);
    if (!loaded) return std::unexpected(on_failure(ctx, target, loaded.error()));
    const uint64_t before = rest.begin;
    for (const Bytes& block : loaded->blocks) append(block.slice(rest.begin % file.block_bytes()));
    if (loaded->used_backend) {
      waited = true;
      // Only a request that was sent during this read proves that the backend still has this version. A request that
      // was sent earlier, to read ahead, does not.
      if (loaded->requested_at_ns >= start_ns) is_confirmed = true;
    } else {
      mount_.counters().add(CacheCounter::bytes_from_cache, rest.begin - before);
    }
  }
  const Extent following{rest.end, rest.end + std::min(range.following_bytes, file.meta().size - rest.end)};
  const bool needs_version_check = !is_confirmed && !file.has_all(following, ctx.deadline);
  return BlockRead{std::move(builder).finish(file.meta()), waited, needs_version_check, is_confirmed};
} catch (const std::bad_alloc&) {
  return fail(ErrorCode::too_large, fmt::format("{}: does not fit in memory; read it in parts", target.path.text()));
}

BlockReader::Stream BlockReader::track(uint64_t key_hash, Extent read, bool may_skip) {
  const auto is_continued = [&](const Stream& stream) {
    // A read counts as sequential even if it does not start exactly where the previous reads ended. The kernel sends
    // several reads of a file in the FUSE mount at once, and they may arrive out of order.
    const uint64_t slack = std::min(2 * read.size(), 8 * mount_.blocks().block_bytes);
    return stream.key_hash == key_hash && read.begin > stream.extent.begin && read.begin + slack >= stream.extent.end &&
           read.begin <= stream.extent.end + slack;
  };
  const MutexLock lock(mutex_);
  // Only the file's latest stream may continue after a gap. Random reads would often be near one of the others.
  auto found = std::ranges::find(streams_, key_hash, &Stream::key_hash);
  const bool is_near = may_skip && found != streams_.end() && read.begin + found->window_bytes > found->position &&
                       read.begin < found->position + found->window_bytes;
  if (!is_near) found = std::find_if(streams_.begin(), streams_.end() - 1, is_continued);
  if (!is_near && !is_continued(*found)) *found = {key_hash, read};
  found->extent = {std::min(found->extent.begin, read.begin), std::max(found->extent.end, read.end)};
  found->has_gaps |= is_near && read.begin != found->position;
  found->gap_begin = is_near ? found->position : read.begin;
  found->position = read.end;
  if (may_skip) {
    found->window_bytes =
        std::min(found->window_bytes + kWindowPerReadByte * read.size(), mount_.blocks().max_ahead_bytes());
  }
  std::rotate(streams_.begin(), found, found + 1);
  return streams_.front();
}

Error BlockReader::on_failure(const Context& ctx, const CachePath& target, Error error) {
  if (error.code == ErrorCode::permission_denied) tiers_.erase_file(target, ctx.deadline);
  const bool is_gone = error.code == ErrorCode::not_found || error.code == ErrorCode::is_a_directory;
  if (!is_gone && error.code != ErrorCode::stale_handle) return error;
  tiers_.erase_file(target, ctx.deadline);  // if this fails, the next read notices the change again
  error.code = ErrorCode::stale_handle;
  return error;
}

}  // namespace ragfs
