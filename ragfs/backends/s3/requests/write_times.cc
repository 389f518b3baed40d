#include "ragfs/backends/s3/requests/write_times.h"

#include "ragfs/clock.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kEdgeOfSecondNs = 10 * kNsPerMs;

// Allows for a store whose clock runs slower than this host's, by up to 200 ppm.
int64_t slowed_ns(int64_t now_ns) { return now_ns - now_ns / 5'000; }

}  // namespace

void WriteTimes::on_response(int64_t date_ns, int64_t now_ns) {
  if (date_ns == 0) return;
  // A Date far below the bound means that the clock was set back, or that the response was slow. A lost update or a
  // needless reset only lowers the bound.
  const int64_t bound_ns = earliest_ns(now_ns);
  if (date_ns > bound_ns || date_ns + 2 * kNsPerSec < bound_ns) offset_ns_ = date_ns - slowed_ns(now_ns);
}

int64_t WriteTimes::earliest_ns(int64_t now_ns) const { return offset_ns_ + slowed_ns(now_ns); }

WriteTimes::Derived WriteTimes::derive(int64_t sent_ns, int64_t date_ns, int64_t now_ns) {
  if (date_ns == 0 || sent_ns < date_ns) return {};
  if (sent_ns >= date_ns + kNsPerSec) {  // the bound was wrong
    offset_ns_ = date_ns - slowed_ns(now_ns);
    return {};
  }
  const bool is_near_edge =
      sent_ns < date_ns + kEdgeOfSecondNs || earliest_ns(now_ns) > date_ns + kNsPerSec - kEdgeOfSecondNs;
  return {.mtime_ns = date_ns, .needs_head = is_near_edge || checks_left_ > 0 || ++writes_ % kCheckOneIn == 0};
}

void WriteTimes::on_head(const Derived& derived, int64_t mtime_ns) {
  if (derived.mtime_ns == 0) return;
  if (derived.mtime_ns == mtime_ns) {
    --checks_left_;
  } else {
    checks_left_ = kChecksAfterDifference;
  }
}

}  // namespace ragfs::s3
