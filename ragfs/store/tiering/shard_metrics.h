// The metrics of the disk tier, computed from its shards. A shard (DiskShard) manages one disk.
//
// Thread-safety: the functions may be called from any thread.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "ragfs/provider.h"
#include "ragfs/store/tiering/disk_shard.h"

namespace ragfs {

// Adds the shard's counters to `totals`, which must be empty or the result of earlier calls, because the counters are
// matched by position.
void add_shard_counters(const DiskShard& shard, std::vector<ProviderMetric>& totals);
// Appends the usage gauges (such as objects, bytes and buckets), summed over all shards, and the state of each shard
// with a `dir` label.
void append_shard_gauges(std::span<const std::shared_ptr<DiskShard>> shards, std::vector<ProviderMetric>& out);

}  // namespace ragfs
