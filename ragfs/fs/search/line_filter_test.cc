#include "ragfs/fs/search/line_filter.h"

#include <gtest/gtest.h>

#include <random>
#include <vector>

#include "ragfs/fs/search/line_pattern.h"
#include "ragfs/fs/utf8.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

TEST(LineFilter, NeverRulesOutAMatch_SEEDED) {
  std::mt19937 random(seed_of_run());
  const auto pick = [&](const std::vector<const char*>& items) { return items[random() % items.size()]; };
  const Context ctx;
  SearchBudget budget(ctx);
  size_t matches = 0;
  for (int round = 0; round < 500 || matches <= 5'000; ++round) {
    ASSERT_LT(round, 5'000) << "too few lines match";
    std::string text;
    for (size_t count = 1 + random() % 5; count > 0; --count) {
      text +=
          pick({"a", "k", "ak", "中", ".", "\\d", "[^a]", "[é中]", "\\x{fffd}", "(a|中k|)", "(^|k|1|é|a+)", "(a?k)"});
      text += pick({"", "", "", "", "?", "*", "+", "{2}", "{1,3}", "|a"});
    }
    const LinePattern pattern = LinePattern::compile(text, round % 3 == 0).value();
    for (int i = 0; i < 50; ++i) {
      std::string line;
      for (size_t count = 1 + random() % 25; count > 0; --count) {
        line += pick({"a", "a", "k", "k", "\u212A", "中", "é", "É", "1", "٣", "\xFF", "\x80", "\xE4\xB8"});
      }
      if (!pattern.matches(lossy_utf8(line), budget)) continue;
      ++matches;
      ASSERT_LT(pattern.filter().find_candidate(line + std::string(random() % 400, '\n')), line.size())
          << text << " in " << line;
    }
  }
}

TEST(LineFilter, SkipsToTheLineOfTheMatch) {
  const std::string skipped = "a task-list of 12 缓冲 items\n" + std::string(5000, '\n');
  const std::string text = skipped + "Tasks 2026-01 缓存\nend";
  EXPECT_EQ(count_newlines(text), 5002U);
  EXPECT_EQ(count_newlines(std::string(20'001, '\n')), 20'001U);
  for (const char* pattern : {"Tasks", "(?i)tasks", R"(\d{4}-\d+)", "缓存|一致", R"(\b[A-Z]\w+ \d)", "ask.*6"}) {
    const size_t candidate = LinePattern::compile(pattern, false)->filter().find_candidate(text);
    EXPECT_EQ(start_of_line(text, candidate), skipped.size()) << pattern;
  }
}

TEST(LineFilter, AcceptsMatchesOfLargePatterns) {
  const std::string line = "x" + std::string(3000, 'a') + "y";
  for (const std::string pattern : {line.c_str(), "x(a{50}){60}y", "x(a|b|c){3000}y", "x((a?){60}){50}y"}) {
    EXPECT_LT(LinePattern::compile(pattern, false).value().filter().find_candidate(line), line.size()) << pattern;
  }
}

}  // namespace
}  // namespace ragfs
