// Tests `ragfs tour`, which ./run uses to demonstrate the cache.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "tests/command_line/program.h"

namespace ragfs::test {
namespace {

class Tour : public CommandLineTest {
 protected:
  void SetUp() override {
    for (int i = 0; i < 40; ++i) {
      const std::string name = "docs/" + std::to_string(i % 4) + "/page" + std::to_string(i) + ".md";
      dir_.write(name, "# page " + std::to_string(i) + "\n");
    }
  }
  // Returns the path, modification time and content of every entry.
  std::string snapshot() const {
    std::string all;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(dir_.path())) {
      const auto path = std::filesystem::relative(entry.path(), dir_.path()).string();
      all += path + " " + std::to_string(entry.last_write_time().time_since_epoch().count()) + "\n";
      if (entry.is_regular_file()) all += dir_.read(path);
    }
    return all;
  }
};

TEST_F(Tour, ShowsBothPassesAndChangesNothing) {
  const std::string before = snapshot();
  const Outcome outcome = ragfs({"tour"});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  for (const char* part : {"40 files in 5 directories", "cold ", "warm ", "0.0% hits", "100.0% hits",
                           "provider embedded, breaker closed", "what to try next"}) {
    EXPECT_TRUE(contains(outcome.out, part)) << part << "\n" << outcome.out;
  }
  EXPECT_EQ(snapshot(), before);
}

TEST_F(Tour, SucceedsOnEmptyDirectory) {
  std::filesystem::remove_all(dir_.file("docs"));
  const Outcome outcome = ragfs({"tour"});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "nothing to compare")) << outcome.out;
}

TEST_F(Tour, CountsUnreadableFilesAndContinues) {
  ASSERT_EQ(::chmod(dir_.file("docs/1/page1.md").c_str(), 0), 0);
  const Outcome outcome = ragfs({"tour"}, {.as_nobody = true});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "what to try next")) << outcome.out << outcome.err;
  EXPECT_TRUE(contains(outcome.out + outcome.err, "1 file")) << outcome.out << outcome.err;
}

}  // namespace
}  // namespace ragfs::test
