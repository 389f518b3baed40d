// WriteTimes: derives the modification time of an object from the response to its PUT, which saves a HEAD.
//
// The cache needs that time, but the response has only a Date header. Both count whole seconds. The object was stored
// between the request and the response, so if the store's clock showed the same second at both, that is the time.
// Every earlier response gives a lower bound for the clock at the request: its Date plus the time that has passed here.
//
// This assumes that one clock sets both values, which a proxy or a cluster can violate. A HEAD therefore still checks
// the first writes, a sample of the later ones, and those near the edge of a second, where a small offset shows.
// After one difference, all writes are checked until many in a row have agreed. A wrong time never causes a stale read,
// because a version also contains the ETag.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <atomic>
#include <cstdint>

namespace ragfs::s3 {

// `date_ns` is a Date header, or 0 if there is none. `now_ns` is this host's monotonic time.
class WriteTimes {
 public:
  static constexpr int64_t kFirstChecks = 8;
  static constexpr int64_t kChecksAfterDifference = 1'024;
  static constexpr uint32_t kCheckOneIn = 64;

  struct Derived {
    int64_t mtime_ns = 0;  // 0 if the write may have spanned two seconds
    bool needs_head = true;
  };

  // Call for every response.
  void on_response(int64_t date_ns, int64_t now_ns);
  // A lower bound for the store's clock.
  int64_t earliest_ns(int64_t now_ns) const;
  // For the response to a successful PUT. `sent_ns` is earliest_ns() before its first attempt.
  Derived derive(int64_t sent_ns, int64_t date_ns, int64_t now_ns);
  // Reports the time in a HEAD that has found the written object.
  void on_head(const Derived& derived, int64_t mtime_ns);

 private:
  std::atomic<int64_t> offset_ns_{0};  // earliest_ns(0)
  std::atomic<int64_t> checks_left_{kFirstChecks};
  std::atomic<uint32_t> writes_{0};
};

}  // namespace ragfs::s3
