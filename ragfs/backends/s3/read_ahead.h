// ReadAhead: prefetches the files that one grep call will read, in the order in which it will read them.
//
// Both the number of outstanding requests and their total size are bounded. Large files are fetched in blocks.
// Thread-safety: not thread-safe.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "ragfs/backends/s3/bucket.h"

namespace ragfs::s3 {

class ReadAhead {
 public:
  struct File {
    std::string key;
    uint64_t size = 0;  // as listed
  };
  ReadAhead(const Bucket& bucket, RequestGroup group, std::vector<File> files)
      : bucket_(bucket), group_(std::move(group)), files_(std::move(files)) {}

  // Reads up to `size` bytes at `offset`; the result is empty at the end of the file. Prefetched files that the caller
  // skipped are discarded. Errors: not_found, and those of error_of() in request_group.h.
  Result<Bytes> read(const std::string& key, uint64_t offset, uint64_t size);

 private:
  struct Prefetch {
    size_t file;
    size_t request_id;
  };
  // Requests the first block of the next files, until the limit on requests or bytes is reached.
  void fill();
  // Returns the block that starts at `offset`. At offset 0, consumes the prefetches up to and including that of `key`.
  Result<Bytes> fetch_block(const std::string& key, uint64_t offset);

  const Bucket& bucket_;
  RequestGroup group_;
  const std::vector<File> files_;
  size_t next_ = 0;  // index of the first file not yet requested
  // Requests whose responses have not been consumed, in file order, and their total expected size.
  uint64_t ahead_bytes_ = 0;
  std::deque<Prefetch> started_;

  std::string key_;  // the file that block_ belongs to
  uint64_t block_offset_ = 0;
  Bytes block_;
};

}  // namespace ragfs::s3
