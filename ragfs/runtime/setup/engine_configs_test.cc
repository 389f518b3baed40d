#include "ragfs/runtime/setup/engine_configs.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "ragfs/config/loader.h"

namespace ragfs {
namespace {

class MooncakePython : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string name = (std::filesystem::temp_directory_path() / "ragfs-python-XXXXXX").string();
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    dir_ = name;
    ::unsetenv("MOONCAKE_PYTHON");
  }
  void TearDown() override {
    ::unsetenv("MOONCAKE_PYTHON");
    std::filesystem::remove_all(dir_);
  }
  std::filesystem::path dir_;
};

TEST_F(MooncakePython, PrefersConfigThenEnvironmentThenCompleteVenv) {
  const std::string host = dir_ / "release/mooncake_host.py";
  std::filesystem::create_directories(dir_ / "venv/bin");
  EXPECT_EQ(mooncake_python("", host), "python3") << "its packages are still being installed";
  std::ofstream(dir_ / "venv/requirements.sha256") << "sum";
  EXPECT_EQ(mooncake_python("", host), dir_ / "venv/bin/python3");
  ::setenv("MOONCAKE_PYTHON", "/named/python3", 1);
  EXPECT_EQ(mooncake_python("", host), "/named/python3");
  EXPECT_EQ(mooncake_python("/configured/python3", host), "/configured/python3");
  ::setenv("MOONCAKE_PYTHON", "", 1);
  EXPECT_EQ(mooncake_python("", host), dir_ / "venv/bin/python3") << "an empty variable is ignored";
}

TEST_F(MooncakePython, IsThatOfTheEnvironmentOfTheWheel) {
  std::filesystem::create_directories(dir_ / "bin");
  std::ofstream(dir_ / "bin/python3") << "";
  EXPECT_EQ(mooncake_python("", dir_ / "lib/python3.13/site-packages/ragfs/mooncake_host.py"), dir_ / "bin/python3");
}

TEST_F(MooncakePython, RunsTheHost) {
  ::setenv("MOONCAKE_PYTHON", "/named/python3", 1);
  const auto config = mooncake_engine({});
  ASSERT_TRUE(config) << config.error().message;
  ASSERT_GE(config->command.size(), 2U);
  EXPECT_EQ(config->command.end()[-2], "/named/python3");
  EXPECT_TRUE(config->command.back().ends_with("/mooncake_host.py")) << config->command.back();
}

TEST(YuanrongConfig, RejectsWriteModeAndConsistencyWithAReason) {
  const auto error_for = [](const std::string& setting) -> std::string {
    const auto config = parse_config(
        "storage:\n  agfs:\n    mounts: [{path: /, type: memfs}]\n    cache: {yuanrong: {" + setting + "}}\n",
        "t.yaml");
    return config ? "(accepted)" : config.error().message;
  };
  for (const std::string mode :
       {"NONE_L2_CACHE", "WRITE_THROUGH_L2_CACHE", "WRITE_BACK_L2_CACHE", "WRITE_BACK_L2_CACHE_EVICT"}) {
    const std::string message = error_for("write_mode: " + mode);
    EXPECT_NE(message.find("yuanrong.write_mode: is not configurable, because a full worker"), std::string::npos)
        << mode << ": " << message;
  }
  for (const std::string level : {"pram", "causal"}) {
    const std::string message = error_for("consistency: " + level);
    EXPECT_NE(message.find("yuanrong.consistency: is not configurable, because this SDK"), std::string::npos)
        << message;
  }
}

}  // namespace
}  // namespace ragfs
