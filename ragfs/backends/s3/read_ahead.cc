#include "ragfs/backends/s3/read_ahead.h"

#include <algorithm>

namespace ragfs::s3 {
namespace {

constexpr uint64_t kBlockBytes = 4ULL << 20;
constexpr uint64_t kMaxAheadBytes = 64ULL << 20;

uint64_t first_block(uint64_t size) { return std::min(size, kBlockBytes); }

}  // namespace

// RequestGroup sends max_parallel() requests at once and queues the rest. Starting twice that number keeps a request
// queued for each one that completes.
void ReadAhead::fill() {
  while (next_ < files_.size() && started_.size() < group_.max_parallel() * 2) {
    const File& file = files_[next_];
    if (!started_.empty() && ahead_bytes_ + first_block(file.size) > kMaxAheadBytes) return;
    // A file that was listed as one block or less is requested whole (range_bytes 0). The listed size must not be used
    // as the range: the file may have grown since, and read() treats a block shorter than kBlockBytes as the last one.
    const uint64_t range_bytes = file.size > kBlockBytes ? kBlockBytes : 0;
    started_.push_back({next_++, group_.start(Bucket::get_request(file.key, 0, range_bytes))});
    ahead_bytes_ += first_block(file.size);
  }
}

Result<Bytes> ReadAhead::fetch_block(const std::string& key, uint64_t offset) {
  size_t request_id = 0;  // 0 = none; RequestGroup never issues this ID
  if (offset == 0) {
    while (request_id == 0) {
      fill();
      if (started_.empty()) break;  // the file is not in files_
      const Prefetch first = started_.front();
      started_.pop_front();
      ahead_bytes_ -= first_block(files_[first.file].size);
      if (files_[first.file].key == key) {
        request_id = first.request_id;
      } else {
        (void)group_.wait(first.request_id);  // the caller skipped this file
      }
    }
    fill();  // replaces the consumed request before this thread waits for its response
  }
  if (request_id == 0) request_id = group_.start(Bucket::get_request(key, offset, kBlockBytes));
  Result<std::optional<Bucket::Content>> content = bucket_.parse_get(group_.wait(request_id));
  if (!content) return std::unexpected(std::move(content.error()));
  if (!*content) return fail(ErrorCode::not_found, key);
  return std::move((*content)->data);
}

Result<Bytes> ReadAhead::read(const std::string& key, uint64_t offset, uint64_t size) {
  const bool buffered = key == key_ && offset >= block_offset_ && offset < block_offset_ + block_.size();
  if (!buffered) {
    // A short block is the last one of its file, so no request is needed to detect the end. After a full block,
    // the next range is requested. If it is past the end, the store answers 416 and parse_get() returns no bytes.
    const bool at_end = key == key_ && offset == block_offset_ + block_.size() && block_.size() < kBlockBytes;
    if (at_end) return Bytes();
    Result<Bytes> fetched = fetch_block(key, offset);
    if (!fetched) return fetched;
    key_ = key;
    block_offset_ = offset;
    block_ = *std::move(fetched);
  }
  return block_.slice(offset - block_offset_, size);
}

}  // namespace ragfs::s3
