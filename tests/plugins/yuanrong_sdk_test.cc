// Tests of how the plugin maps the SDK's status codes and checks its version. Needs no worker.
#include <gtest/gtest.h>

#include <map>
#include <vector>

#include "plugins/yuanrong/status.h"
#include "plugins/yuanrong/version.h"
#include "tests/plugins/engine_packages.h"
#include "tests/redis/redis_server.h"

namespace ragfs::engine_test {
namespace {

// All codes of the SDKs 0.8.1 and 0.10.1.
const std::map<int32_t, std::vector<uint32_t>> kYuanrongCodes = {
    {RAGFS_ENGINE_OK, {0}},
    {RAGFS_ENGINE_MISS, {3, 26, 2005}},
    {RAGFS_ENGINE_UNAVAILABLE,
     {8,    9,    11,   14,   16,   19,   21,   22,   23, 27, 28, 29,   30,   31,   32,   1000,
      1002, 1004, 1005, 1006, 1007, 1008, 1009, 2006, 37, 38, 39, 1011, 1012, 2007, 2008, 2009}},
    {RAGFS_ENGINE_TIMEOUT, {24, 25, 1001, 1010, 5002}},
    {RAGFS_ENGINE_INVALID_ARGUMENT, {2, 12, 17}},
    {RAGFS_ENGINE_INVALID_DATA, {20}},
    {RAGFS_ENGINE_FULL, {6, 13, 18, 34, 35, 2003}},
    {RAGFS_ENGINE_NOT_SUPPORTED, {36}},
    {RAGFS_ENGINE_EXISTS, {2004}},
    {RAGFS_ENGINE_INTERNAL, {1,    4,    5,    7,    10,   15,   33,   1003, 2000, 2001, 2002, 3000, 3001,
                             3002, 3003, 3004, 3005, 3006, 3007, 3008, 3009, 3010, 5000, 5001, 5003, 5004}},
};

TEST(YuanrongSdk, MapsEveryErrorCode) {
  for (const auto& [status, codes] : kYuanrongCodes) {
    for (const uint32_t code : codes) {
      EXPECT_EQ(yuanrong::status_of(static_cast<datasystem::StatusCode>(code)), status) << code;
    }
  }
}

TEST(YuanrongSdk, WarnsAboutOtherVersions) {
  EXPECT_EQ(yuanrong::version_warning("0.8.1", "0.8.1"), "");
  EXPECT_EQ(yuanrong::version_warning("0.10.1", "0.10.1"), "");
  EXPECT_EQ(yuanrong::version_warning("0.8.1", ""), "") << "unknown run-time version";
  EXPECT_EQ(yuanrong::version_warning("0.9.0", "0.9.0"),
            "openYuanrong's SDK is 0.9.0; only 0.8.1 and 0.10.1 have been tested");
  EXPECT_EQ(yuanrong::version_warning("0.8.1", "0.9.0"),
            "openYuanrong's SDK is 0.9.0, but the plugin was built for 0.8.1; rebuild the plugin");
}

TEST(YuanrongSdk, ReadsVersionFileNextToLibrary) {
  EXPECT_EQ(yuanrong::version_of(engine_packages() + "/yr/datasystem/lib/libdatasystem.so"), "0.10.1");
  const redis_test::TempDir dir;
  EXPECT_EQ(yuanrong::version_of(dir / "lib/libdatasystem.so"), "");
}

}  // namespace
}  // namespace ragfs::engine_test
