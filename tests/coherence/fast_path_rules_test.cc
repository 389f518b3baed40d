// Non-blocking lookups use the same validation rules as blocking ones: without a rule, try_read() returns stale data.
#include <gtest/gtest.h>

#include <functional>
#include <optional>
#include <string>
#include <thread>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/fixture.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs {
namespace {

class FastPathRules : public CacheFixture {
 protected:
  // `scenario` changes the cached file and returns the result of try_read().
  void expect_stale_only_without(Rule rule, const std::function<std::string()>& scenario) {
    open_with_cached_file();
    EXPECT_EQ(scenario(), "(miss)");
    PausePoints::clear();
    open_with_cached_file();
    const RuleSwitch off(rule);
    EXPECT_EQ(scenario(), "old");
  }

  std::string try_read() {
    const std::optional<Bytes> data = cached->try_read(ctx, path_of("/d/f"));
    return data ? data->str() : "(miss)";
  }

 private:
  // Only the embedded provider supports non-blocking lookups.
  void open_with_cached_file() {
    open({}, {});
    cached.reset();
    CacheCoreConfig config;
    config.invalidation.sweep_interval_ms = 0;
    core = std::make_shared<CacheCore>(config, EmbeddedProvider::create({}).value());
    cached = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig{});
    put_in_backend("/d/f", "old");
    EXPECT_EQ(read("/d/f"), "old");
    EXPECT_EQ(try_read(), "old");
  }
};

TEST_F(FastPathRules, RejectsAnEntryOlderThanItsPathRecord) {
  expect_stale_only_without(Rule::kStampCheck, [&] {
    auto committed = PausePoints::arm("mutation.before_publish");
    std::jthread writer([&] { EXPECT_TRUE(write("/d/f", "new")); });
    EXPECT_TRUE(committed->wait_for_arrival());
    std::string result = try_read();
    committed->release();
    return result;
  });
}

TEST_F(FastPathRules, RejectsAnEntryOlderThanASubtreeRecord) {
  expect_stale_only_without(Rule::kSubtreeCheck, [&] {
    EXPECT_TRUE(cached->remove_all(ctx, path_of("/d")));
    return try_read();
  });
}

TEST_F(FastPathRules, RejectsAnEntryWithAnOpenIntent) {
  expect_stale_only_without(Rule::kBypassOpenIntent, [&] {
    std::string result;
    PausePoints::set_handler("mutation.after_backend", [&] { result = try_read(); });
    EXPECT_TRUE(write("/d/f", "new"));
    return result;
  });
}

}  // namespace
}  // namespace ragfs
