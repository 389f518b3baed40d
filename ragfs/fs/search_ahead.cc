#include "ragfs/fs/search_ahead.h"

#include <algorithm>
#include <utility>

namespace ragfs {

SearchAhead::SearchAhead(FileSystem& fs, const Context& ctx, std::vector<SearchedFile> files, uint64_t most_bytes)
    : fs_(fs), ctx_(ctx), files_(std::move(files)), most_bytes_(most_bytes) {
  for (size_t i = 0; i < files_.size(); ++i) places_.emplace(files_[i].path.text(), i);
}

void SearchAhead::read_window() {
  std::vector<PathView> together;
  uint64_t bytes = 0;
  for (; next_ < files_.size() && together.size() < window_ && bytes < kMaxBytes; ++next_) {
    if (files_[next_].size > most_bytes_) continue;
    together.push_back(files_[next_].path);
    bytes += files_[next_].size;
  }
  window_ = std::min(window_ * 2, kMaxFiles);
  std::vector<Result<Bytes>> contents = fs_.read_many(ctx_, together);
  contents_.clear();  // of files that nobody asked for after all
  for (size_t i = 0; i < together.size(); ++i) contents_.emplace(together[i].text(), std::move(contents[i]));
}

std::optional<Result<Bytes>> SearchAhead::read(PathView file, uint64_t offset, uint64_t size) {
  auto known = contents_.find(file.text());
  if (known == contents_.end() && offset == 0) {
    const auto place = places_.find(file.text());
    if (place == places_.end() || place->second < next_ || files_[place->second].size > most_bytes_) return {};
    next_ = place->second;
    read_window();
    known = contents_.find(file.text());
  }
  if (known == contents_.end()) return {};
  Result<Bytes> piece = known->second;
  if (piece) piece = piece->slice(offset, size);
  if (!piece || piece->size() < size) contents_.erase(known);  // that was the end of it
  return piece;
}

}  // namespace ragfs
