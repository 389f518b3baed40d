// Results do not depend on the provider's capabilities, nor on puts that take effect after a timeout.
#include <gtest/gtest.h>

#include <functional>

#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

struct CapabilityCase {
  const char* name;
  std::function<void(ProviderCapabilities&)> modify;
};
void PrintTo(const CapabilityCase& test_case, std::ostream* out) { *out << test_case.name; }

std::vector<CapabilityCase> capability_cases() {
  return {
      {"all", [](ProviderCapabilities&) {}},
      {"no_native_ttl", [](ProviderCapabilities& c) { c.native_ttl = false; }},
      {"no_batch_get", [](ProviderCapabilities& c) { c.batch_get = false; }},
      {"no_batch_put", [](ProviderCapabilities& c) { c.batch_put = false; }},
      {"no_atomic_put", [](ProviderCapabilities& c) { c.atomic_put = 0; }},
      {"no_zero_copy", [](ProviderCapabilities& c) { c.zero_copy = false; }},
      {"no_enumeration", [](ProviderCapabilities& c) { c.enumerates = false; }},
      {"small_values", [](ProviderCapabilities& c) { c.max_value_bytes = 160; }},
      {"one_key_a_batch", [](ProviderCapabilities& c) { c.max_batch_keys = 1; }},
      {"nothing", [](ProviderCapabilities& c) { c = ProviderCapabilities{}; }},
  };
}

class CapabilityVariants : public CacheFixture, public ::testing::WithParamInterface<CapabilityCase> {
 protected:
  void SetUp() override {
    CacheFixture::SetUp();
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    GetParam().modify(capabilities);
    provider->set_capabilities(capabilities);
    CacheCoreConfig config;
    config.default_ttl_ms = 3'600'000;
    open_over(config, {});
  }
  // Compares read, stat and read_dir with the backend, first cold and then warm.
  void expect_matches_backend(const std::string& when) {
    for (int pass = 0; pass < 2; ++pass) {
      for (const char* path : {"/", "/d", "/d/f", "/d/g", "/d/large", "/d/sub", "/d/sub/h", "/e/f", "/e/sub/h"}) {
        EXPECT_EQ(read(path), read_backend(path)) << when << " " << path;
        const auto actual = cached->stat(ctx, path_of(path));
        const auto expected = backend->stat(ctx, path_of(path));
        EXPECT_EQ(kind_of(actual), kind_of(expected)) << when << " " << path;
        if (actual && expected) {
          EXPECT_EQ(*actual, *expected) << when << " " << path;
        }
        auto entries = cached->read_dir(ctx, path_of(path));
        auto expected_entries = backend->read_dir(ctx, path_of(path));
        EXPECT_EQ(kind_of(entries), kind_of(expected_entries)) << when << " " << path;
        if (!entries || !expected_entries) continue;
        sort_entries(*entries);
        sort_entries(*expected_entries);
        EXPECT_EQ(*entries, *expected_entries) << when << " " << path;
      }
    }
  }
};

TEST_P(CapabilityVariants, ResultsMatchTheBackend) {
  put_in_backend("/d/f", "one");
  put_in_backend("/d/large", std::string(1'000, 'x'));
  put_in_backend("/d/sub/h", "below");
  expect_matches_backend("at first");
  ASSERT_TRUE(write("/d/f", "two"));
  expect_matches_backend("write");
  ASSERT_TRUE(write("/d/large", std::string(2'000, 'y')));
  expect_matches_backend("large write");
  ASSERT_TRUE(write("/d/large", "small now"));
  expect_matches_backend("small write over a large file");
  ASSERT_TRUE(cached->write(ctx, path_of("/d/f"), "+", 0, WriteFlag::append));
  expect_matches_backend("append");
  ASSERT_TRUE(cached->rename(ctx, path_of("/d/f"), path_of("/d/g")));
  expect_matches_backend("rename");
  ASSERT_TRUE(cached->rename(ctx, path_of("/d"), path_of("/e")));
  expect_matches_backend("rename of the directory");
  if (const auto swept = core->invalidation_worker().sweep(); !swept) {
    EXPECT_EQ(swept.error().code, ErrorCode::not_supported);
  }
  expect_matches_backend("sweep");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/e")));
  expect_matches_backend("remove_all");
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
  expect_matches_backend("drain");
}

INSTANTIATE_TEST_SUITE_P(OneByOne, CapabilityVariants, ::testing::ValuesIn(capability_cases()),
                         [](const auto& info) { return std::string(info.param.name); });

class UnknownPutTest : public CacheFixture {};

TEST_F(UnknownPutTest, LateWritePutIsNotServed) {
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::land_late, .times = 1});
  ASSERT_TRUE(write("/f", "first"));
  ASSERT_TRUE(cached->remove(ctx, path_of("/f")));
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
  EXPECT_EQ(provider->land_all(), 1U);
  EXPECT_EQ(read("/f"), "ERROR not_found");
  ASSERT_TRUE(write("/f", "second"));
  EXPECT_EQ(read("/f"), "second");
}

TEST_F(UnknownPutTest, LateFillPutIsNotServed) {
  put_in_backend("/f", "old");
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::land_late, .times = 1});
  EXPECT_EQ(read("/f"), "old");
  ASSERT_TRUE(cached->write(ctx, path_of("/f"), "+new", 0, WriteFlag::append));
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
  EXPECT_EQ(provider->land_all(), 1U);
  EXPECT_EQ(read("/f"), "old+new");
}

TEST_F(UnknownPutTest, LatePutAfterASweepIsNotServed) {
  put_in_backend("/d/f", "old");
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::land_late, .times = 1});
  EXPECT_EQ(read("/d/f"), "old");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  ASSERT_TRUE(core->invalidation_worker().sweep());
  EXPECT_EQ(provider->land_all(), 1U);
  EXPECT_EQ(read("/d/f"), "ERROR not_found");
}

}  // namespace
}  // namespace ragfs
