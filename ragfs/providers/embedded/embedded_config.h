// EmbeddedConfig: the settings of the embedded provider, with their defaults.
//
// Thread-safety: a plain value.
#pragma once

#include <cstdint>
#include <optional>

#include "ragfs/clock.h"
#include "ragfs/error.h"
#include "ragfs/store/memory/memory_tier.h"
#include "ragfs/store/tiering/second_tier.h"

namespace ragfs {

struct EmbeddedConfig {
  uint64_t dram_bytes = uint64_t{256} << 20;       // memory for objects and index; 1 MiB to 512 GiB
  uint64_t max_objects = 0;                        // 0 = limited only by dram_bytes
  uint64_t max_object_bytes = uint64_t{16} << 20;  // key plus value; capped at dram_bytes / 8
  uint32_t shards = 0;                             // a power of two up to 256; 0 = automatic
  uint32_t account_share_percent = 80;             // one account's share of a full cache; 1 to 100; 100 = no limit
  const Clock* clock = &Clock::system();           // for TTLs; must outlive the provider
  std::optional<SecondTierConfig> disk;            // optional disk tier; its clock is replaced by `clock`
  StoreLog log;                                    // receives the disk tier's log lines

  // Errors: config; the message names the field, its value and the allowed range.
  Result<void> validate() const;
  // Returns the settings of the memory tier. `sink` receives the evicted objects and must outlive that tier.
  MemoryTierConfig memory(EvictionSink* sink = nullptr) const;
};

}  // namespace ragfs
