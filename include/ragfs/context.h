// Context: what one call carries through all layers. Deadline: until when it may wait.
//
// For: the caller's account, its lock lease, its flags and its deadline. A Context is made by an interface (CLI, HTTP,
// Python) for one call and passed by const reference. Not for: configuration, or anything that outlives the call.
// Thread-safety: calls never modify a Context, so concurrent calls may share one.
#pragma once

#include <atomic>
#include <cstdint>
#include <limits>
#include <string>

#include "ragfs/clock.h"
#include "ragfs/path.h"

namespace ragfs {

// A point of Clock::system()'s monotonic time. Value type.
class Deadline {
 public:
  // Never expires.
  constexpr Deadline() = default;
  static Deadline in_ms(int64_t ms) { return in_ns(ms * 1'000'000); }
  static Deadline in_ns(int64_t ns) { return Deadline(Clock::system().monotonic_ns() + ns); }
  static constexpr Deadline at_ns(int64_t monotonic_ns) { return Deadline(monotonic_ns); }
  static constexpr Deadline never() { return Deadline(); }

  bool is_never() const { return at_ns_ == kNever; }
  bool expired() const { return !is_never() && Clock::system().monotonic_ns() >= at_ns_; }
  // Nanoseconds left; 0 when expired; the largest int64 when it never expires.
  int64_t remaining_ns() const;
  int64_t at_monotonic_ns() const { return at_ns_; }
  // The earlier of two.
  static Deadline earlier(Deadline a, Deadline b) { return a.at_ns_ < b.at_ns_ ? a : b; }

 private:
  static constexpr int64_t kNever = std::numeric_limits<int64_t>::max();
  constexpr explicit Deadline(int64_t at_ns) : at_ns_(at_ns) {}
  int64_t at_ns_ = kNever;
};

inline int64_t Deadline::remaining_ns() const {
  if (is_never()) return kNever;
  const int64_t left = at_ns_ - Clock::system().monotonic_ns();
  return left > 0 ? left : 0;
}

struct Context {
  std::string account;                 // tenant of the caller; "" where the interface has none
  std::string lease_ref;               // a path-lock lease that covers this call's mutations; "" = none
  Deadline deadline;                   // for every wait made on the call's behalf
  bool bypass_cache = false;           // read, stat, ls, exists: ask the backend; the answer may still be cached
  bool disable_auto_pathlock = false;  // mutate without taking the user path lock (the mutation lock is still taken)

  // False: a read that changes state (queuefs dequeue) fails with permission_denied.
  bool allow_destructive_reads = true;

  // The caller's root, as a path of the whole tree, also below the mount table. The interface checks that the paths of
  // a call are within it. Backends with symlinks must not follow a link out of it.
  Path root;
  bool is_confined() const { return !root.view().is_root(); }

  // Nobody asked for the answer yet: what it leaves in a cache may push out nothing that was used.
  bool reads_ahead = false;

  // True from the moment that nobody waits for the answer any more; nullptr = somebody always does. Outlives the call.
  const std::atomic<bool>* abandoned = nullptr;

  // Work that goes on for long asks this between its steps, and ends as one that ran out of time.
  bool is_over() const {
    return deadline.expired() || (abandoned != nullptr && abandoned->load(std::memory_order_relaxed));
  }
};

}  // namespace ragfs
