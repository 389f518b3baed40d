// FileReader: reads a file in chunks that all belong to one version of it.
//
// Each chunk is one call of read_range(), which also checks the version. If the backend has no versions, the size and
// the modification time are compared instead.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>

#include "ragfs/file_system.h"

namespace ragfs {

class FileReader {
 public:
  static constexpr uint64_t kToEnd = UINT64_MAX;

  // Reads up to `size` bytes at `offset`. Borrows `fs` and `path`.
  FileReader(FileSystem& fs, PathView path, uint64_t offset = 0, uint64_t size = kToEnd)
      : fs_(fs), path_(path), offset_(offset), remaining_bytes_(size) {}

  // Reads the version that `meta` describes, instead of the one that the first next() finds.
  void expect(FileMeta meta) { meta_ = std::move(meta); }

  // Sets ReadRange::may_skip, for a caller that reads other parts of the file too.
  void allow_skips() { may_skip_ = true; }

  // Returns the next `max_bytes` bytes; fewer at the end, and then none. Pass kToEnd if the file's mount has the trait
  // `reads_whole` or `control`, so that the file is read only once.
  // Errors: those of read(); io if the file has changed.
  Result<Bytes> next(const Context& ctx, uint64_t max_bytes);
  // The same with ReadRange::may_split, which saves copying cached blocks.
  Result<FileContent> next_split(const Context& ctx, uint64_t max_bytes) { return read(ctx, max_bytes, true); }
  // Skips bytes that the caller has read by other means. Requires that as many remain.
  void skip(uint64_t bytes) {
    offset_ += bytes;
    remaining_bytes_ -= bytes;
  }

 private:
  Result<FileContent> read(const Context& ctx, uint64_t max_bytes, bool may_split);

  FileSystem& fs_;
  const PathView path_;
  uint64_t offset_;
  uint64_t remaining_bytes_;
  std::optional<FileMeta> meta_;
  bool may_skip_ = false;
};

}  // namespace ragfs
