#include "ragfs/fs/glob.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <array>
#include <charconv>
#include <limits>

#include "ragfs/base/encoding.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/fs/glob_pattern.h"
#include "ragfs/fs/names.h"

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

}  // namespace

std::string make_glob_token(const GlobScope& scope, uint64_t offset) {
  return fmt::format("{}:{}", scope_hash(scope), offset);
}

Result<uint64_t> parse_glob_token(const GlobScope& scope, std::string_view token) {
  if (token.empty()) return invalid_glob_request("empty continuation token");
  const size_t colon = token.find(':');
  if (colon == std::string_view::npos) return invalid_glob_request("invalid continuation token");
  const std::string_view number = token.substr(colon + 1);
  uint64_t offset = 0;
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), offset);
  if (error != std::errc() || end != number.data() + number.size()) {
    return invalid_glob_request("invalid continuation token");
  }
  if (token.substr(0, colon) != scope_hash(scope)) return invalid_glob_request("continuation token scope mismatch");
  return offset;
}

Result<GlobPage> walk_glob(const Context& ctx, PathView root, std::string_view pattern, const GlobOptions& options,
                           const DirectorySource& source) {
  const Result<GlobPattern> compiled = GlobPattern::parse(pattern);
  if (!compiled) return std::unexpected(compiled.error());
  if (options.page_size == 0) return invalid_glob_request("page_size must be positive");
  const GlobScope scope{root.text(), pattern, options.show_hidden, options.level_limit};
  uint64_t offset = 0;
  if (!options.token.empty()) {
    const Result<uint64_t> parsed = parse_glob_token(scope, options.token);
    if (!parsed) return std::unexpected(parsed.error());
    offset = *parsed;
  }
  WalkRules rules;
  rules.order = WalkOrder::by_name;
  rules.level_limit = options.level_limit;
  rules.on_unreadable = options.on_unreadable;
  rules.enter = [&](const WalkItem& item) { return compiled->match(item.rel_path).below_may_match; };
  GlobPage page;
  uint64_t matches = 0;
  const Result<void> walked = walk(ctx, root, rules, source, [&](const WalkItem& item) -> Result<bool> {
    // As in tree(), `show_hidden` applies only to files. Hidden directories are always searched and can match.
    if (!options.show_hidden && !item.info->is_dir() && is_hidden_name(item.info->name)) return true;
    if (!compiled->match(item.rel_path).matches) return true;
    const uint64_t index = matches++;
    if (index < offset) return true;  // on an earlier page
    if (index - offset == options.page_size) {
      // Only a match beyond the full page shows that there is another page.
      page.next_token = make_glob_token(scope, index);
      return false;
    }
    GlobEntry entry{std::string(item.path.text()), std::string(item.rel_path), item.info->name, item.info->is_dir()};
    if (options.on_entry) return options.on_entry(std::move(entry));
    page.entries.push_back(std::move(entry));
    return true;
  });
  if (!walked) return std::unexpected(walked.error());
  if (offset > matches) return invalid_glob_request("continuation token out of range");
  return page;
}

}  // namespace ragfs
