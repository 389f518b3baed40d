#include "openviking/snapshots/snapshot_filter.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string>

#include "ragfs/fs/agent_listing.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

constexpr std::array<std::string_view, 5> kWorkAreas = {"temp", "_system", "tasks", "queue", "upload"};

std::unexpected<ClientError> invalid_ignore_file(std::string_view reason) {
  return fail_with("AGFSInvalidOperationError",
                   fmt::format("invalid ignore file {}: {}", SnapshotFilter::kIgnoreFile, reason));
}

std::string_view strip_whitespace(std::string_view line) {
  constexpr std::string_view kWhitespace = " \t\r\v\f";
  line.remove_prefix(std::min(line.find_first_not_of(kWhitespace), line.size()));
  return line.substr(0, line.find_last_not_of(kWhitespace) + 1);
}

// Translates a gitignore pattern without its trailing '/' into a glob over the whole path. A pattern with a '/' is
// anchored at the root; any other matches at every depth. A leading '/' can stay: GlobPattern ignores empty components.
std::string glob_of_rule(std::string_view rule) {
  std::string glob = rule.contains('/') ? "" : "**/";
  for (size_t i = 0; i < rule.size(); ++i) {
    if (rule[i] == '[' && rule.find(']', i) == std::string_view::npos) glob += '\\';  // not a character class
    glob += rule[i];
  }
  if (rule.ends_with("/**")) glob += "/*";  // "a/**" matches the contents of a, not a itself
  return glob;
}

}  // namespace

ClientResult<SnapshotFilter> SnapshotFilter::parse(std::string_view text) {
  if (text.size() > kMaxIgnoreFileBytes) {
    return fail_with("AGFSInvalidOperationError", fmt::format("ignore file too large: {} is {} bytes, limit {} bytes",
                                                              kIgnoreFile, text.size(), kMaxIgnoreFileBytes));
  }
  if (!is_valid_utf8(text)) return invalid_ignore_file("must be UTF-8");
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);  // byte order mark
  SnapshotFilter filter;
  for (int number = 1; !text.empty(); ++number) {
    const size_t newline = text.find('\n');
    const std::string_view line = strip_whitespace(text.substr(0, newline));
    text = newline == std::string_view::npos ? "" : text.substr(newline + 1);
    if (line.empty() || line.starts_with('#')) continue;
    if (line.starts_with('!') || line.contains('\\')) {
      return invalid_ignore_file(fmt::format("line {} uses unsupported {}: {}", number,
                                             line.starts_with('!') ? "negation" : "escaping", line));
    }
    const bool directories_only = line.ends_with('/');
    Result<GlobPattern> pattern = GlobPattern::parse(glob_of_rule(line.substr(0, line.size() - directories_only)));
    if (!pattern) return invalid_ignore_file(fmt::format("line {} is invalid: {}", number, pattern.error().message));
    filter.rules_.push_back({*std::move(pattern), directories_only});
  }
  return filter;
}

bool SnapshotFilter::is_built_in_exclusion(std::string_view file) {
  const std::string_view top = file.substr(0, file.find('/'));
  const std::string_view name = file.substr(file.rfind('/') + 1);
  // The leading '/' lets the substring tests match the first component too. Unlike is_internal_name(name), the test for
  // ".path.ovlock" also matches ancestors, and names that only start with it.
  const std::string absolute = fmt::format("/{}", file);
  return std::ranges::find(kWorkAreas, top) != kWorkAreas.end() || name == kAbstractName || name == kOverviewName ||
         is_internal_name(name) || name.ends_with(".faiss") || name.ends_with(".index") ||
         absolute.contains("/embedding_cache/") || absolute.contains("/.path.ovlock");
}

bool SnapshotFilter::is_ignored(std::string_view file) const {
  if (file == kIgnoreFile) return false;
  return std::ranges::any_of(rules_, [&](const Rule& rule) {
    // As in upstream, the first ancestor is the account's root, so "*/" excludes top-level files too.
    for (size_t slash = 0; slash != std::string_view::npos; slash = file.find('/', slash + 1)) {
      if (rule.pattern.match(file.substr(0, slash)).matches) return true;
    }
    return !rule.directories_only && rule.pattern.match(file).matches;
  });
}

}  // namespace ragfs::openviking
