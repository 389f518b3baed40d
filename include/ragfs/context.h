// Context: the caller's identity and rights, and how long its call may run. Deadline: the time at which a wait ends.
//
// A Context also applies to each nested call that a layer makes for the caller, on any path. An option that concerns
// one call or one path is an argument of that call instead (call_options.h).
//
// The caller creates a Context and every layer receives it by const reference. It holds inputs only; a call reports
// everything through its result. A default Context has no deadline and no restrictions.
// Thread safety: calls never modify a Context, so concurrent calls may share one.
#pragma once

#include <atomic>
#include <cstdint>
#include <limits>
#include <string>

#include "ragfs/clock.h"
#include "ragfs/path.h"

namespace ragfs {

// A point in Clock::system()'s monotonic time. A value type.
class Deadline {
 public:
  // Never expires.
  constexpr Deadline() = default;
  // A deadline relative to now. A value of 0 or less has already expired.
  static Deadline in_ms(int64_t ms) { return in_ns(ms * 1'000'000); }
  static Deadline in_ns(int64_t ns) { return Deadline(Clock::system().monotonic_ns() + ns); }
  static constexpr Deadline at_ns(int64_t monotonic_ns) { return Deadline(monotonic_ns); }
  static constexpr Deadline never() { return Deadline(); }

  bool is_never() const { return at_ns_ == kNever; }
  bool expired() const { return !is_never() && Clock::system().monotonic_ns() >= at_ns_; }
  // Returns 0 after expiry, and the largest int64_t for a deadline that never expires.
  int64_t remaining_ns() const;
  int64_t at_monotonic_ns() const { return at_ns_; }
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

// Tells running calls that their result is no longer needed. Any thread or a signal handler may request it. Final.
class Cancellation {
 public:
  void request() { is_requested_ = true; }
  bool is_requested() const { return is_requested_; }

 private:
  std::atomic<bool> is_requested_{false};
};

class IntentLock;
class LockExpiry;

// The caller's rights on message queues. They cover every call that reads a file, including copies and batches.
struct QueueAccess {
  // If false, reading the file `dequeue`, which removes a message, fails with permission_denied.
  bool may_dequeue = true;
  // Reading the file `messages` fails with too_large if the result would be larger.
  uint64_t max_listing_bytes = std::numeric_limits<uint64_t>::max();
};

// The locks under which a mutation runs. They act as a deadline that renewals extend: the backend's requests, including
// its reads, stop once a lock is lost. Set by the library; other callers leave them null. Not owned.
struct HeldLocks {
  const LockExpiry* path_expiry = nullptr;  // of the path lock, if other processes share it
  IntentLock* intent = nullptr;             // orders the mutation among those of other processes
};

// The layers that the caller opts out of. OpenViking sets these in the `ctx` argument of any call.
struct LayerBypass {
  // Read from the backend even if the object is cached. The result may still be stored in the cache.
  bool cache = false;
  // Mutate without taking the user-visible path lock. The cache still orders conflicting mutations internally.
  bool auto_pathlock = false;
};

struct Context {
  // The caller's tenant; empty if there is none.
  std::string account;
  // The lock set that must cover this call's mutations; empty if the caller holds none. The name is OpenViking's.
  std::string lease_ref;
  // The subtree that the caller is confined to; "/" means no restriction. The caller must check that the paths of the
  // call are within it. Backends only ensure that symlinks do not lead out of it.
  // It is always a path in the tree of all mounts. For a mount at /local, a backend receives the path /local/a/f as
  // /a/f, but receives the root /local/a unchanged.
  Path root;
  QueueAccess queues = {};

  // Bounds every wait made on behalf of the call.
  Deadline deadline;
  // Optional. Not owned; must outlive the call.
  const Cancellation* cancellation = nullptr;
  HeldLocks locks = {};

  LayerBypass bypass = {};

  bool is_confined() const { return !root.view().is_root(); }

  // Long operations check this between steps and fail with timeout when it returns true.
  bool should_stop() const { return deadline.expired() || (cancellation != nullptr && cancellation->is_requested()); }
};

}  // namespace ragfs
