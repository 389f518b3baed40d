#include "ragfs/base/time_text.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

TEST(TimeText, PrintsTheFractionAsRequested) {
  EXPECT_EQ(format_rfc3339(0), "1970-01-01T00:00:00.000000000Z");
  EXPECT_EQ(format_rfc3339(0, TimeFraction::unless_zero), "1970-01-01T00:00:00Z");
  EXPECT_EQ(format_rfc3339(1, TimeFraction::unless_zero), "1970-01-01T00:00:00.000000001Z");
  EXPECT_EQ(format_rfc3339(1, TimeFraction::never), "1970-01-01T00:00:00Z");
}

TEST(TimeText, CoversTheWholeRange) {
  EXPECT_EQ(format_rfc3339(-1), "1969-12-31T23:59:59.999999999Z");
  EXPECT_EQ(format_rfc3339(INT64_MIN), "1677-09-21T00:12:43.145224192Z");
  EXPECT_EQ(format_rfc3339(INT64_MAX), "2262-04-11T23:47:16.854775807Z");
}

}  // namespace
}  // namespace ragfs
