#include "ragfs/runtime/setup/same_storage.h"

#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/epoch_store.h"

namespace ragfs {

Result<bool> is_same_storage(Backend& first, Backend& second) {
  constexpr int64_t kTimeoutMs = 30'000;
  constexpr int kRounds = 2;  // the server may restart between two reads
  if (first.traits().identity.empty() || first.traits().identity != second.traits().identity) return false;
  EpochStore* const first_store = first.services().epoch_store;
  EpochStore* const second_store = second.services().epoch_store;
  if (first_store == nullptr || second_store == nullptr || first_store == second_store) return true;
  const Deadline deadline = Deadline::in_ms(kTimeoutMs);
  for (int round = 0; round < kRounds; ++round) {
    RAGFS_ASSIGN_OR_RETURN(const uint64_t expected, first_store->read_incarnation(deadline));
    RAGFS_ASSIGN_OR_RETURN(const uint64_t found, second_store->read_incarnation(deadline));
    if (found == expected) return true;
  }
  return false;
}

}  // namespace ragfs
