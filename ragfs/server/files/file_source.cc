#include "ragfs/server/files/file_source.h"

#include <utility>

namespace ragfs::server {

FileSource::FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> length)
    : context_(std::move(context)),
      timeout_ms_(services.live.request_timeout_ms),
      path_(std::move(path)),
      offset_(offset),
      remaining_bytes_(length),
      reader_(services.fs(), path_, offset, length.value_or(FileReader::kToEnd)),
      reads_whole_(services.instance.reads_whole(path_) || services.instance.is_control(path_)),
      is_remote_(services.instance.is_remote(path_)),
      large_blocks_(services.large_blocks) {
  context_.allow_destructive_reads = false;  // a dequeued message would be lost if the transfer failed
}

FileSource::~FileSource() {
  if (has_large_block_) --large_blocks_;
}

void FileSource::pin(TaggedFile file) {
  if (!file.content) return reader_.expect(std::move(file.meta));
  unsent_ = file.content->slice(offset_, remaining_bytes_.value_or(SIZE_MAX));
  remaining_bytes_ = 0;
}

uint64_t FileSource::block_bytes() {
  if (reads_whole_) return FileReader::kToEnd;
  if (is_remote_ && !has_large_block_ && remaining_bytes_.value_or(UINT64_MAX) > kPartBytes) {
    has_large_block_ = ++large_blocks_ <= kMaxLargeBlocks;
    if (!has_large_block_) --large_blocks_;
  }
  return has_large_block_ ? kLargeBlockBytes : kPartBytes;
}

Result<Bytes> FileSource::next() {
  if (unsent_.empty() && remaining_bytes_ != 0U) {
    unsent_ = Bytes();  // frees the last block first
    context_.deadline = Deadline::in_ms(timeout_ms_);
    Result<Bytes> block = reader_.next(context_, block_bytes());
    if (!block) return block;
    if (remaining_bytes_) {
      if (block->empty()) return fail(ErrorCode::io, path_.text() + ": the file is shorter than expected");
      *remaining_bytes_ -= block->size();
    }
    unsent_ = *std::move(block);
  }
  Bytes part = unsent_.slice(0, kPartBytes);
  unsent_.remove_prefix(part.size());
  return part;
}

}  // namespace ragfs::server
