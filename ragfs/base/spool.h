// Spool: an append-only buffer that moves to a temporary file when it outgrows its memory.
//
// It holds data of unknown size, such as an upload or a long listing, until that data is complete.
// The file is in $TMPDIR, or else in /var/tmp or /tmp. It is unlinked at once, so it disappears with the object or the
// process. It is not encrypted.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/file_io.h"
#include "ragfs/bytes.h"
#include "ragfs/error.h"

namespace ragfs {

struct SpoolOptions {
  uint64_t memory_bytes = 1 << 20;     // above this size, the buffered data is moved to the file
  uint64_t fallback_bytes = 64 << 20;  // the maximum size if no file can be created
  // Optional. Receives the size that the file is about to have, and may reject it.
  std::function<Result<void>(uint64_t file_bytes)> reserve = {};
};

class Spool {
 public:
  explicit Spool(SpoolOptions options = {}) : options_(std::move(options)) {}

  // After an error, the contents are undefined. Errors: full, io, those of SpoolOptions::reserve.
  Result<void> append(std::string_view data);
  // If there is a file, moves the buffered data to it and frees the memory. Errors: as append().
  Result<void> flush();

  uint64_t size() const { return file_bytes_ + memory_.size(); }
  bool has_file() const { return static_cast<bool>(file_); }
  // Returns up to `size` bytes at `offset`; fewer only at the end. Errors: io.
  Result<Bytes> read(uint64_t offset, uint64_t size) const;

 private:
  Result<void> create_file();
  Result<void> write(std::string_view data);
  std::unexpected<Error> file_error(int error_number) const;

  SpoolOptions options_;
  std::string directory_;
  OwnedFd file_;
  bool creation_failed_ = false;
  uint64_t file_bytes_ = 0;
  std::string memory_;  // the data that follows the contents of the file
};

}  // namespace ragfs
