#include "ragfs/fs/search/glob.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <array>
#include <limits>

#include "ragfs/base/encoding.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/glob_pattern.h"

namespace ragfs {
namespace {

std::string sha256_hex(std::string_view text) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned int size = 0;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  if (EVP_Digest(text.data(), text.size(), digest.data(), &size, EVP_sha256(), nullptr) != 1) return {};
  return to_hex(std::span(digest).first(size));
}

std::string scope_hash(const GlobScope& scope) {
  const uint64_t level = scope.level_limit.value_or(std::numeric_limits<uint64_t>::max());
  return sha256_hex(std::string(scope.path) + '\0' + std::string(scope.pattern) + '\0' +
                    (scope.show_hidden ? '1' : '0') + '\0' + std::to_string(level));
}

std::unexpected<Error> invalid_glob_request(std::string message) {
  return fail(ErrorCode::invalid_operation, std::move(message));
}

WalkReach reach_of(std::string_view pattern) {
  if (pattern.starts_with("**/")) return WalkReach::all_listings;
  return pattern.contains('/') || pattern.contains("**") ? WalkReach::some_listings : WalkReach::unknown;
}

// Whether the walk leaves the directory `dir` before it reaches `path`. Both are relative to its root.
bool ends_before(std::string_view dir, std::string_view path) {
  const bool contains_path = path.starts_with(dir) && path.substr(dir.size()).starts_with('/');
  return !contains_path && is_walked_before(dir, path);
}

}  // namespace

std::string make_glob_token(const GlobScope& scope, std::string_view last_rel_path) {
  return fmt::format("{}:{}", scope_hash(scope), to_hex(last_rel_path));
}

Result<std::string> parse_glob_token(const GlobScope& scope, std::string_view token) {
  if (token.empty()) return invalid_glob_request("empty continuation token");
  const size_t colon = token.find(':');
  if (colon == std::string_view::npos) return invalid_glob_request("invalid continuation token");
  if (token.substr(0, colon) != scope_hash(scope)) return invalid_glob_request("continuation token scope mismatch");
  std::string last_rel_path = from_hex(token.substr(colon + 1)).value_or("");
  if (last_rel_path.empty()) return invalid_glob_request("invalid continuation token");
  return last_rel_path;
}

Result<GlobPage> walk_glob(WalkSource& source, PathView root, std::string_view pattern, const GlobOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(const GlobPattern compiled, GlobPattern::parse(pattern));
  if (options.page_size == 0) return invalid_glob_request("page_size must be positive");
  const GlobScope scope{root.text(), pattern, options.show_hidden, options.level_limit};
  std::string last_rel_path;  // of the last entry of the latest full page
  if (!options.token.empty()) {
    RAGFS_ASSIGN_OR_RETURN(std::string parsed, parse_glob_token(scope, options.token));
    last_rel_path = std::move(parsed);
  }
  WalkRules rules;
  rules.order = WalkOrder::by_name;
  rules.level_limit = options.level_limit;
  rules.reach = reach_of(pattern);
  rules.on_unreadable = options.on_unreadable;
  rules.may_end_early = options.page_size.has_value();
  rules.enter = [&, resume_after = last_rel_path](const WalkItem& item) {
    return !ends_before(item.rel_path, resume_after) && compiled.match(item.rel_path).below_may_match;
  };
  GlobPage page;
  uint64_t count = 0;
  const Result<void> walked = walk(source, root, rules, [&](const WalkItem& item) -> Result<bool> {
    // As in tree(), `show_hidden` applies only to files. Hidden directories are always searched and can match.
    if (!options.show_hidden && !item.info->is_dir() && is_hidden_name(item.info->name)) return true;
    if (!compiled.match(item.rel_path).matches) return true;
    if (count == 0 && !is_walked_before(last_rel_path, item.rel_path)) return true;  // on an earlier page
    if (count == options.page_size) {
      // Only a match beyond the full page shows that there is another page.
      page.next_token = make_glob_token(scope, last_rel_path);
      return false;
    }
    if (++count == options.page_size) last_rel_path = item.rel_path;
    GlobEntry entry{std::string(item.path.text()), std::string(item.rel_path), item.info->name, item.info->is_dir()};
    if (options.on_entry) return options.on_entry(std::move(entry));
    page.entries.push_back(std::move(entry));
    return true;
  });
  RAGFS_RETURN_IF_ERROR(walked);
  return page;
}

}  // namespace ragfs
