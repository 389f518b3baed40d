// GrepPrefetcher: prefetches the files of a grep in batches, for file systems where each read is a round trip.
//
// The search requests its files in a known order. When it reaches a file that has not been fetched, that file and a
// window of its successors are fetched with one read_many(). The window starts small, so that a search that ends early
// wastes little, and doubles up to kMaxWindowFiles or kMaxWindowBytes. Large files are not prefetched.
// Thread safety: belongs to one thread.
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

class GrepPrefetcher {
 public:
  // `files` is the result of files_to_search(). Files larger than `max_file_bytes` are not prefetched. `fs` and `ctx`
  // must outlive this object.
  GrepPrefetcher(FileSystem& fs, const Context& ctx, std::vector<SearchedFile> files, uint64_t max_file_bytes);
  GrepPrefetcher(const GrepPrefetcher&) = delete;
  GrepPrefetcher& operator=(const GrepPrefetcher&) = delete;

  // Returns up to `size` bytes at `offset`, or nullopt if the file is not prefetched and the caller must read it.
  // Errors: as FileSystem::read().
  std::optional<Result<Bytes>> read(PathView file, uint64_t offset, uint64_t size);

 private:
  static constexpr size_t kInitialWindowFiles = 16;
  static constexpr size_t kMaxWindowFiles = 256;
  static constexpr uint64_t kMaxWindowBytes = uint64_t{16} << 20;

  void read_window();

  FileSystem& fs_;
  const Context& ctx_;
  const std::vector<SearchedFile> files_;
  const uint64_t max_file_bytes_;
  std::unordered_map<std::string_view, size_t> index_by_path_;  // index into files_
  size_t next_ = 0;                                             // the first file after the last window
  size_t window_files_ = kInitialWindowFiles;
  std::map<std::string_view, Result<Bytes>> contents_;  // of the last window
};

}  // namespace ragfs
