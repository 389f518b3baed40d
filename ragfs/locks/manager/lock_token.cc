#include "ragfs/locks/manager/lock_token.h"

#include <fmt/format.h>
#include <unistd.h>

#include <charconv>

#include "ragfs/base/hash.h"
#include "ragfs/base/process.h"
#include "ragfs/base/random.h"

namespace ragfs {

std::string lock_token_text(const LockToken& token) {
  return fmt::format("{}:{}:{}", token.owner, token.time_ns, token.tree ? 'T' : 'E');
}

Result<LockToken> parse_lock_token(std::string_view text) {
  const auto invalid = [&](std::string_view reason) {
    return fail(ErrorCode::internal, fmt::format("invalid lock token: {}: {}", reason, text));
  };
  // Parse from the right, so that the owner may contain ':'.
  const size_t kind = text.rfind(':');
  if (kind == std::string_view::npos) return invalid("missing ':' in token");
  const size_t time = text.substr(0, kind).rfind(':');
  if (time == std::string_view::npos) return invalid("missing ':' in token");
  const std::string_view letter = text.substr(kind + 1);
  if (letter != "E" && letter != "T") return invalid("unknown kind");
  LockToken token;
  token.owner = text.substr(0, time);
  token.tree = letter == "T";
  const std::string_view digits = text.substr(time + 1, kind - time - 1);
  const auto parsed = std::from_chars(digits.data(), digits.data() + digits.size(), token.time_ns);
  if (parsed.ec != std::errc() || parsed.ptr != digits.data() + digits.size()) return invalid("invalid timestamp");
  return token;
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
