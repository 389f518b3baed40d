// LockToken: the value that marks a path lock for other processes, in a lock file or in Redis
// (docs/internals/formats.md). Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// On a local disk, a token names its process with a suffix after the owner ID, except while it is offered to a new
// holder. That suffix is one of these two strings, followed by KernelLocks::name().
inline constexpr std::string_view kHolderMark = "~holder-";    // the process that acquired the lock
inline constexpr std::string_view kAdopterMark = "~adopter-";  // a process that took the lock over from another holder

// The proven state of the process that a token names. A suspended process (SIGSTOP) counts as running.
enum class HolderState : uint8_t { unknown, running, exited };

struct LockToken {
  std::string owner;    // the owner ID; a suffix that starts with "~" may name the process
  int64_t time_ns = 0;  // wall clock of the last renewal
  bool tree = false;    // true: locks the path and its subtree; false: an exact lock of the path alone

  // The owner ID without the suffix.
  std::string_view owner_id() const { return std::string_view(owner).substr(0, owner.find('~')); }
  std::string_view suffix() const { return std::string_view(owner).substr(owner_id().size()); }
};

std::string lock_token_text(const LockToken& token);  // "OWNER:TIME_NS:T" for a tree lock, else "OWNER:TIME_NS:E"
// Errors: internal `invalid lock token: ...`.
Result<LockToken> parse_lock_token(std::string_view text);

// The time until which the holder of a token that was renewed at the wall clock time `renewed_ns` may send requests.
// The last tenth of the token's lifetime is left for requests in transit, and for differences between clocks.
Deadline usable_until(int64_t renewed_ns, int64_t expire_ms);

// Returns a new suffix "~SCOPE-PID-START-RANDOM", which identifies this process on storage without KernelLocks. A
// process that takes over ("adopts") a handed-off lock set appends the suffix to the owner in each token, so that no
// other process can adopt, renew or release those tokens.
std::string adopter_suffix();
// Returns the state of the process whose adopter_suffix() is `suffix`. The result is `unknown` if that process is in
// another PID namespace.
HolderState state_of_adopter(std::string_view suffix);

}  // namespace ragfs
