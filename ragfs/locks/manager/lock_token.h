// LockToken: the value that marks a path lock for other processes, in a lock file or in Redis
// (docs/internals/formats.md).
//
// The old format stores one token, `OWNER:TIME:KIND`. The format of OpenViking 0.5.4 stores one for each "holder",
// which is a lock set of the owner: `v2|OWNER|HOLDER:KIND:TIME,HOLDER:KIND:TIME`.
// Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// On a local disk, a token names its process with a suffix after its last ID, except while it is offered to a new
// holder. That suffix is one of these two strings, followed by KernelLocks::name().
inline constexpr std::string_view kHolderMark = "~holder-";    // the process that acquired the lock
inline constexpr std::string_view kAdopterMark = "~adopter-";  // a process that took the lock over from another holder

// The proven state of the process that a token names. A suspended process (SIGSTOP) counts as running.
enum class HolderState : uint8_t { unknown, running, exited };

struct LockToken {
  // "OWNER" in the old format, and otherwise "OWNER|HOLDER". A suffix that starts with "~" may name the process.
  std::string owner;
  int64_t time_ns = 0;  // wall clock of the last renewal
  bool tree = false;    // true: locks the path and its subtree; false: an exact lock of the path alone

  bool has_holder() const { return owner.contains('|'); }
  // `owner` without the suffix.
  std::string_view claim() const { return std::string_view(owner).substr(0, owner.find('~', owner.find('|') + 1)); }
  std::string_view owner_id() const { return claim().substr(0, owner.find('|')); }
  std::string_view holder_id() const { return has_holder() ? claim().substr(owner.find('|') + 1) : ""; }
  std::string_view suffix() const { return std::string_view(owner).substr(claim().size()); }
};
// The tokens of one lock file or Redis field. They have one owner.
using LockTokens = std::vector<LockToken>;

// Whether `id` can name an owner or a holder in a token.
bool is_valid_lock_id(std::string_view id);
// Returns LockToken::claim() for these IDs. `holder_id` is "" for the old format.
std::string lock_claim(std::string_view owner_id, std::string_view holder_id);

std::string lock_token_text(const LockToken& token);
// `tokens` must not be empty. If there are several, one of the old format becomes the holder "legacy".
std::string lock_tokens_text(LockTokens tokens);
// The result is not empty. Errors: internal `invalid lock token: ...`.
Result<LockTokens> parse_lock_tokens(std::string_view text);
// Returns the lock that `tokens` amount to for other owners: the newest token, which is a tree lock if any unexpired
// token is. A token from before `oldest_ns` has expired. If all have, they all count.
LockToken combined_token(const LockTokens& tokens, int64_t oldest_ns);
// Parses and combines the tokens, whatever their age. Errors: as parse_lock_tokens().
Result<LockToken> parse_lock_token(std::string_view text);
// Returns the IDs of the holders. A token of the old format has none.
std::vector<std::string> holder_ids(const LockTokens& tokens);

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
