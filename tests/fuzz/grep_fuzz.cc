// Checks that grep's result for a file does not depend on how the file is split into chunks, and that every reported
// line matches. The first byte of the input selects the options, the first line is the pattern, and the rest is the
// file.
#include <algorithm>
#include <cstdlib>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/fs/search/line_search.h"

namespace {

constexpr size_t kMinFirstChunkBytes = 4;  // the first chunk must contain a complete byte order mark

void require(bool condition) {
  if (!condition) std::abort();
}

// Returns nothing if the pattern is too expensive for the text.
std::optional<std::string> search(const ragfs::LinePattern& pattern, const ragfs::LineSearchOptions& options,
                                  std::string_view text, size_t chunk_bytes) {
  std::string found;
  const ragfs::Context ctx;
  ragfs::SearchBudget budget(ctx);
  const ragfs::GrepSink sink = [&](ragfs::GrepMatch&& match) {
    require(pattern.matches(match.content, budget) || !budget.ok());
    const auto add = [&](uint64_t line, std::string_view content) {
      found += std::to_string(line);
      found += ':';
      found += content;
      found += '\n';
    };
    for (const ragfs::GrepLine& line : match.before) add(line.line, line.content);
    add(match.line, match.content);
    for (const ragfs::GrepLine& line : match.after) add(line.line, line.content);
    return true;
  };
  ragfs::LineSearch lines(pattern, options, "f", 50, sink, budget);
  size_t next = std::max(chunk_bytes, kMinFirstChunkBytes);
  while (!text.empty() && lines.feed(text.substr(0, next))) {
    text.remove_prefix(std::min(next, text.size()));
    next = chunk_bytes;
  }
  lines.finish();
  return budget.ok() ? std::optional(found) : std::nullopt;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < 2 || size > 16'384) return 0;
  const std::string_view text(reinterpret_cast<const char*>(data) + 1, size - 1);
  const size_t end = text.find('\n');
  if (end == std::string_view::npos) return 0;
  const auto pattern = ragfs::LinePattern::compile(text.substr(0, end), (data[0] & 1) != 0);
  if (!pattern) {
    require(pattern.error().code == ragfs::ErrorCode::invalid_operation);
    return 0;
  }
  ragfs::LineSearchOptions options{.before_context = (data[0] >> 1) & 3U,
                                   .after_context = (data[0] >> 3) & 3U,
                                   .skip_binary = (data[0] & 32) != 0,
                                   .decode_bom = (data[0] & 64) != 0};
  const std::string_view file = text.substr(end + 1);
  (void)search(*pattern, options, file, file.size() + 1);
  options.skip_binary = false;  // binary detection depends on the first chunk
  const auto whole = search(*pattern, options, file, file.size() + 1);
  if (!whole) return 0;
  require(search(*pattern, options, file, 1).value_or(*whole) == *whole);
  require(search(*pattern, options, file, 7).value_or(*whole) == *whole);
  return 0;
}
