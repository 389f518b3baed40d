#include "ragfs/store/tiering/shard_metrics.h"

#include <fmt/format.h>

namespace ragfs {

using MetricLabels = decltype(ProviderMetric::labels);

void add_shard_counters(const DiskShard& shard, std::vector<ProviderMetric>& totals) {
  // Counters are matched with `totals` by position, so every shard adds the same ones, as zeros if it has no disk.
  size_t position = 0;
  const auto add = [&](std::string_view name, uint64_t value, MetricLabels labels = {}) {
    if (position == totals.size()) totals.push_back({fmt::format("disk_{}_total", name), 0, std::move(labels)});
    totals[position++].value += static_cast<double>(value);
  };
  const DiskTier* disk = shard.disk();
  for (size_t i = 0; i < kOffloadCounterCount; ++i) {
    const auto counter = static_cast<OffloadCounter>(i);
    add(offload_counter_name(counter), shard.count(counter));
  }
  for (size_t i = 0; i < kDiskCounterCount; ++i) {
    const auto counter = static_cast<DiskCounter>(i);
    add(disk_counter_name(counter), disk == nullptr ? 0 : disk->count(counter));
  }
  for (size_t i = 0; i < kDiskOpCount; ++i) {
    const auto op = static_cast<DiskOp>(i);
    add("errors", disk == nullptr ? 0 : disk->errors(op), {{"op", std::string(disk_op_name(op))}});
  }
  const FenceStats fence = disk == nullptr ? FenceStats() : disk->fence().stats();
  add("checks", fence.checks);
  add("check_ns", fence.check_ns);
  add("syncfs", fence.syncfs_calls);
}

void append_shard_gauges(std::span<const std::shared_ptr<DiskShard>> shards, std::vector<ProviderMetric>& out) {
  const auto total = [&](std::string name, auto metric) {
    uint64_t sum = 0;
    for (const auto& shard : shards) sum += shard->disk() == nullptr ? 0 : static_cast<uint64_t>(metric(*shard));
    out.push_back({std::move(name), static_cast<double>(sum)});
  };
  total("disk_queue_objects", [](const DiskShard& shard) { return shard.queue().records(); });
  total("disk_queue_bytes", [](const DiskShard& shard) { return shard.queue().bytes(); });
  total("disk_objects", [](const DiskShard& shard) { return shard.disk()->objects(); });
  total("disk_bytes", [](const DiskShard& shard) { return shard.disk()->used_bytes(); });
  total("disk_capacity_bytes", [](const DiskShard& shard) { return shard.disk()->config().capacity_bytes; });
  total("disk_index_bytes", [](const DiskShard& shard) { return shard.disk()->index_bytes(); });
  total("disk_recovery_ns", [](const DiskShard& shard) { return shard.disk()->recovery_ns(); });

  using State = ProviderDisk::State;
  std::vector<ProviderDisk> disks;
  for (const auto& shard : shards) disks.push_back(shard->describe());
  const auto gauge = [&](const char* name, State state) {
    for (const ProviderDisk& disk : disks) {
      // Waiting for another process to release the disk is no failure, and must not raise an alert.
      out.push_back({name, disk.state == state && !disk.is_used_elsewhere ? 1.0 : 0.0, {{"dir", disk.directory}}});
    }
  };
  gauge("disk_fenced", State::fenced);
  gauge("disk_suspended", State::suspended);
  gauge("disk_absent", State::absent);
  gauge("disk_draining", State::draining);
  gauge("disk_drained", State::drained);
  for (size_t i = 0; i < shards.size(); ++i) {
    if (disks[i].state != State::fenced) continue;
    const FenceReason reason = shards[i]->disk()->fence().reason();
    MetricLabels labels = {{"dir", disks[i].directory},
                           {"reason", reason.reason},
                           {"op", std::string(disk_op_name(reason.op))},
                           {"errno", std::string(errno_name(reason.sys_errno))}};
    out.push_back({"disk_fence_info", 1, std::move(labels)});
  }
}

}  // namespace ragfs
