// ChunkReader: reads a file of the tree in chunks that all belong to one version of it.
//
// If the mount can only read whole files, as an encrypted one, there is a single chunk.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/file_system.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

class ChunkReader {
 public:
  // Reads `size` bytes at `offset`; `size == 0` reads to the end. Borrows its arguments.
  ChunkReader(Instance& instance, const Context& context, PathView path, uint64_t chunk_bytes, uint64_t offset = 0,
              uint64_t size = 0);

  // Returns the next chunk, which is empty at the end. Errors: those of read(); io if the file has changed.
  Result<Bytes> next();
  // Reads to the end, or to the first difference. A file that cannot be read differs.
  bool equals(const DataSource& content);

 private:
  Result<void> check_version();

  FileSystem& fs_;
  const Context& context_;
  const PathView path_;
  const uint64_t chunk_bytes_;
  const bool whole_;
  uint64_t offset_;
  uint64_t remaining_bytes_;  // UINT64_MAX or nearly so for the rest of the file
  std::optional<std::string> version_;
};

}  // namespace ragfs::cli
