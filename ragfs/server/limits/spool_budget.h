// SpoolBudget: limits the temporary files that hold large uploads and listings (base/spool.h).
//
// One token may use 3/4 of the bytes and of the files, so that its slow transfers cannot block those of others.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"

namespace ragfs::server {

class SpoolBudget {
 public:
  static constexpr uint64_t kMaxFiles = 256;  // each takes a descriptor

  explicit SpoolBudget(uint64_t max_bytes) : max_bytes_(max_bytes) {}

  uint64_t max_file_bytes() const { return token_share(max_bytes_); }
  // Returns the SpoolOptions::reserve of one file of the Caller::id `caller`. Its destruction releases the space, and
  // must precede that of this object. It fails with too_large above max_file_bytes(), otherwise with would_block.
  std::function<Result<void>(uint64_t)> reservation(size_t caller);

 private:
  struct Usage {
    uint64_t bytes = 0;
    uint64_t files = 0;
  };
  class Reservation;

  static uint64_t token_share(uint64_t limit) { return limit - limit / 4; }
  // Changes the size of a file; 0 means no file. Returns false if it would grow beyond a limit.
  bool resize(size_t caller, uint64_t old_bytes, uint64_t new_bytes);

  const uint64_t max_bytes_;
  Mutex mutex_;
  Usage total_ RAGFS_GUARDED_BY(mutex_);
  std::map<size_t, Usage> by_caller_ RAGFS_GUARDED_BY(mutex_);  // only callers with files
};

}  // namespace ragfs::server
