#include "ragfs/fs/grep_prefetcher.h"

#include <algorithm>
#include <utility>

namespace ragfs {

GrepPrefetcher::GrepPrefetcher(FileSystem& fs, const Context& ctx, std::vector<SearchedFile> files,
                               uint64_t max_file_bytes)
    : fs_(fs), ctx_(ctx), files_(std::move(files)), max_file_bytes_(max_file_bytes) {
  for (size_t i = 0; i < files_.size(); ++i) index_by_path_.emplace(files_[i].path.text(), i);
  if (fs.traits().late_apply_bound_ms > 0) window_files_ *= 3;  // across a network, a window costs more than its files
}

void GrepPrefetcher::read_window() {
  std::vector<PathView> batch;
  uint64_t bytes = 0;
  for (; next_ < files_.size() && batch.size() < window_files_ && bytes < kMaxWindowBytes; ++next_) {
    if (files_[next_].size > max_file_bytes_) continue;
    batch.push_back(files_[next_].path);
    bytes += files_[next_].size;
  }
  window_files_ = std::min(window_files_ * 2, kMaxWindowFiles);
  std::vector<Result<Bytes>> contents = fs_.read_many(ctx_, batch);
  contents_.clear();  // drop files that the search skipped
  for (size_t i = 0; i < batch.size(); ++i) contents_.emplace(batch[i].text(), std::move(contents[i]));
}

std::optional<Result<Bytes>> GrepPrefetcher::read(PathView file, uint64_t offset, uint64_t size) {
  auto entry = contents_.find(file.text());
  // Only the first read of a file may start a window. Windows only move forward, so no file is prefetched twice.
  if (entry == contents_.end() && offset == 0) {
    const auto index = index_by_path_.find(file.text());
    if (index == index_by_path_.end() || index->second < next_ || files_[index->second].size > max_file_bytes_) {
      return {};
    }
    next_ = index->second;
    read_window();
    entry = contents_.find(file.text());
  }
  if (entry == contents_.end()) return {};
  Result<Bytes> chunk = entry->second;
  if (chunk) chunk = chunk->slice(offset, size);
  if (!chunk || chunk->size() < size) contents_.erase(entry);  // the file has been read completely, or failed
  return chunk;
}

}  // namespace ragfs
