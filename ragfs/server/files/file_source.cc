#include "ragfs/server/files/file_source.h"

#include <algorithm>

namespace ragfs::server {

FileSource::FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> length)
    : fs_(services.fs()),
      context_(std::move(context)),
      timeout_ms_(services.live.request_timeout_ms),
      path_(std::move(path)),
      offset_(offset),
      remaining_bytes_(length),
      reads_whole_(services.instance.reads_whole(path_) || services.instance.is_control(path_)),
      is_remote_(services.instance.is_remote(path_)),
      large_blocks_(services.large_blocks) {
  context_.allow_destructive_reads = false;  // the file is read more than once, and each read of a queue would dequeue
}

FileSource::~FileSource() {
  if (has_large_block_) --large_blocks_;
}

void FileSource::pin(TaggedFile file) {
  etag_ = std::move(file.etag);
  content_ = std::move(file.content);
  pinned_content_ = content_.has_value();
}

Result<void> FileSource::check_unchanged() {
  if (pinned_content_) return {};
  auto etag = version_etag(fs_, context_, path_);
  if (!etag) return std::unexpected(etag.error());
  if (!etag_) etag_ = *etag;
  if (*etag != *etag_) return fail(ErrorCode::io, path_.text() + ": the file changed during the transfer");
  return {};
}

Result<Bytes> FileSource::read(uint64_t size) {
  if (!reads_whole_ && !content_) return fs_.read(context_, path_, offset_, size);
  if (!content_) {
    auto content = fs_.read(context_, path_, 0, 0);
    if (!content) return content;
    content_ = *std::move(content);
  }
  return content_->slice(offset_, size);
}

uint64_t FileSource::block_bytes() {
  if (is_remote_ && !has_large_block_ && remaining_bytes_.value_or(UINT64_MAX) > kPartBytes) {
    has_large_block_ = ++large_blocks_ <= kMaxLargeBlocks;
    if (!has_large_block_) --large_blocks_;
  }
  return std::min(has_large_block_ ? kLargeBlockBytes : kPartBytes, remaining_bytes_.value_or(UINT64_MAX));
}

Result<Bytes> FileSource::next() {
  if (unsent_.empty()) {
    unsent_ = Bytes();  // frees the last block first
    Result<Bytes> block = next_block();
    if (!block || block->empty()) return block;
    unsent_ = *std::move(block);
  }
  Bytes part = unsent_.slice(0, kPartBytes);
  unsent_.remove_prefix(part.size());
  return part;
}

Result<Bytes> FileSource::next_block() {
  if (remaining_bytes_ == 0) return Bytes();
  context_.deadline = Deadline::in_ms(timeout_ms_);
  if (!etag_) {  // the first check only records the version
    if (auto checked = check_unchanged(); !checked) return std::unexpected(checked.error());
  }
  auto part = read(block_bytes());
  if (!part) return part;
  if (auto unchanged = check_unchanged(); !unchanged) return std::unexpected(unchanged.error());
  if (part->empty() && remaining_bytes_.value_or(0) > 0)
    return fail(ErrorCode::io, path_.text() + ": the file is shorter than expected");
  offset_ += part->size();
  if (remaining_bytes_) *remaining_bytes_ -= std::min<uint64_t>(*remaining_bytes_, part->size());
  return part;
}

}  // namespace ragfs::server
