// LockToken: the value that marks a path lock for other processes, in a lock file or in Redis
// (docs/internals/formats.md). Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

struct LockToken {
  std::string owner;    // the owner ID; after an adoption it is followed by adopter_suffix()
  int64_t time_ns = 0;  // wall clock of the last renewal
  bool tree = false;    // true: locks the path and its subtree; false: an exact lock of the path alone

  // The owner ID without the adopter's suffix.
  std::string_view owner_id() const { return std::string_view(owner).substr(0, owner.find('~')); }
};

std::string lock_token_text(const LockToken& token);  // "OWNER:TIME_NS:T" for a tree lock, else "OWNER:TIME_NS:E"
// Errors: internal `invalid lock token: ...`.
Result<LockToken> parse_lock_token(std::string_view text);

// The time until which the holder of a token that was renewed at the wall clock time `renewed_ns` may send requests.
// The last tenth of the token's lifetime is left for requests in transit, and for differences between clocks.
Deadline usable_until(int64_t renewed_ns, int64_t expire_ms);

// Returns a new "~SCOPE-PID-RANDOM". A process that takes over ("adopts") a handed-off lease appends it to the owner
// of each token, so that no other process can adopt, renew or release that token.
std::string adopter_suffix();
// Whether `holder` is `owner_id` with the suffix of a process that is known to have exited. The token can then be
// adopted again, so that a restarted server need not wait for its expiry.
bool has_exited_adopter(std::string_view holder, std::string_view owner_id);

}  // namespace ragfs
