// Fuzzes glob patterns, ignore files and continuation tokens. The first line of the input is the pattern, and the other
// lines are paths.
#include <cstdlib>
#include <string>
#include <string_view>

#include "ragfs/fs/search/glob.h"
#include "ragfs/fs/search/glob_pattern.h"
#include "ragfs/fs/search/ignore_rules.h"

namespace {

using ragfs::GlobPattern;

void require(bool condition) {
  if (!condition) std::abort();
}

std::string_view take_line(std::string_view& text) {
  const size_t end = text.find('\n');
  const std::string_view line = text.substr(0, end);
  text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
  return line;
}

bool is_relative(std::string_view path) {
  if (path.empty() || path.size() > 512 || path.front() == '/' || path.back() == '/') return false;
  return path.find("//") == std::string_view::npos;
}

// A walk skips directories without below_may_match, so every ancestor of a match must have that flag.
void check_ancestors(const GlobPattern& pattern, std::string_view path) {
  if (!pattern.match(path).matches) return;
  for (size_t at = path.find('/'); at != std::string_view::npos; at = path.find('/', at + 1)) {
    require(pattern.match(path.substr(0, at)).below_may_match);
  }
}

// A token round-trips within its own query and is rejected by any other query.
void check_token(std::string_view pattern, std::string_view token) {
  const ragfs::GlobScope scope{.path = "/d", .pattern = pattern};
  const auto last = ragfs::parse_glob_token(scope, token);
  if (last) require(ragfs::parse_glob_token(scope, ragfs::make_glob_token(scope, *last)) == *last);
  if (!token.empty()) require(ragfs::parse_glob_token(scope, ragfs::make_glob_token(scope, token)) == token);
  const ragfs::GlobScope other{.path = "/e", .pattern = pattern};
  require(!ragfs::parse_glob_token(other, ragfs::make_glob_token(scope, token)));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  const auto rules = ragfs::IgnoreRules::parse(rest.substr(0, 2048));
  const std::string_view text = take_line(rest);
  const auto pattern = GlobPattern::parse(text);
  require(pattern.has_value() || pattern.error().code == ragfs::ErrorCode::invalid_operation);
  for (int i = 0; i < 16 && !rest.empty(); ++i) {
    const std::string_view line = take_line(rest);
    check_token(text, line);
    if (!is_relative(line)) continue;
    (void)rules.evaluate(line, i % 2 == 0);
    if (pattern) check_ancestors(*pattern, line);
  }
  return 0;
}
