// SearchAhead: the files of a search, read side by side before their turn.
//
// For: grep over file systems where each read is a round trip. The search asks for its files in a known order; when it
// comes to one that is not there yet, that one and those after it are read with one read_many(). The first of these
// windows are small, so that a search that ends soon does not pay for many. Bounds: kMaxFiles and kMaxBytes a window.
// Not for: large files, which the search reads in parts by itself. Thread-safety: belongs to one thread.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/fs/grep.h"

namespace ragfs {

class SearchAhead {
 public:
  // `files`: as files_to_search() gives them; those larger than `most_bytes` are left out.
  SearchAhead(FileSystem& fs, const Context& ctx, std::vector<SearchedFile> files, uint64_t most_bytes);
  SearchAhead(const SearchAhead&) = delete;
  SearchAhead& operator=(const SearchAhead&) = delete;

  // A part of a file, fewer than `size` bytes at its end; nothing when it is not among those that are read ahead.
  // Errors: as FileSystem::read().
  std::optional<Result<Bytes>> read(PathView file, uint64_t offset, uint64_t size);

 private:
  static constexpr size_t kFirstFiles = 16;
  static constexpr size_t kMaxFiles = 256;
  static constexpr uint64_t kMaxBytes = uint64_t{16} << 20;

  void read_window();

  FileSystem& fs_;
  const Context& ctx_;
  const std::vector<SearchedFile> files_;
  const uint64_t most_bytes_;
  std::unordered_map<std::string_view, size_t> places_;  // in files_
  size_t next_ = 0;                                      // the first file that no window had
  size_t window_ = kFirstFiles;
  std::map<std::string_view, Result<Bytes>> contents_;  // of the last window
};

}  // namespace ragfs
