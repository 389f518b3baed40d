// Clock: the source of time for timeouts, expiry and measurements. Tests substitute a ManualClock.
//
// Thread safety: all methods may be called concurrently.
#pragma once

#include <atomic>
#include <cstdint>

namespace ragfs {

inline constexpr int64_t kNsPerMs = 1'000'000;
inline constexpr int64_t kNsPerSec = 1'000'000'000;

class Clock {
 public:
  virtual ~Clock() = default;
  // Nanoseconds since an arbitrary origin. Never decreases within a process.
  virtual int64_t monotonic_ns() const = 0;
  // Nanoseconds since 1970-01-01 UTC. May jump in either direction when the system time is set.
  virtual int64_t wall_ns() const = 0;

  // The operating system's clocks. The reference is valid for the lifetime of the process.
  static const Clock& system();
  // Like system(), but as of the last kernel tick: a few milliseconds behind, at about a quarter of the cost.
  static const Clock& system_coarse();
};

// A clock that moves only when it is advanced explicitly.
class ManualClock final : public Clock {
 public:
  explicit ManualClock(int64_t start_ns = 1'000'000'000) : monotonic_(start_ns), wall_(start_ns) {}
  int64_t monotonic_ns() const override { return monotonic_.load(); }
  int64_t wall_ns() const override { return wall_.load(); }
  void advance_ns(int64_t by_ns) {
    monotonic_ += by_ns;
    wall_ += by_ns;
  }
  void advance_ms(int64_t by_ms) { advance_ns(by_ms * 1'000'000); }
  // Moves only the wall clock, as an operator or NTP does. `by_ns` may be negative.
  void step_wall_ns(int64_t by_ns) { wall_ += by_ns; }

 private:
  std::atomic<int64_t> monotonic_;
  std::atomic<int64_t> wall_;
};

}  // namespace ragfs
