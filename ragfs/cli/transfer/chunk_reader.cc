#include "ragfs/cli/transfer/chunk_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace ragfs::cli {

ChunkReader::ChunkReader(Instance& instance, const Context& context, PathView path, uint64_t chunk_bytes,
                         uint64_t offset, uint64_t size)
    : fs_(instance.fs()),
      context_(context),
      path_(path),
      chunk_bytes_(chunk_bytes),
      whole_(instance.reads_whole(path)),
      offset_(offset),
      remaining_bytes_(size == 0 ? UINT64_MAX : size) {}

Result<void> ChunkReader::check_version() {
  Result<std::string> version = fs_.version(context_, path_);
  if (!version) return std::unexpected(std::move(version.error()));
  if (!version_) version_ = *version;
  if (*version == *version_) return {};
  return fail(ErrorCode::io, fmt::format("{}: changed while it was copied", path_.text()));
}

Result<Bytes> ChunkReader::next() {
  if (remaining_bytes_ == 0) return Bytes();
  if (context_.should_stop()) return fail(ErrorCode::timeout, std::string(path_.text()));
  if (whole_) {
    const uint64_t size = std::exchange(remaining_bytes_, 0);
    return fs_.read(context_, path_, offset_, size == UINT64_MAX ? 0 : size);
  }
  if (!version_) {
    if (const Result<void> recorded = check_version(); !recorded) return std::unexpected(recorded.error());
  }
  const uint64_t wanted = std::min(chunk_bytes_, remaining_bytes_);
  Result<Bytes> chunk = fs_.read(context_, path_, offset_, wanted);
  if (!chunk) return chunk;
  if (const Result<void> unchanged = check_version(); !unchanged) return std::unexpected(unchanged.error());
  offset_ += chunk->size();
  remaining_bytes_ = chunk->size() < wanted ? 0 : remaining_bytes_ - wanted;
  return chunk;
}

bool ChunkReader::equals(const DataSource& content) {
  for (uint64_t offset = 0;;) {
    const Result<Bytes> chunk = next();
    if (!chunk || chunk->size() > content.size - offset) return false;
    if (chunk->empty()) return offset == content.size;
    const Result<Bytes> expected = content.read(offset, chunk->size());
    if (!expected || *expected != *chunk) return false;
    offset += chunk->size();
  }
}

}  // namespace ragfs::cli
