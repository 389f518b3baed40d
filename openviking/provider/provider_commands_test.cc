#include "openviking/provider/provider_commands.h"

#include <gtest/gtest.h>

#include "tests/plugins/engine_fixture.h"

namespace ragfs::openviking {
namespace {

// The example plugin runs in a separate process and offers only the operations that every plugin has.
TEST(ProviderCommands, WorkWithMinimalPlugin) {
  const engine_test::ExampleEngine example;
  ProviderCommands commands(engine::EngineProvider::create(example.config(false)).value(), 10'000);
  ASSERT_TRUE(engine_test::eventually([&] { return commands.ping().has_value(); }));
  const std::string service = "a name that is no cache key: /{}?";
  EXPECT_TRUE(commands.set(service, "1", {.condition = Condition::absent}).value());
  EXPECT_FALSE(commands.set(service, "2", {.condition = Condition::absent}).value());
  EXPECT_EQ(commands.run({"INCRBY", service, "41"})->integer, 42);
  EXPECT_EQ(commands.get(service).value()->view(), "42");
  EXPECT_TRUE(commands.set("k", "v", {.ttl_ms = 60'000}).value());
  EXPECT_TRUE(commands.set_many(std::vector<std::pair<std::string_view, std::string_view>>{{"m", ""}}));
  const auto found = commands.get_many(std::vector<std::string_view>{"k", "none", "m"}).value();
  EXPECT_EQ(found[0]->view(), "v");
  EXPECT_FALSE(found[1]);
  EXPECT_TRUE(found[2]->empty());
  EXPECT_EQ(commands.run({"RPUSH", "list", "a", "b"})->integer, 2);
  EXPECT_EQ(commands.run({"LPOP", "list"})->text.view(), "a");
  EXPECT_EQ(commands.erase(std::vector<std::string_view>{"k", "none", "list"}).value(), 2U);
  EXPECT_FALSE(commands.get("k").value());
  EXPECT_TRUE(commands.close());
}

}  // namespace
}  // namespace ragfs::openviking
