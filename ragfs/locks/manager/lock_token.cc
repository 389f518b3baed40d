#include "ragfs/locks/manager/lock_token.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <ranges>
#include <set>

#include "ragfs/base/hash.h"
#include "ragfs/base/process.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr std::string_view kHolderFormatPrefix = "v2|";

std::unexpected<Error> invalid_token(std::string_view reason, std::string_view text) {
  return fail(ErrorCode::internal, fmt::format("invalid lock token: {}: {}", reason, text));
}

// A token in either format ends with two fields after a ':'. `text` is the whole content, for the error message.
Result<LockToken> parse_token_fields(std::string_view fields, bool is_kind_last, std::string_view text) {
  // Parse from the right, so that the owner may contain ':'.
  const size_t last = fields.rfind(':');
  const size_t middle = last == std::string_view::npos ? last : fields.substr(0, last).rfind(':');
  if (middle == std::string_view::npos) return invalid_token("missing ':' in token", text);
  std::string_view letter = fields.substr(middle + 1, last - middle - 1);
  std::string_view digits = fields.substr(last + 1);
  if (is_kind_last) std::swap(letter, digits);
  if (letter != "E" && letter != "T") return invalid_token("unknown kind", text);
  LockToken token{.owner = std::string(fields.substr(0, middle)), .tree = letter == "T"};
  const auto parsed = std::from_chars(digits.data(), digits.data() + digits.size(), token.time_ns);
  if (parsed.ec != std::errc() || parsed.ptr != digits.data() + digits.size()) {
    return invalid_token("invalid timestamp", text);
  }
  return token;
}

Result<LockTokens> parse_holders(std::string_view text) {
  const std::string_view body = text.substr(kHolderFormatPrefix.size());
  const std::string_view owner = body.substr(0, body.find('|'));
  if (!is_valid_lock_id(owner) || body.size() <= owner.size() + 1) return invalid_token("no owner or holder", text);
  LockTokens tokens;
  std::set<std::string> holders;
  for (const auto item : std::views::split(body.substr(owner.size() + 1), ',')) {
    RAGFS_ASSIGN_OR_RETURN(LockToken token,
                           parse_token_fields({item.begin(), item.end()}, /*is_kind_last=*/false, text));
    if (!is_valid_lock_id(token.owner) || !holders.insert(token.owner).second || token.time_ns < 0) {
      return invalid_token("invalid or repeated holder", text);
    }
    token.owner = lock_claim(owner, token.owner);
    tokens.push_back(std::move(token));
  }
  return tokens;
}

}  // namespace

bool is_valid_lock_id(std::string_view id) {
  const auto is_reserved = [](unsigned char c) { return c < ' ' || c == '\x7f' || c == ':' || c == '|' || c == ','; };
  return !id.empty() && std::ranges::none_of(id, is_reserved);
}

std::string lock_claim(std::string_view owner_id, std::string_view holder_id) {
  return holder_id.empty() ? std::string(owner_id) : fmt::format("{}|{}", owner_id, holder_id);
}

std::string lock_token_text(const LockToken& token) {
  const char kind = token.tree ? 'T' : 'E';
  if (token.has_holder()) return fmt::format("{}{}:{}:{}", kHolderFormatPrefix, token.owner, kind, token.time_ns);
  return fmt::format("{}:{}:{}", token.owner, token.time_ns, kind);
}

std::string lock_tokens_text(LockTokens tokens) {
  if (tokens.size() == 1) return lock_token_text(tokens.front());
  for (LockToken& token : tokens) {
    if (!token.has_holder()) token.owner = lock_claim(token.owner_id(), "legacy").append(token.suffix());
  }
  // OpenViking's own module expects this order when it compares a token with the text of its file.
  std::ranges::sort(tokens, {}, &LockToken::owner);
  std::string text = lock_token_text(tokens.front());
  for (const LockToken& token : tokens | std::views::drop(1)) {
    text += fmt::format(",{}{}:{}:{}", token.holder_id(), token.suffix(), token.tree ? 'T' : 'E', token.time_ns);
  }
  return text;
}

Result<LockTokens> parse_lock_tokens(std::string_view text) {
  if (text.starts_with(kHolderFormatPrefix)) return parse_holders(text);
  RAGFS_ASSIGN_OR_RETURN(LockToken token, parse_token_fields(text, /*is_kind_last=*/true, text));
  if (token.has_holder()) return invalid_token("unknown format", text);
  return LockTokens{std::move(token)};
}

LockToken combined_token(const LockTokens& tokens, int64_t oldest_ns) {
  LockToken newest = std::ranges::max(tokens, {}, &LockToken::time_ns);
  newest.tree = std::ranges::any_of(tokens, [&](const LockToken& token) {
    return token.tree && (token.time_ns >= oldest_ns || newest.time_ns < oldest_ns);
  });
  return newest;
}

Result<LockToken> parse_lock_token(std::string_view text) {
  RAGFS_ASSIGN_OR_RETURN(const LockTokens tokens, parse_lock_tokens(text));
  return combined_token(tokens, /*oldest_ns=*/0);
}

std::vector<std::string> holder_ids(const LockTokens& tokens) {
  std::vector<std::string> ids;
  for (const LockToken& token : tokens) {
    if (token.has_holder()) ids.emplace_back(token.holder_id());
  }
  return ids;
}

Deadline usable_until(int64_t renewed_ns, int64_t expire_ms) {
  if (renewed_ns == INT64_MAX) return Deadline::never();
  if (renewed_ns == 0) return Deadline::at_ns(0);
  return Deadline::in_ns(renewed_ns - Clock::system().wall_ns() + expire_ms * (kNsPerMs / 10 * 9));
}

std::string adopter_suffix() {
  return fmt::format("~{:016x}-{}-{}-{:016x}", hash64(pid_scope()), ::getpid(), start_time_of("self"), random_u64());
}

HolderState state_of_adopter(std::string_view suffix) {
  if (suffix.empty()) return HolderState::unknown;
  const std::string scope = pid_scope();
  const std::string prefix = fmt::format("~{:016x}-", hash64(scope));
  if (scope.empty() || !suffix.starts_with(prefix)) return HolderState::unknown;
  suffix.remove_prefix(prefix.size());
  pid_t pid = 0;
  std::from_chars(suffix.data(), suffix.data() + suffix.size(), pid);
  if (pid <= 0) return HolderState::unknown;
  if (has_exited(pid)) return HolderState::exited;
  // The process counts as running only if its start time matches too, because a restarted container often gets the same
  // namespace number and PID. A different start time gives `unknown` rather than `exited`, because /proc may belong to
  // another PID namespace.
  const uint64_t start = start_time_of(std::to_string(pid));
  const bool is_same_process = start != 0 && suffix.starts_with(fmt::format("{}-{}-", pid, start));
  return is_same_process ? HolderState::running : HolderState::unknown;
}

}  // namespace ragfs
