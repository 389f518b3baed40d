#include "ragfs/cache/coherence/mutation_gate.h"

#include "ragfs/cache/coherence/backend_domain.h"

namespace ragfs {

Result<MutationGate::Pass> MutationGate::enter(BackendDomain& backend) {
  constexpr int kMaxCloses = 8;  // each concurrent close() causes a retry
  for (int attempt = 0; attempt < kMaxCloses; ++attempt) {
    // Count first, then read the generation. Either the closing thread sees this mutation, or this thread sees the
    // close.
    running_.fetch_add(1, std::memory_order_seq_cst);
    Pass pass(this);
    const uint64_t generation = generation_.load(std::memory_order_seq_cst);
    if (backend.admitted.load(std::memory_order_seq_cst) == generation) return pass;
    auto admitted = in_child_.load() ? source_->admit_in_child(backend) : source_->admit(backend);
    if (!admitted) return std::unexpected(std::move(admitted.error()));
    // Store the generation read above. The next iteration returns a Pass, or admits again if close() ran meanwhile.
    backend.admitted.store(generation, std::memory_order_seq_cst);
  }
  return fail(ErrorCode::unavailable, "the mutation was not started because the cache was closed repeatedly");
}

void MutationGate::leave() {
  if (running_.fetch_sub(1, std::memory_order_seq_cst) != 1 || !awaited_.load(std::memory_order_seq_cst)) return;
  MutexLock lock(mutex_);
  empty_.notify_all();
}

bool MutationGate::wait_until_empty(Deadline deadline) {
  MutexLock lock(mutex_);
  awaited_.store(true, std::memory_order_seq_cst);
  while (running_.load(std::memory_order_seq_cst) > 0) {
    if (!empty_.wait_until(mutex_, deadline)) break;
  }
  awaited_.store(false, std::memory_order_seq_cst);
  return running_.load(std::memory_order_seq_cst) == 0;
}

void MutationGate::revoke_in_child() noexcept {
  if (source_ == nullptr) return;
  in_child_.store(true);
  awaited_.store(false);  // so that leave() does not take the inherited mutex
  generation_.fetch_add(1);
}

}  // namespace ragfs
