// The metrics of the disk tier, computed from its shards. A shard (DiskShard) manages one disk.
//
// Thread-safety: the functions may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/store/tiering/disk_shard.h"

namespace ragfs {

struct NamedCount {
  using Labels = std::vector<std::pair<std::string, std::string>>;  // names and unescaped values

  std::string name;
  uint64_t value = 0;
  Labels labels;
};

// Adds the shard's counters to `totals`, which must be empty or the result of earlier calls, because the counters are
// matched by position.
void add_shard_counters(const DiskShard& shard, std::vector<NamedCount>& totals);
// Appends the usage gauges (such as objects, bytes and buckets), summed over all shards, and the state of each shard
// with a `dir` label.
void append_shard_gauges(std::span<const std::shared_ptr<DiskShard>> shards, std::vector<NamedCount>& out);

}  // namespace ragfs
