// ReadPlan: the checked calls that one request has made and is expected to make, and the early checks for the latter.
//
// A plan belongs to the mount in which the request has read its first file, and ignores the calls of other mounts. It
// only decides which checks are sent. ClientRequest decides whether a check counts.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/read/read_patterns.h"
#include "ragfs/context.h"

namespace ragfs {

struct EarlyCheck {
  EarlyCheck(CheckedCall call_in, Deadline useless_after_in)
      : call(std::move(call_in)), useless_after(useless_after_in) {}

  // Returns true for the first caller, which must set `done`. That is the thread that sends the check, or else a caller
  // that cancels the check because no thread has started it yet.
  bool claim() { return !is_claimed.exchange(true); }
  void cancel() {
    if (claim()) done.set();
  }

  const CheckedCall call;
  const Deadline useless_after;
  std::atomic<bool> is_claimed{false};
  std::atomic<bool> was_sent{false};
  OneShotEvent done;
};

class ReadPlan {
 public:
  using Checks = std::vector<std::shared_ptr<EarlyCheck>>;

  // What a mount passes with each call. `id` is never 0, and differs in a mount that was opened again.
  struct Mount {
    uint64_t id;
    ReadPatterns* patterns;
    uint64_t label_hash;  // of the request
  };

  // Call this before `call` asks the backend itself. Returns the checks to send with it, which are those of the
  // expected calls up to the first missing path, whose absence would outdate the checks of all later calls. Checks are
  // repeated only if a result since `sent_ns()` has `outdated` them.
  Checks before_check(const Mount& mount, const CheckedCall& call, bool outdated, Deadline useless_after);
  // Call this before the checks are sent.
  void on_sending() { sent_ns_.store(Clock::system().monotonic_ns()); }
  int64_t sent_ns() const { return sent_ns_.load(); }
  // Returns the early check for `call` that no call has used yet, or nullptr.
  std::shared_ptr<EarlyCheck> find(uint64_t mount_id, PathView path, CheckedCall::Kind kind) const;
  // Records a call that has its result. Returns true if it is the first to use an early check.
  bool after_call(const Mount& mount, const CheckedCall& call, bool is_missing);

 private:
  // Begins the plan if `call` is the request's first. Returns false if the plan belongs to another mount.
  bool join(const Mount& mount, const CheckedCall& call) RAGFS_REQUIRES(mutex_);
  std::shared_ptr<EarlyCheck> take(const CheckedCall& call) RAGFS_REQUIRES(mutex_);

  std::atomic<int64_t> sent_ns_{INT64_MAX};
  mutable Mutex mutex_;
  uint64_t mount_id_ RAGFS_GUARDED_BY(mutex_) = 0;
  ReadPatterns::Prediction prediction_ RAGFS_GUARDED_BY(mutex_);
  std::vector<CheckedCall> made_ RAGFS_GUARDED_BY(mutex_);  // the first call and its followers
  Checks unused_ RAGFS_GUARDED_BY(mutex_);
  bool is_first_missing_ RAGFS_GUARDED_BY(mutex_) = false;
  bool has_asked_ RAGFS_GUARDED_BY(mutex_) = false;  // a call has asked the backend itself
  int repetitions_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
