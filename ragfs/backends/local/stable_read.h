// StableRead: proves with a single fstat, made after a read, that the file did not change during the read.
//
// The kernel sets the ctime on every change, and programs cannot set it back. A file whose ctime is more than two
// seconds older than the start of the read therefore did not change during the read. The margin is needed because some
// file systems store whole seconds, and because a long write may still be copying data after it set the ctime. The
// check is inconclusive for recently changed files and after a step of the wall clock.
//
// Valid only if file times come from this machine's clock, as on FileSystemKind::local.
// Thread-safety: an object belongs to one call.
#pragma once

#include <sys/stat.h>

#include "ragfs/clock.h"

namespace ragfs {

class StableRead {
 public:
  // Construct before the read. `clock` must outlive the object.
  explicit StableRead(const Clock& clock)
      : clock_(clock), start_wall_ns_(clock.wall_ns()), start_monotonic_ns_(clock.monotonic_ns()) {}

  // `after` is the file's status after the read. Returns false if the file may have changed.
  bool unchanged(const struct stat& after) const;

 private:
  const Clock& clock_;
  const int64_t start_wall_ns_;
  const int64_t start_monotonic_ns_;
};

}  // namespace ragfs
