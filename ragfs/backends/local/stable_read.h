// SettledRead: tells from one look at a file, after its bytes were read, that it stayed the same meanwhile.
//
// The kernel stamps every change of a file with its own clock (ctime; no program can set it back). A file whose ctime
// lies well before the read began was not changed during it. "Well": two seconds, because some file systems keep whole
// seconds and a long write may still be copying after it left its stamp. It saves the look before the read; of a file
// that changed lately, or when the clock was set meanwhile, it says nothing.
// Not for: file systems whose times another machine gives (changes_are_stamped_here).
// Thread-safety: a value of one call.
#pragma once

#include <sys/stat.h>

#include "ragfs/clock.h"
#include "ragfs/base/posix_files.h"

namespace ragfs {

class SettledRead {
 public:
  // Before the bytes are read. `clock` must outlive it.
  explicit SettledRead(const Clock& clock)
      : clock_(clock), began_ns_(clock.wall_ns()), began_monotonic_ns_(clock.monotonic_ns()) {}

  // `after`: the file's state after its bytes were read. False: it may have changed.
  bool unchanged(const struct stat& after) const;

 private:
  const Clock& clock_;
  const int64_t began_ns_;
  const int64_t began_monotonic_ns_;
};

// The file system that holds `fd` stamps changes by this machine's clock. False as well when it does not say.
bool changes_are_stamped_here(PosixFiles& files, int fd);

}  // namespace ragfs
