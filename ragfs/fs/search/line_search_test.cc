#include "ragfs/fs/search/line_search.h"

#include <gtest/gtest.h>

#include <random>
#include <string>
#include <vector>

#include "tests/support/seed.h"

namespace ragfs {
namespace {

// Feeds `text` in chunks of `chunk_bytes` and returns one string per match.
std::vector<std::string> search_text(const std::string& pattern, const LineSearchOptions& options,
                                     const std::string& text, size_t chunk_bytes, uint64_t max_matches) {
  const auto compiled = LinePattern::compile(pattern, false);
  std::vector<std::string> all;
  const GrepSink sink = [&](GrepMatch&& match) {
    std::string formatted = std::to_string(match.line) + ":" + match.content;
    for (const GrepLine& line : match.before) formatted += " <" + std::to_string(line.line) + line.content;
    for (const GrepLine& line : match.after) formatted += " >" + std::to_string(line.line) + line.content;
    all.push_back(std::move(formatted));
    return true;
  };
  const Context ctx;
  SearchBudget budget(ctx);
  LineSearch search(*compiled, options, "f", max_matches, sink, budget);
  for (size_t offset = 0; offset < text.size(); offset += chunk_bytes) {
    if (!search.feed(std::string_view(text).substr(offset, chunk_bytes))) break;
  }
  search.finish();
  return all;
}

TEST(LineSearch, ALargeChunkGivesTheMatchesOfSmallOnes) {
  std::string text;
  for (size_t line = 0; line < 3'000; ++line) {
    text += std::string(line % 700 == 1 ? 40'000 : line % 131, 'x') + (line % 7 == 1 ? "needle\n" : "\n");
  }
  for (const uint64_t context : {0, 2}) {
    const LineSearchOptions options{context, context, true, false};
    const auto matches = search_text("needle", options, text, text.size(), UINT64_MAX);
    EXPECT_EQ(matches.size(), 429U);
    EXPECT_EQ(matches, search_text("needle", options, text, 50, UINT64_MAX));
  }
}

// The added alternative never matches, but it has no characters, so the LineFilter can skip no line.
TEST(LineSearch, LiteralSearchAgreesWithRegexSearch_SEEDED) {
  std::mt19937 random(seed_of_run());
  const std::vector<std::string> fragments = {"ne", "needle", "\n",   "\r\n",     "\n\n",
                                              " ",  "\xFF",   "中文", "neneedle", "\xEF\xBF\xBD"};
  size_t matches = 0;
  for (int round = 0; round < 300; ++round) {
    std::string text;
    for (size_t count = random() % 30; count > 0; --count) text += fragments[random() % fragments.size()];
    const LineSearchOptions options{random() % 3, random() % 3, random() % 2 == 0, false};
    const size_t chunk_bytes = 1 + random() % 80;
    const uint64_t max_matches = 1 + random() % 4;
    for (const std::string pattern : {"needle", "中文", "\xEF\xBF\xBD", " "}) {
      const auto plain = search_text(pattern, options, text, chunk_bytes, max_matches);
      EXPECT_EQ(plain, search_text(pattern + "|(?-u:\\b\\B)", options, text, chunk_bytes, max_matches))
          << pattern << " in " << text;
      matches += plain.size();
    }
  }
  EXPECT_GT(matches, 100U);
}

// Buffering 100 long context lines for each of 100 matches would take gigabytes.
TEST(LineSearch, FailsAboveTheBufferLimit) {
  const auto pattern = LinePattern::compile("", false);
  size_t emitted = 0;
  const GrepSink sink = [&](GrepMatch&&) { return ++emitted > 0; };
  const Context ctx;
  SearchBudget budget(ctx);
  LineSearch search(*pattern, {.before_context = 100, .after_context = 100}, "f", UINT64_MAX, sink, budget);
  const std::string line(size_t{1} << 20, 'x');
  size_t fed = 0;
  while (fed < 100 && search.feed(line + "\n")) ++fed;
  EXPECT_LT(fed, 20U);
  search.finish();
  EXPECT_EQ(emitted, 0U) << "no match has its whole context";
  EXPECT_TRUE(search.exceeded_limit().contains("context"));
}

TEST(LineSearch, ConsecutiveMatchesKeepTheirContext) {
  const auto pattern = LinePattern::compile("", false);
  size_t emitted = 0;
  size_t incomplete = 0;
  const GrepSink sink = [&](GrepMatch&& match) {
    incomplete += match.after.size() < 2 ? 1 : 0;
    return ++emitted > 0;
  };
  const Context ctx;
  SearchBudget budget(ctx);
  LineSearch search(*pattern, {.before_context = 2, .after_context = 2}, "f", UINT64_MAX, sink, budget);
  const std::string lines = std::string(size_t{1} << 16, 'x') + "\n";
  for (int i = 0; i < 500; ++i) search.feed(lines);
  search.finish();
  EXPECT_EQ(emitted, 500U);
  EXPECT_EQ(incomplete, 2U) << "only the last two matches lack context";
}

TEST(LineSearch, LiteralIsPartOfEveryMatch) {
  EXPECT_EQ(LinePattern::compile("a\\w+(算)法s?", false)->literal(), "算法");
  EXPECT_EQ(LinePattern::compile("some words", false)->literal(), "some words");
  for (const char* pattern : {"a|b", "[ab]", "(ab)?", "^a*$", "\xEF\xBF\xBD", ""}) {
    EXPECT_EQ(LinePattern::compile(pattern, false)->literal(), "") << pattern;
  }
  EXPECT_EQ(LinePattern::compile("words", true)->literal(), "");
}

}  // namespace
}  // namespace ragfs
