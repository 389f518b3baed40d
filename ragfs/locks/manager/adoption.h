// adopt_or_wait(): adopts a handoff, and waits if it is unknown whether the process that holds the locks is still
// alive.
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

// Like LockStore::adopt(), but waits while the adoption is blocked by a token whose process is not known to be running.
// The wait ends when that token is renewed, is removed or expires, and at the latest after twice `expire_ms`. It also
// ends on an interrupt, or when `gives_up` returns true for the locks of the handoff.
Result<std::optional<LockStore::Requests>> adopt_or_wait(
    LockStore& store, const LockHandoff& handoff, int64_t expire_ms,
    const std::function<bool(const LockStore::Requests&)>& gives_up);

}  // namespace ragfs
