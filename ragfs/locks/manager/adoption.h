// adopt_or_wait(): adopts a handoff whose previous holder may have died without proof.
//
// If an adoption fails, OpenViking tries to acquire the locks without waiting, and then gives up the job. An adoption
// therefore fails only if the locks are free, or if a running process has them.
// Thread-safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "ragfs/locks/manager/lock_store.h"

namespace ragfs {

// Like LockStore::adopt(). While a token of an unknown process is in the way, waits until that token is renewed, is
// removed or expires, but at most twice `expire_ms`. An interrupt ends the wait. So does `gives_up`, which is
// called with the locks of the handoff.
Result<std::optional<LockStore::Requests>> adopt_or_wait(
    LockStore& store, const LockHandoff& handoff, int64_t expire_ms,
    const std::function<bool(const LockStore::Requests&)>& gives_up);

}  // namespace ragfs
