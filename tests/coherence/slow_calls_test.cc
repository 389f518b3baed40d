// Each slow backend call is reported once, with its path and error.
#include <gtest/gtest.h>

#include "examples/custom_backend.h"
#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

class SlowReadBackend final : public example::MapBackend {
 public:
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override {
    const Deadline busy = Deadline::in_ms(3);
    while (!busy.expired()) {
    }
    return MapBackend::read(ctx, path, range);
  }
};

class SlowCallsTest : public HookedFixture {
 protected:
  void open_with(int64_t threshold_ns) {
    SlowCalls slow_calls;
    slow_calls.threshold_ns = threshold_ns;
    slow_calls.on_slow_call = [this](std::string_view operation, PathView path, int64_t took_ns, const Error* error) {
      reported.push_back(std::string(operation) + " " + std::string(path.text()) + " " +
                         (error ? std::string(kind_name(error->code)) : "ok"));
      EXPECT_GE(took_ns, 2'000'000);
    };
    cached.reset();
    core.reset();
    backend = std::make_shared<BackendFileSystem>(std::make_shared<SlowReadBackend>(), slow_calls);
    open_over({}, {}, Clock::system());
    put_in_backend("/d/f", "data");
    reported.clear();
  }
  std::vector<std::string> reported;
};

TEST_F(SlowCallsTest, ReportsSlowMissesButNotHits) {
  open_with(2'000'000);
  EXPECT_EQ(read("/d/f"), "data");
  for (int i = 0; i < 10; ++i) EXPECT_EQ(read("/d/f"), "data");
  EXPECT_EQ(read("/d/none"), "ERROR not_found");
  EXPECT_EQ(reported, (std::vector<std::string>{"read /d/f ok", "read /d/none not_found"}));
}

TEST_F(SlowCallsTest, ReportsAWalkOfTheBackend) {
  open_with(2'000'000);
  ASSERT_TRUE(cached->grep(ctx, path_of("/d"), {.pattern = "data"}, [](GrepMatch&&) { return true; }));
  ASSERT_FALSE(reported.empty());
  EXPECT_EQ(reported.back(), "grep /d ok");
}

TEST_F(SlowCallsTest, ReportsNothingWithoutAThreshold) {
  open_with(0);
  EXPECT_EQ(read("/d/f"), "data");
  EXPECT_TRUE(reported.empty());
}

}  // namespace
}  // namespace ragfs
