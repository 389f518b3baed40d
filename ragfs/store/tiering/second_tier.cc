#include "ragfs/store/tiering/second_tier.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxTickMs = 250;
constexpr int64_t kRecoveryWaitMs = 1'000;  // at startup
constexpr uint64_t kSmallBytes = 1024;      // values up to this size are flushed first at shutdown
constexpr int64_t kQueueRetryMs = 20;       // at shutdown, while a queue is full

std::vector<DiskShard::Config> shard_configs(const SecondTierConfig& config) {
  std::vector<DiskShard::Config> shards;
  for (DiskTierConfig disk : config.disks) {
    disk.clock = config.clock;
    shards.push_back({.disk = std::move(disk),
                      .queue_bytes = config.queue_bytes,
                      .queue_records = config.queue_records,
                      .flush_ms = config.flush_ms,
                      .task_timeout_ms = config.task_timeout_ms,
                      .removal_wait_ms = config.removal_wait_ms});
  }
  return shards;
}

}  // namespace

Result<void> SecondTierConfig::validate() const {
  if (disks.empty() || disks.size() > kMaxDirectories) {
    return fail(ErrorCode::config, fmt::format("{} disk directories; allowed: 1 to {}", disks.size(), kMaxDirectories));
  }
  std::set<std::string> names;
  for (const DiskTierConfig& disk : disks) {
    RAGFS_RETURN_IF_ERROR(disk.validate());
    if (!names.insert(disk.directory).second) {
      return fail(ErrorCode::config, fmt::format("directory {} is listed twice", disk.directory));
    }
  }
  if (queue_bytes < (uint64_t{1} << 20)) return fail(ErrorCode::config, "queue_bytes is below 1 MiB");
  if (queue_records == 0) return fail(ErrorCode::config, "queue_records is 0");
  if (flush_ms < 1) return fail(ErrorCode::config, "flush_ms is below 1");
  if (task_timeout_ms < 1) return fail(ErrorCode::config, "task_timeout_ms is below 1");
  if (read_timeout_ms < 1) return fail(ErrorCode::config, "read_timeout_ms is below 1");
  if (removal_wait_ms < 0) return fail(ErrorCode::config, "removal_wait_ms is below 0");
  if (clock == nullptr) return fail(ErrorCode::config, "clock is not set");
  return {};
}

SecondTier::SecondTier(SecondTierConfig config, StoreLog log, PosixFiles& files)
    : config_(std::move(config)),
      shared_(std::make_shared<DiskShard::Shared>(std::move(log), config_.state_dir)),
      disks_(shard_configs(config_), shared_, files) {}

Result<std::unique_ptr<SecondTier>> SecondTier::open(SecondTierConfig config, StoreLog log, PosixFiles& files) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  auto tier = std::unique_ptr<SecondTier>(new SecondTier(std::move(config), std::move(log), files));
  tier->shared_->wake_control_thread.set([raw = tier.get()] { (void)raw->control_.wake(); });
  RAGFS_RETURN_IF_ERROR(tier->control_.wake());
  // Wait briefly, so that a small cache is fully recovered before the first request.
  const Deadline timeout = Deadline::in_ms(with_slack(kRecoveryWaitMs));
  for (const auto& shard : tier->shards()) {
    if (shard->disk() != nullptr) shard->disk()->wait_recovered(timeout);
  }
  return tier;
}

SecondTier::~SecondTier() { close(Deadline::in_ms(0)); }

// --- reading ---

std::optional<Bytes> SecondTier::get(std::string_view key, uint64_t hash, Deadline deadline, bool prefetched) {
  // Taken before the read, so that promote() rejects the value if the key is put or erased in the meantime.
  const uint64_t ticket = shared_->changes.now();
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(config_.read_timeout_ms));
  std::optional<DiskHit> hit = disks_.for_key(hash)->get(key, hash, until);
  if (!hit) return std::nullopt;
  if (config_.promote_hits != 0 && hit->hits >= config_.promote_hits) promote(key, hash, *hit, ticket, prefetched);
  return std::move(hit->value);
}

void SecondTier::promote(std::string_view key, uint64_t hash, const DiskHit& hit, uint64_t ticket, bool prefetched) {
  // Disk records outlive the process and expire by the wall clock. The memory tier uses the monotonic clock.
  int64_t expires_at_ns = 0;
  if (hit.expires_at_ms != 0) {
    const int64_t left_ms = hit.expires_at_ms - config_.clock->wall_ns() / 1'000'000;
    if (left_ms <= 0) return;
    expires_at_ns = config_.clock->monotonic_ns() + left_ms * 1'000'000;
  }
  const MemoryTier::Item item{
      .key = key,
      .hash = hash,
      .head = hit.value.view(),
      .tail = {},
      .options = {
          .expires_at_ns = expires_at_ns, .preferred = (hit.flags & kRecordPreferred) != 0, .prefetched = prefetched}};
  const bool stored = memory_->put_unless_changed(item, shared_->changes, ticket) == MemoryTier::Promotion::stored;
  (stored ? promotions_ : promotions_rejected_).fetch_add(1, std::memory_order_relaxed);
}

// --- puts, erases and evictions ---

