// `ragfs cache verify` beside writers.
#include <gtest/gtest.h>

#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

class VerifyCache : public HookedFixture {};

TEST_F(VerifyCache, AnOutsideChangeIsAMismatchButAConcurrentMutationIsNot) {
  open_hooked({}, {});
  put_in_backend("/d/f", "data");
  EXPECT_EQ(read("/d/f"), "data");
  bool once = true;
  hooked->set_before([&](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation == "read" && std::exchange(once, false)) {
      EXPECT_TRUE(write("/d/f", "written meanwhile"));
    }
    return std::nullopt;
  });
  VerifyReport report;
  ASSERT_TRUE(cached->verify(ctx, path_of("/d/f"), report));
  EXPECT_EQ(report.mismatches, 0U);
  EXPECT_EQ(read("/d/f"), "written meanwhile");

  put_in_backend("/d/f", "edited");
  ASSERT_TRUE(cached->verify(ctx, path_of("/d/f"), report));
  EXPECT_EQ(report.mismatches, 1U);
  EXPECT_EQ(read("/d/f"), "edited");
}

}  // namespace
}  // namespace ragfs
