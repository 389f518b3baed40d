// UncheckedWrite: the last write whose derived modification time (write_times.h) no HEAD has checked yet.
//
// Such a write has not waited for its HEAD. The next write sends that HEAD beside its own PUT, so that WriteTimes still
// learns whether it may trust the derived times.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "ragfs/backends/s3/requests/write_times.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs::s3 {

class UncheckedWrite {
 public:
  struct Write {
    std::string key;
    std::string write_ids;  // as in ObjectMeta
    WriteTimes::Derived time;
  };

  // Stores `write`, and returns the previous one.
  std::optional<Write> exchange(std::optional<Write> write) {
    const ForkSafeLock lock(mutex_);
    return std::exchange(write_, std::move(write));
  }

 private:
  Mutex mutex_;
  std::optional<Write> write_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::s3
