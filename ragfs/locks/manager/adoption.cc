#include "ragfs/locks/manager/adoption.h"

#include "ragfs/base/backoff.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_wait.h"

namespace ragfs {
namespace {

LockStore::Requests locks_of(const LockHandoff& handoff) {
  LockStore::Requests locks = handoff.covered;
  if (locks.empty()) {  // old OpenViking versions name only the lock files
    for (const auto& [file, lock] : locks_by_file(handoff)) locks.push_back(lock);
  }
  std::erase_if(locks, [](const LockRequest& lock) { return !PathView::is_normal(lock.path); });
  return locks;
}

}  // namespace

Result<std::optional<LockStore::Requests>> adopt_or_wait(
    LockStore& store, const LockHandoff& handoff, int64_t expire_ms,
    const std::function<bool(const LockStore::Requests&)>& gives_up) {
  auto adopted = store.adopt(handoff);
  if (!adopted || *adopted) return adopted;

  const LockStore::Requests locks = locks_of(handoff);
  const Deadline deadline = Deadline::in_ms(2 * expire_ms);  // reached only if new tokens keep appearing
  const LockWait waiting;
  Backoff backoff(/*first_ms=*/40, /*max_ms=*/1'000);
  LockConflict previous;
  while (!gives_up(locks) && !deadline.expired() && !is_interrupted()) {
    const LockOutcome found = store.find_holder(locks);
    RAGFS_RETURN_IF_ERROR(found);
    // Call adopt() after find_holder(), not before it. A token may expire, or its holder may offer it again, just
    // before find_holder() reads it. An earlier adopt() would have failed, and if find_holder() then found no holder,
    // the loop would end without the tokens, although they can now be taken over.
    adopted = store.adopt(handoff);
    if (!adopted || *adopted || !*found) return adopted;

    const LockConflict& holder = **found;
    const bool was_renewed = holder.lock_path == previous.lock_path && holder.renewed_ns != previous.renewed_ns;
    if (holder.is_running || was_renewed) break;
    previous = holder;
    sleep_interruptibly(Deadline::in_ns(backoff.next_ns()));
  }
  return std::nullopt;
}

}  // namespace ragfs
