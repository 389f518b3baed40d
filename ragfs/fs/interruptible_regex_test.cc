#include "ragfs/fs/interruptible_regex.h"

#include <gtest/gtest.h>
#include <re2/re2.h>

#include <random>
#include <string>
#include <vector>

namespace ragfs {
namespace {

std::string join_random(std::mt19937& random, const std::vector<std::string>& pieces, size_t max_count) {
  std::string text;
  for (size_t count = random() % (max_count + 1); count > 0; --count) text += pieces[random() % pieces.size()];
  return text;
}

TEST(SafetyInterruptibleRegex, AgreesWithRe2) {
  // clang-format off
  const std::vector<std::string> syntax = {
      "a", "a", "b", "A", "é", "中", " ", "1", ",", "-", ".", ".", "|", "(", "(", ")", ")", ")", "(?:", "(?i:", "(?i)",
      "(?-i)", "(?s-i:", "(?P<n>", "*", "+", "?", "*?", "{2}", "{0}", "{1,}", "{0,2}", "{01}", "{,2}", "{", "}",
      "^", "$",
      "\\A", "\\z", "\\b", "\\B", "[ab]", "[^a]", "[]a]", "[", "]", "[[:alpha:]]", "[:digit:]", "\\]", "\\w", "\\S",
      "\\d", "\\p{Han}", "\\PZ", "\\x61", "\\x{e9}", "\\141", "\\0", "\\.", "\\\\", "\\Q", "\\E"};
  // clang-format on
  const std::vector<std::string> letters = {"a", "a", "b", "A", "B", "é", "É", "中", " ", "1", ".", "]", "{", {'\0'}};
  std::mt19937 random(1);  // NOLINT(cert-msc51-cpp): the same patterns each time
  const Context ctx;
  size_t outcomes[2] = {};
  size_t unsupported = 0;
  for (int round = 0; round < 10'000; ++round) {
    const std::string pattern = join_random(random, syntax, 7);
    const bool ignore_case = round % 4 == 0;
    const re2::RE2 reference((ignore_case ? "(?i)" : "") + pattern, re2::RE2::Quiet);
    if (!reference.ok()) continue;
    const auto regex = InterruptibleRegex::compile(pattern, ignore_case);
    unsupported += regex == nullptr ? 1 : 0;
    for (int i = 0; i < 20 && regex != nullptr; ++i) {
      const std::string line = join_random(random, letters, 6);
      // RE2 also finds \B between the bytes of one character.
      if (pattern.contains("\\B") && line.find_first_of("\xC3\xE4") != std::string::npos) continue;
      SearchBudget budget(ctx);
      const bool expected = re2::RE2::PartialMatch(line, reference);
      ASSERT_EQ(regex->matches(line, budget), expected) << pattern << " in " << line;
      ++outcomes[expected ? 1 : 0];
    }
  }
  EXPECT_GT(std::min(outcomes[0], outcomes[1]), 10'000U);
  EXPECT_LT(unsupported, 30U);
}

TEST(SafetyInterruptibleRegex, SurvivesClearingItsCacheAndStopsWhenCancelled) {
  std::mt19937 random(1);  // NOLINT(cert-msc51-cpp): the same text each time
  std::string line;
  while (line.size() < 50'000) line += random() % 2 == 0 ? 'a' : 'b';
  const auto regex = InterruptibleRegex::compile("^x.*a[ab]{20}c", false);
  std::atomic<bool> cancelled{false};
  const Context ctx{.cancelled = &cancelled};
  SearchBudget budget(ctx);
  const std::string matching = "x" + line + "a" + std::string(20, 'b') + "c";
  EXPECT_TRUE(regex->matches(matching, budget));
  EXPECT_FALSE(regex->matches("x" + line + std::string(21, 'b') + "c", budget));
  EXPECT_TRUE(budget.ok());
  cancelled = true;
  EXPECT_FALSE(regex->matches(matching, budget));
  EXPECT_FALSE(budget.ok());
}

}  // namespace
}  // namespace ragfs
