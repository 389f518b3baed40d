#include "ragfs/fs/search/ignore_rules.h"

#include <unicode/uchar.h>

#include <ranges>
#include <string>

#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

// Removes trailing white space of any script, but not an escaped space.
std::string_view trim(std::string_view line) {
  if (line.ends_with('\r')) line.remove_suffix(1);
  size_t end = 0;
  for (std::string_view rest = line; !rest.empty();) {
    const bool is_escaped_space = rest.starts_with("\\ ");
    if (is_escaped_space) rest.remove_prefix(1);
    if (!u_isUWhiteSpace(static_cast<UChar32>(take_code_point(rest))) || is_escaped_space) {
      end = line.size() - rest.size();
    }
  }
  return line.substr(0, end);
}

// Makes each byte a character of its own.
std::string bytes_as_characters(std::string_view text) {
  std::string characters;
  for (const char byte : text) append_utf8(characters, static_cast<unsigned char>(byte));
  return characters;
}

}  // namespace

IgnoreRules IgnoreRules::parse(std::string_view text, IgnoreSyntax syntax) {
  IgnoreRules rules;
  rules.match_bytes_ = syntax.match_bytes;
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);  // UTF-8 byte order mark
  while (!text.empty() && !rules.is_truncated()) {
    const size_t newline = text.find('\n');
    std::string_view line = trim(text.substr(0, newline));
    text = newline == std::string_view::npos ? std::string_view{} : text.substr(newline + 1);
    if (line.empty() || line.front() == '#') continue;
    const bool keep = line.front() == '!';
    if (keep) line.remove_prefix(1);
    const bool only_dirs = line.ends_with('/');
    if (only_dirs) line.remove_suffix(1);
    if (line.empty()) continue;
    // A leading or inner slash anchors the pattern to this directory. Other patterns match at any depth.
    // The leading slash need not be removed, because GlobPattern ignores empty components.
    const bool anchored = line.find('/') != std::string_view::npos;
    if (anchored && syntax.skip_anchored && !line.starts_with("**/")) continue;
    // Braces list alternatives, as in ripgrep and upstream. Git would take them literally.
    const std::string glob = (anchored ? "" : "**/") + std::string(line);
    Result<GlobPattern> pattern = GlobPattern::parse(syntax.match_bytes ? bytes_as_characters(glob) : glob);
    if (pattern) rules.rules_.push_back({std::move(*pattern), keep, only_dirs});
  }
  return rules;
}

IgnoreRules::Verdict IgnoreRules::evaluate(std::string_view rel_path, bool is_dir, SearchBudget* budget) const {
  const std::string characters = match_bytes_ ? bytes_as_characters(rel_path) : "";
  if (match_bytes_) rel_path = characters;
  for (const Rule& rule : std::views::reverse(rules_)) {
    if (rule.only_dirs && !is_dir) continue;
    const GlobPattern::MatchResult result = rule.pattern.match(rel_path);
    if (budget != nullptr && !budget->spend(result.steps)) break;
    if (result.matches) return rule.keep ? Verdict::keep : Verdict::ignore;
  }
  return Verdict::none;
}

IgnoreRules::Verdict GlobalIgnore::evaluate(PathView path, bool is_dir, SearchBudget* budget) const {
  const std::string host_path = mount_dir + std::string(path.text().substr(1));
  const std::string_view text = host_path;
  if (!text.starts_with(working_dir)) return unanchored_rules.evaluate(text.substr(1), is_dir, budget);
  return rules.evaluate(text.substr(working_dir.size()), is_dir, budget);
}

}  // namespace ragfs
