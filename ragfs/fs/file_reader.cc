#include "ragfs/fs/file_reader.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<Bytes> FileReader::next(const Context& ctx, uint64_t max_bytes) {
  RAGFS_ASSIGN_OR_RETURN(FileContent chunk, read(ctx, max_bytes, /*may_split=*/false));
  return std::move(chunk.data);
}

Result<FileContent> FileReader::read(const Context& ctx, uint64_t max_bytes, bool may_split) {
  if (remaining_bytes_ == 0) return FileContent();
  if (ctx.should_stop()) return fail_at(ErrorCode::timeout, path_);
  const uint64_t wanted = std::min(max_bytes, remaining_bytes_);
  ReadRange range{
      .offset = offset_, .size = wanted == kToEnd ? 0 : wanted, .may_split = may_split, .may_skip = may_skip_};
  if (meta_) {
    range.expected_version = meta_->version;
  } else {
    range.following_bytes = remaining_bytes_ - wanted;
  }
  Result<FileContent> chunk = fs_.read_range(ctx, path_, range);
  if (!chunk && chunk.error().code != ErrorCode::stale_handle) return std::unexpected(std::move(chunk.error()));
  const bool is_unversioned = meta_ && meta_->version.empty();
  if (!chunk || (is_unversioned && (chunk->meta.size != meta_->size || chunk->meta.mtime_ns != meta_->mtime_ns))) {
    return fail(ErrorCode::io, fmt::format("{}: changed while it was read; try again", path_.text()));
  }
  meta_ = chunk->meta;
  offset_ += chunk->size_bytes();
  const bool is_at_end = chunk->size_bytes() < wanted || offset_ >= meta_->size;
  remaining_bytes_ = is_at_end ? 0 : std::min(remaining_bytes_ - wanted, meta_->size - offset_);
  return chunk;
}

}  // namespace ragfs
