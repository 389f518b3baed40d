// Advice on a faster provider of path locks, for `ragfs doctor` and the start-up log, and the check that this
// process can use the configured one.
//
// Only the operator knows how many processes use the storage, and all of them must agree. RAGFS therefore never
// changes the provider itself.
// Thread-safety: no shared state.
#pragma once

#include <optional>
#include <string>

#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs {

struct LockAdvice {
  std::string cost;    // of the present provider
  std::string action;  // names the fitting provider and its gain

  std::string line() const { return cost + "; " + action; }
};

// Returns nothing unless `config` keeps lock files in remote `storage`.
std::optional<LockAdvice> lock_provider_advice(const Config& config, const StorageProfile& storage);

// Fails with read_only if the path locks are in a database. Only OpenViking's own module can take those, so a change by
// this process could interleave with one by the server.
Result<void> check_locks_are_visible(const PathLockConfig& pathlock);

}  // namespace ragfs
