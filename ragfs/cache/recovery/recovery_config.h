// RecoveryConfig: settings of the RecoveryManager and its parts.
//
// Thread-safety: a plain value; not synchronized.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/error.h"

namespace ragfs {

struct RecoveryConfig {
  std::string name_space = "openviking";
  std::string state_dir;  // holds the last-writer record; if empty, there are no warm starts
  std::string lock_dir;   // machine-wide directory for writer locks (writer_locks.h); if empty, only state_dir is used
  bool off = false;       // bypass the cache, but still take locks and update the last-writer record

  bool persistent_entries = true;    // the provider's entries survive a restart of this process
  bool shared = false;               // other caching processes write too: no epoch pointer; every hit is revalidated
  int64_t pointer_check_ms = 5'000;  // interval between reads of the epoch pointer
  int64_t call_timeout_ms = 1'000;   // timeout of each provider call
  // The cache is bypassed until it has been activated with an epoch. This is the delay after the first failed attempt;
  // it doubles up to pointer_check_ms.
  int64_t retry_ms = 250;
  int attempts_at_start = 3;  // attempts to write the epoch pointer before starting with the cache bypassed

  // Errors: config, naming the field and its allowed range.
  Result<void> validate() const;
};

}  // namespace ragfs