void SecondTier::begin(uint64_t hash, Deadline deadline) {
  shared_->changes.begin(hash);
  disks_.for_key(hash)->invalidate(hash, deadline);
}

void SecondTier::offload(const EvictedObject& object, uint64_t ticket) {
  const std::shared_ptr<DiskShard> shard = disks_.for_key(object.hash);
  if (shard->should_skip(object.hash, record_bytes(object.key.size(), object.value.size()))) return;
  DiskRecord record;
  record.hash = object.hash;
  record.key = std::string(object.key);
  record.flags = object.preferred ? kRecordPreferred : 0;
  if (object.expires_at_ns != 0) {
    const int64_t left_ns = object.expires_at_ns - config_.clock->monotonic_ns();
    record.expires_at_ms = (config_.clock->wall_ns() + left_ns) / 1'000'000;
  }
  record.value = Bytes::copy(object.value);
  shard->offer(std::move(record), ticket);
}

void SecondTier::offload_blocking(const EvictedObject& object, uint64_t ticket, Deadline deadline) {
  const std::shared_ptr<DiskShard> shard = disks_.for_key(object.hash);
  const uint64_t bytes = record_bytes(object.key.size(), object.value.size());
  while (shard->usable() && !shard->queue().has_space(bytes) && !deadline.expired()) {
    shard->queue().request_flush();
    shard->queue().wait_empty(Deadline::earlier(deadline, Deadline::in_ms(kQueueRetryMs)));
  }
  offload(object, ticket);
}

void SecondTier::evicted(const EvictedObject& object, uint64_t ticket) {
  if (closed_.load(std::memory_order_relaxed)) return;
  offload(object, ticket);
}

// --- flushing, purging and closing ---

void SecondTier::offload_key(std::string_view key, uint64_t hash, Deadline deadline) {
  const uint64_t ticket = shared_->changes.now();
  memory_->visit_one(key, hash, [&](const EvictedObject& object) { offload_blocking(object, ticket, deadline); });
}

bool SecondTier::flush(Deadline deadline) {
  bool all = true;
  for (const auto& shard : shards()) shard->queue().request_flush();
  for (const auto& shard : shards()) {
    if (shard->disk() != nullptr && !shard->queue().wait_empty(deadline)) all = false;
  }
  return all;
}

Result<uint64_t> SecondTier::purge(std::span<const std::string> prefixes, Deadline deadline) {
  uint64_t purged = 0;
  std::optional<Error> error;  // the first error; the remaining directories are still purged
  for (const auto& shard : shards()) {
    const Result<uint64_t> shard_purged = shard->purge(prefixes, deadline);
    if (shard_purged) {
      purged += *shard_purged;
    } else if (!error) {
      error = shard_purged.error();
    }
  }
  if (error) return std::unexpected(*std::move(error));
  return purged;
}

void SecondTier::flush_memory(bool small, Deadline deadline) {
  const uint64_t ticket = shared_->changes.now();
  memory_->visit([&](const EvictedObject& object) {
    if ((object.value.size() <= kSmallBytes) != small) return !deadline.expired();
    offload_blocking(object, ticket, deadline);
    return !deadline.expired();
  });
}

void SecondTier::close(Deadline deadline) {
  if (closed_.exchange(true)) return;
  if (memory_ != nullptr) {
    // Small objects go first, so that as many objects as possible are saved before the deadline.
    flush_memory(/*small=*/true, deadline);
    flush_memory(/*small=*/false, deadline);
  }
  disks_.close(deadline);
  // Stop the control thread last: it must detect a disk that hangs during the flush, or that disk uses up the deadline.
  shared_->wake_control_thread.set({});  // the threads of a hung disk may outlive this object
  control_.stop();
}

// --- the control thread; requests never wait for it ---

Deadline SecondTier::tick() {
  disks_.tick();
  // Tick about four times per hang timeout, so that a hang is detected soon after the timeout.
  int64_t tick_ms = kMaxTickMs;
  for (const DiskTierConfig& disk : config_.disks) tick_ms = std::min(tick_ms, disk.hang_timeout_ms / 4 + 1);
  return Deadline::in_ms(tick_ms);
}

// --- status and metrics ---

std::vector<std::string> SecondTier::warnings() const {
  std::vector<std::string> out;
  for (const ProviderDisk& disk : disks_.describe()) {
    if (disk.state == ProviderDisk::State::fenced) {
      out.push_back(
          fmt::format("disk directory {} is fenced ({}); replace or repair the disk, then run `ragfs disk "
                      "attach` or restart",
                      disk.directory, disk.reason));
    } else if (disk.state != ProviderDisk::State::serving) {
      const bool suspended = disk.state == ProviderDisk::State::suspended;
      out.push_back(fmt::format("disk directory {} is {}: {}", disk.directory, suspended ? "suspended" : "not used",
                                disk.reason));
    }
  }
  return out;
}

std::vector<ProviderMetric> SecondTier::metrics() const {
  std::vector<ProviderMetric> out = disks_.metrics();
  out.push_back({"disk_promotions_total", static_cast<double>(promotions_.load())});
  out.push_back({"disk_promotions_rejected_total", static_cast<double>(promotions_rejected_.load())});
  return out;
}

}  // namespace ragfs
