// The default path of the state directory, and its check against served directories.
#include "ragfs/cache/prefetch/state_dir.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <string>

namespace ragfs {
namespace {

TEST(StateDirectory, DefaultPathFollowsXdg) {
  std::map<std::string, std::optional<std::string>> before;
  for (const char* name : {"XDG_STATE_HOME", "HOME"}) {
    const char* value = std::getenv(name);
    before[name] = value == nullptr ? std::nullopt : std::optional<std::string>(value);
  }
  (void)::setenv("HOME", "/users/somebody", 1);
  (void)::setenv("XDG_STATE_HOME", "/var/state", 1);
  EXPECT_EQ(StateDir::default_path("ns"), "/var/state/ragfs/ns");
  (void)::unsetenv("XDG_STATE_HOME");
  EXPECT_EQ(StateDir::default_path("ns"), "/users/somebody/.local/state/ragfs/ns");
  (void)::unsetenv("HOME");
  EXPECT_EQ(StateDir::default_path("ns"), "");
  for (const auto& [name, value] : before) {
    if (value) (void)::setenv(name.c_str(), value->c_str(), 1);
  }
}

TEST(StateDirectory, MustNotBeServed) {
  std::string root = ::testing::TempDir() + "state-dir-XXXXXX";
  ASSERT_NE(::mkdtemp(root.data()), nullptr);
  std::filesystem::create_directories(root + "/served/inner");
  std::filesystem::create_directory_symlink(root + "/served", root + "/link");
  EXPECT_FALSE(StateDir(root + "/served").check_outside({root + "/served"}));
  EXPECT_FALSE(StateDir(root + "/served/inner/new").check_outside({root + "/served/"}));
  EXPECT_FALSE(StateDir(root + "/link/new").check_outside({root + "/served"}));
  EXPECT_TRUE(StateDir(root + "/served-not").check_outside({root + "/served"}));
  EXPECT_TRUE(StateDir(root).check_outside({root + "/served"})) << "a parent of the served directory is allowed";
  std::filesystem::remove_all(root);
}

}  // namespace
}  // namespace ragfs
