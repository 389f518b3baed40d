#include "ragfs/providers/embedded/embedded_config.h"

#include <fmt/format.h>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache_key.h"

namespace ragfs {

MemoryTierConfig EmbeddedConfig::memory(EvictionSink* sink) const {
  return {.capacity_bytes = dram_bytes,
          .max_objects = max_objects,
          .max_object_bytes = max_object_bytes,
          .shards = shards,
          .clock = clock,
          .sink = sink,
          .owner_of = [](std::string_view key) { return hash64(account_of_key(key)); },
          .owner_share_percent = account_share_percent};
}

Result<void> EmbeddedConfig::validate() const {
  // Checked here so that the error says `dram_bytes`; MemoryTierConfig calls this field `capacity_bytes`.
  if (dram_bytes < MemoryTierConfig::kMinCapacityBytes || dram_bytes > MemoryTierConfig::kMaxCapacityBytes) {
    return fail(ErrorCode::config,
                fmt::format("dram_bytes is {}; allowed: {} to {}", dram_bytes, MemoryTierConfig::kMinCapacityBytes,
                            MemoryTierConfig::kMaxCapacityBytes));
  }
  if (disk.has_value()) {
    RAGFS_RETURN_IF_ERROR(disk->validate());
  }
  return memory().validate();
}

}  // namespace ragfs
