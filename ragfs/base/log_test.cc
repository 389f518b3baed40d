#include "ragfs/base/log.h"

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <regex>

namespace ragfs {
namespace {

class LogTest : public testing::Test {
 protected:
  void SetUp() override {
    std::string name = testing::TempDir() + "log-XXXXXX";
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    root_ = name;
  }
  void TearDown() override { std::filesystem::remove_all(root_); }
  std::string file() const { return root_ + "/ragfs.log"; }
  std::string text() const {
    std::ifstream in(file());
    return {std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  }
  std::string root_;
};

TEST_F(LogTest, FiltersEscapesAndAppendsToAPrivateFile) {
  {
    const auto log = Log::open({.level = "warn", .file = file()}).value();
    log->write(LogLevel::info, "not this");
    log->write(LogLevel::warn, "action=one");
    log->write(LogLevel::error, "action=two path=/a\nforged \x1b[31m");
  }
  EXPECT_EQ(text().find("not this"), std::string::npos);
  EXPECT_NE(text().find("Z warn action=one\n"), std::string::npos) << text();
  EXPECT_NE(text().find("error action=two path=/a\\x0aforged \\x1b[31m\n"), std::string::npos) << text();
  struct stat info = {};
  ASSERT_EQ(::stat(file().c_str(), &info), 0);
  EXPECT_EQ(info.st_mode & 0777, 0600U);
  // Opening an existing file appends to it.
  Log::open({.level = "warn", .file = file()}).value()->write(LogLevel::warn, "action=three");
  EXPECT_NE(text().find("action=one"), std::string::npos);
  EXPECT_NE(text().find("action=three"), std::string::npos);
}

TEST_F(LogTest, LinesStartWithTheTimeInUtcAndTheLevel) {
  Log::open({.level = "info", .file = file()}).value()->write(LogLevel::info, "100% {}");
  EXPECT_TRUE(std::regex_match(text(), std::regex(R"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z info 100% \{\}\n)")))
      << text();
  testing::internal::CaptureStderr();
  warn_on_stderr("program", "a\nb");
  EXPECT_TRUE(testing::internal::GetCapturedStderr().ends_with("Z warn program: a\\x0ab\n"));
}

TEST_F(LogTest, BufferedWriterDropsLinesAboveItsLimit) {
  auto writer = LogWriter::open({.file = file(), .buffer_bytes = 8}).value();
  for (const char* line : {"one", "two", "three"}) writer->write(LogLevel::info, line);
  EXPECT_EQ(text(), "");
  writer->flush();
  EXPECT_EQ(text(), "one\ntwo\n");
  EXPECT_EQ(writer->lost(), 1U);
  writer->write(LogLevel::info, "four");
  writer.reset();
  EXPECT_EQ(text(), "one\ntwo\nfour\n");
}

TEST_F(LogTest, OffWritesNothing) {
  Log::open({.level = "off", .file = file()}).value()->write(LogLevel::error, "x");
  EXPECT_EQ(text(), "");
}

TEST_F(LogTest, RateLimitsAFloodOfLines) {
  const auto log = Log::open({.level = "info", .file = file()}).value();
  for (int i = 0; i < 1'000; ++i) log->write_rate_limited(LogLevel::warn, "flood");
  const std::string all = text();
  const auto lines = std::count(all.begin(), all.end(), '\n');
  EXPECT_GE(lines, 20);
  EXPECT_LE(lines, 80) << "the loop spans at most a few one-second windows";
}

TEST_F(LogTest, LinesBelowTheLevelDoNotCountAgainstTheRateLimit) {
  const auto log = Log::open({.level = "warn", .file = file()}).value();
  for (int i = 0; i < 1'000; ++i) log->write_rate_limited(LogLevel::info, "hidden");
  log->write_rate_limited(LogLevel::warn, "shown");
  EXPECT_NE(text().find("shown"), std::string::npos);
  EXPECT_EQ(text().find("suppressed"), std::string::npos) << text();
}

TEST_F(LogTest, ReopenCreatesANewFileAfterRotation) {
  const auto log = Log::open({.level = "info", .file = file()}).value();
  log->write(LogLevel::info, "before");
  ASSERT_EQ(::rename(file().c_str(), (file() + ".1").c_str()), 0);
  ASSERT_TRUE(log->reopen());
  log->write(LogLevel::info, "after");
  EXPECT_EQ(text().find("before"), std::string::npos);
  EXPECT_NE(text().find("info after\n"), std::string::npos) << text();
  EXPECT_TRUE(Log::open({.level = "info", .file = ""}).value()->reopen()) << "reopening standard error does nothing";
}

TEST_F(LogTest, AFileThatCannotBeOpenedIsAnError) {
  EXPECT_FALSE(Log::open({.level = "info", .file = root_ + "/none/x.log"}));
}

}  // namespace
}  // namespace ragfs
