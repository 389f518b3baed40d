#include "ragfs/backends/s3/requests/write_times.h"

#include <gtest/gtest.h>

#include <random>

#include "ragfs/clock.h"

namespace ragfs::s3 {
namespace {

// Simulates consecutive PUTs of about 20 ms each.
class S3WriteTimes : public ::testing::Test {
 protected:
  // Objects get their time from a clock that is `skew_ms` ahead of that of the Date header.
  void write(int count, int64_t skew_ms = 0) {
    heads = wrong_times = 0;
    for (int i = 0; i < count; ++i) {
      const int64_t sent_ns = times_.earliest_ns(advance_ns());
      const int64_t mtime_ns = store_second_ns(advance_ns() + skew_ms * kNsPerMs);
      const int64_t date_ns = store_second_ns(advance_ns());
      times_.on_response(date_ns, advance_ns());
      const WriteTimes::Derived derived = times_.derive(sent_ns, date_ns, now_ns_);
      if (derived.needs_head) {
        ++heads;
        times_.on_head(derived, mtime_ns);
      } else if (derived.mtime_ns != mtime_ns) {
        ++wrong_times;
      }
    }
  }

  int64_t store_offset_ms = 1'800'000'000'321;
  int heads = 0;
  int wrong_times = 0;

 private:
  int64_t advance_ns() { return now_ns_ += static_cast<int64_t>(random_() % 14) * kNsPerMs; }
  int64_t store_second_ns(int64_t now_ns) const {
    return (now_ns + store_offset_ms * kNsPerMs) / kNsPerSec * kNsPerSec;
  }

  WriteTimes times_;
  std::mt19937 random_{1};
  int64_t now_ns_ = 0;
};

TEST_F(S3WriteTimes, AreExactAndSaveMostHeadsEvenIfTheClockIsSet) {
  for (const int64_t step_ms : {0, 3'600'400, -7'200'700}) {
    store_offset_ms += step_ms;
    write(10'000);
    EXPECT_EQ(wrong_times, 0) << step_ms;
    EXPECT_LT(heads, 1'000) << step_ms;
  }
}

TEST_F(S3WriteTimes, AreNotUsedIfAnotherClockSetsTheDate) {
  for (const int64_t skew_ms : {1'000, -5'000, 100, -100}) {
    write(5'000, skew_ms);
    EXPECT_EQ(heads, 5'000) << skew_ms;
  }
}

TEST_F(S3WriteTimes, AreNoLongerUsedOnceTheClocksDiffer) {
  write(1'000);
  write(1'000, 2'000);
  EXPECT_LT(wrong_times, static_cast<int>(WriteTimes::kCheckOneIn));
}

}  // namespace
}  // namespace ragfs::s3
