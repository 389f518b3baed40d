// KnownResults: says since when this process has known the present result of a read, a stat or a listing.
//
// A result that was known before a check was sent cannot show a write that this check has missed. A cached entry does
// not tell when it arrived: it has only the time before its request, and another call or process may have stored it.
// This table therefore compares the results themselves. A result that it lacks counts as new, which is always safe.
// Bounds: 16,384 slots of 24 bytes, which the first call allocates. A path replaces any other path in its slot.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "ragfs/base/random.h"
#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"

namespace ragfs {

class KnownResults {
 public:
  // Each method records a result, and returns the Clock::system().monotonic_ns() at which it was first recorded. A
  // read and a stat of the same file have the same result.
  int64_t add_file(PathView path, const FileMeta& meta);
  int64_t add_stat(PathView path, const FileInfo& info);
  int64_t add_listing(PathView path, std::span<const FileInfo> entries);
  int64_t add_listing_error(PathView path, ErrorCode code);
  // Records that a read or a stat has failed. That result is always new, because all absences of a path look alike: the
  // file may have been created and removed since the last one.
  int64_t add_error(PathView path);

 private:
  struct Slot {
    uint64_t key = 0;
    uint64_t fingerprint = 0;
    int64_t since_ns = 0;
  };

  int64_t add(PathView path, bool is_listing, uint64_t fingerprint);

  const uint64_t seed_ = random_u64();  // secret, so that users cannot construct two paths with the same key
  Mutex mutex_;
  std::vector<Slot> slots_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
