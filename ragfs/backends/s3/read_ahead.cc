#include "ragfs/backends/s3/read_ahead.h"

#include <algorithm>

namespace ragfs::s3 {
namespace {

constexpr uint64_t kBlockBytes = 4ULL << 20;
constexpr uint64_t kMaxAheadBytes = 64ULL << 20;

uint64_t first_block(uint64_t size) { return std::min(size, kBlockBytes); }

}  // namespace

void ReadAhead::fill() {
  while (next_ < files_.size() && started_.size() < calls_.most_parallel() * 2) {
    const File& file = files_[next_];
    if (!started_.empty() && ahead_bytes_ + first_block(file.size) > kMaxAheadBytes) return;
    // The size may have grown since it was listed: a small file is asked for whole.
    const uint64_t asked = file.size > kBlockBytes ? kBlockBytes : 0;
    started_.push_back({next_++, calls_.start(Bucket::request_get(file.key, 0, asked))});
    ahead_bytes_ += first_block(file.size);
  }
}

Result<Bytes> ReadAhead::block(const std::string& key, uint64_t offset) {
  size_t call = 0;
  if (offset == 0) {
    while (call == 0) {
      fill();
      if (started_.empty()) break;  // a file that was not announced
      const Started first = started_.front();
      started_.pop_front();
      ahead_bytes_ -= first_block(files_[first.file].size);
      if (files_[first.file].key == key) {
        call = first.call;
      } else {
        (void)calls_.wait(first.call);
      }
    }
    fill();
  }
  if (call == 0) call = calls_.start(Bucket::request_get(key, offset, kBlockBytes));
  Result<std::optional<Bucket::Content>> content = bucket_.content_of(calls_.wait(call));
  if (!content) return std::unexpected(std::move(content.error()));
  if (!*content) return fail(ErrorCode::not_found, key);
  return std::move((*content)->data);
}

Result<Bytes> ReadAhead::read(const std::string& key, uint64_t offset, uint64_t size) {
  const bool here = key == key_ && offset >= block_offset_ && offset < block_offset_ + block_.size();
  if (!here) {
    const bool ended = key == key_ && offset == block_offset_ + block_.size() && block_.size() < kBlockBytes;
    if (ended) return Bytes();
    Result<Bytes> fresh = block(key, offset);
    if (!fresh) return fresh;
    key_ = key;
    block_offset_ = offset;
    block_ = *std::move(fresh);
  }
  return block_.slice(offset - block_offset_, size);
}

}  // namespace ragfs::s3
