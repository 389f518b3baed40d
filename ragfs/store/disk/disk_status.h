// DiskStatus: the lifecycle state of one disk tier. The tier's components check it before they start I/O.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/error.h"
#include "ragfs/store/disk/disk_fence.h"

namespace ragfs {

enum class DiskState : uint8_t {
  serving,
  recovering,  // serving while existing buckets are still being indexed
  suspended,   // a system call hangs; no new I/O starts until it returns
  fenced,      // out of service; only a new DiskTier can use the directory again
  closed,      // set_closing() was called; the shutdown may still be in progress
};

class DiskStatus {
 public:
  explicit DiskStatus(const DiskFence& fence) : fence_(fence) {}

  DiskState state() const;
  // True if new I/O may start: the state is serving or recovering.
  bool usable() const;
  // Returns the `unavailable` error for an operation that was rejected because the tier is not usable.
  std::unexpected<Error> unavailable() const;

  bool closing_or_fenced() const { return closing_.load() || fence_.fenced(); }
  void set_closing() { closing_.store(true); }
  // Returns true if the value changed.
  bool set_suspended(bool suspended) { return suspended_.exchange(suspended) != suspended; }

  bool recovering() const { return !recovered_.is_set(); }
  void finish_recovery() { recovered_.set(); }
  // Returns false if recovery is still running at the deadline.
  bool wait_recovered(Deadline deadline) { return recovered_.wait_until(deadline); }

 private:
  const DiskFence& fence_;
  std::atomic<bool> suspended_{false};
  std::atomic<bool> closing_{false};
  OneShotEvent recovered_;
};

}  // namespace ragfs
