// adopt_or_wait(): takes over (adopts) a lock set that was handed off. If another process has its tokens, and may or
// may not be alive, the function waits until that is known.
//
// If an adoption fails, OpenViking tries once to acquire the locks without waiting, and gives up the job if that fails
// too. The token of a dead process would therefore make it lose the job. To avoid that, an adoption waits for such a
// token, and fails only if the locks are free or a running process has them.
// Thread-safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "ragfs/locks/manager/lock_store.h"

namespace ragfs {

// Takes over (adopts) the lock set that `handoff` describes, like LockStore::adopt(). If a token prevents that and its
// process is not known to be running, waits until the token is renewed, is removed or expires, but at most for twice
// `expire_ms`. The wait also ends on an interrupt, or when `gives_up` returns true for the locks of the handoff.
Result<std::optional<LockStore::Requests>> adopt_or_wait(
    LockStore& store, const LockHandoff& handoff, int64_t expire_ms,
    const std::function<bool(const LockStore::Requests&)>& gives_up);

}  // namespace ragfs
