// Each condition of a warm start is necessary.
#include "ragfs/cache/recovery/warm_start.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

TEST(WarmStart, RequiresMatchingRunEpochIncarnationAndClock) {
  constexpr int64_t kSecondNs = 1'000'000'000;
  constexpr int64_t kClosedAtNs = 100 * kSecondNs;
  struct Row {
    const char* name;
    uint64_t marker_run_id;
    uint64_t marker_epoch;
    StartConditions conditions;
    bool warm;
  };
  const Row rows[] = {
      {"clean shutdown", 7, 9, {7, "first", kClosedAtNs + kSecondNs}, true},
      {"another run wrote since", 7, 9, {11, "first", kClosedAtNs}, false},
      {"no last-writer record", 7, 9, {0, "first", kClosedAtNs}, false},
      {"marker of another run", 5, 9, {7, "first", kClosedAtNs}, false},
      {"marker of another epoch", 7, 3, {7, "first", kClosedAtNs}, false},
      {"provider restarted", 7, 9, {7, "second", kClosedAtNs}, false},
      {"clock set back by one second", 7, 9, {7, "first", kClosedAtNs - kSecondNs}, true},
      {"clock set back further", 7, 9, {7, "first", kClosedAtNs - kSecondNs - 1}, false},
  };
  const EpochPointer pointer{.run_id = 7, .epoch = 9};
  for (const Row& row : rows) {
    CleanMarker marker{.run_id = row.marker_run_id, .incarnation = "first"};
    marker.state.epoch = row.marker_epoch;
    marker.state.closed_at_ns = kClosedAtNs;
    EXPECT_EQ(is_warm_start(pointer, marker, row.conditions), row.warm) << row.name;
  }
}

}  // namespace
}  // namespace ragfs
