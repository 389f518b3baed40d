#include "ragfs/fs/ignore_rules.h"

#include <optional>
#include <ranges>
#include <string>

namespace ragfs {
namespace {

std::string_view trim(std::string_view line) {
  if (line.ends_with('\r')) line.remove_suffix(1);
  while (line.ends_with(' ') && !line.ends_with("\\ ")) line.remove_suffix(1);
  return line;
}

}  // namespace

IgnoreRules IgnoreRules::parse(std::string_view text) {
  IgnoreRules rules;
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
    // Braces list alternatives, as in ripgrep and upstream. Git would take them literally.
    Result<GlobPattern> pattern = GlobPattern::parse((anchored ? "" : "**/") + std::string(line));
    if (pattern) rules.rules_.push_back({std::move(*pattern), keep, only_dirs});
  }
  return rules;
}

IgnoreRules::Verdict IgnoreRules::evaluate(std::string_view rel_path, bool is_dir, SearchBudget* budget) const {
  for (const Rule& rule : std::views::reverse(rules_)) {
    if (rule.only_dirs && !is_dir) continue;
    const GlobPattern::MatchResult result = rule.pattern.match(rel_path);
    if (budget != nullptr && !budget->spend(result.steps)) break;
    if (result.matches) return rule.keep ? Verdict::keep : Verdict::ignore;
  }
  return Verdict::none;
}

}  // namespace ragfs
