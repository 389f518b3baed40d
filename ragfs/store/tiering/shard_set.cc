#include "ragfs/store/tiering/shard_set.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {
constexpr int64_t kReleaseWaitMs = 1'000;  // for the old shard to unlock the directory
constexpr int64_t kTakeOverIntervalMs = 1'000;
}  // namespace

ShardSet::Slot::Slot(DiskShard::Config config_in)
    : config(std::move(config_in)), path_hash(hash64(config.disk.directory)) {}

std::shared_ptr<DiskShard> ShardSet::Slot::shard() const {
  const MutexLock lock(mutex);
  return current;
}

std::vector<std::shared_ptr<DiskShard>> ShardSet::Slot::users() const {
  const MutexLock lock(mutex);
  if (attaching) return {};
  std::vector<std::shared_ptr<DiskShard>> shards = {current};
  for (const auto& shard : failed_attaches) shards.push_back(shard);
  return shards;
}

ShardSet::ShardSet(std::vector<DiskShard::Config> configs, std::shared_ptr<DiskShard::Shared> shared, PosixFiles& files)
    : shared_(std::move(shared)), files_(files) {
  for (DiskShard::Config& config : configs) {
    Slot& slot = *slots_.emplace_back(std::make_unique<Slot>(std::move(config)));
    std::shared_ptr<DiskShard> shard = DiskShard::open(slot.config, shared_, files_, Deadline::never());
    const MutexLock lock(slot.mutex);
    slot.current = std::move(shard);
  }
}

// The slot with the highest weight for this key. mix64() is a bijection, so there are no ties.
std::shared_ptr<DiskShard> ShardSet::for_key(uint64_t hash) const {
  return (*std::ranges::max_element(slots_, {}, [&](const auto& slot) { return mix64(hash ^ slot->path_hash); }))
      ->shard();
}

std::vector<std::shared_ptr<DiskShard>> ShardSet::all() const {
  std::vector<std::shared_ptr<DiskShard>> shards;
  shards.reserve(slots_.size());
  for (const auto& slot : slots_) shards.push_back(slot->shard());
  return shards;
}

std::vector<ProviderDisk> ShardSet::describe() const {
  std::vector<ProviderDisk> disks;
  for (const auto& shard : all()) disks.push_back(shard->describe());
  return disks;
}

void ShardSet::probe(Deadline deadline) const {
  std::vector<std::shared_ptr<DiskShard>> shards = all();
  std::erase_if(shards, [](const auto& shard) { return !shard->usable(); });
  for (const auto& shard : shards) shard->disk()->request_probe();
  for (const auto& shard : shards) shard->disk()->wait_for_probe(deadline);
}

Result<ShardSet::Slot*> ShardSet::find(std::string_view directory) const {
  for (const auto& slot : slots_) {
    if (slot->config.disk.directory == directory) return slot.get();
  }
  return fail(ErrorCode::not_found, fmt::format("{} is not a configured disk directory", directory));
}

Result<void> ShardSet::drain(std::string_view directory, int64_t grace_ms, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(Slot * slot, find(directory));
  const std::vector<std::shared_ptr<DiskShard>> users = slot->users();
  RAGFS_PAUSE_POINT("shards.before_drain");
  for (const auto& shard : users) {
    shard->drain(grace_ms);
    if (shard->wait_released(deadline)) continue;
    return fail(ErrorCode::timeout, fmt::format("{} is still in use; the drain continues", directory));
  }
  // An attach may have begun in the meantime. It is not locked out, because it may replace a disk that hangs.
  if (!users.empty() && slot->users() == users) return {};
  return fail(ErrorCode::would_block, fmt::format("{} is being attached; try again", directory));
}

Result<void> ShardSet::attach(std::string_view directory, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(Slot * slot, find(directory));
  Slot& found = *slot;
  {
    const MutexLock lock(found.mutex);
    if (std::exchange(found.attaching, true)) {
      return fail(ErrorCode::would_block, fmt::format("{} is already being attached", directory));
    }
  }
  Result<void> result = reopen(found, deadline);
  const MutexLock lock(found.mutex);
  found.attaching = false;
  return result;
}

Result<void> ShardSet::reopen(Slot& slot, Deadline deadline) {
  const std::shared_ptr<DiskShard> old = slot.shard();
  if (old->usable()) return {};
  // Only a shard that never opened its disk, or has fenced it, can be replaced. Any other unusable shard is being
  // drained, or is suspended because a system call hangs.
  if (old->disk() != nullptr && !old->disk()->fence().fenced()) {
    return fail(ErrorCode::would_block,
                fmt::format("{} is {}; it can be attached after `ragfs disk drain` has finished", old->directory(),
                            old->describe().state == ProviderDisk::State::draining ? "draining" : "suspended"));
  }
  // Continue even if a call on the old disk hangs, because another disk may now be mounted in its place.
  old->drain(0);  // ends the old shard's writer thread, which closes the fenced disk
  old->wait_released(Deadline::earlier(deadline, Deadline::in_ms(kReleaseWaitMs)));
  DiskShard::Config config = slot.config;
  config.disk.attach = true;  // discards the objects on the disk, which may be stale
  const std::shared_ptr<DiskShard> shard = DiskShard::open(std::move(config), shared_, files_, deadline);
  if (shard->disk() == nullptr) {
    const auto is_released = [](const auto& failed) { return failed->wait_released(Deadline::in_ms(0)); };
    const MutexLock lock(slot.mutex);
    slot.failed_attaches.push_back(shard);
    std::erase_if(slot.failed_attaches, is_released);
    // An attempt to open the disk keeps the directory's lock while it hangs, so do not blame another process then.
    const bool open_hangs = !slot.failed_attaches.empty() || (old->disk() == nullptr && !is_released(old));
    if (shard->found_in_use() && open_hangs) {
      return fail(ErrorCode::unavailable, fmt::format("{}: the disk does not respond; check it", old->directory()));
    }
    return fail(ErrorCode::unavailable, shard->reason());
  }
  if (!replace(slot, shard)) {
    shard->close(deadline);
    return fail(ErrorCode::unavailable, "the cache is closed");
  }
  store_log(shared_->log,
            fmt::format("action=disk_attached dir={} - the disk is in use and empty", shard->directory()));
  return {};
}

void ShardSet::take_over(Slot& slot) {
  {
    const MutexLock lock(slot.mutex);
    if (!slot.current->found_in_use() || std::exchange(slot.attaching, true)) return;
  }
  DiskShard::Config config = slot.config;
  config.is_retry = true;
  const std::shared_ptr<DiskShard> shard = DiskShard::open(std::move(config), shared_, files_, Deadline::never());
  if (!shard->found_in_use() && !replace(slot, shard)) {
    shard->close(Deadline::in_ms(kReleaseWaitMs));
  } else if (shard->disk() != nullptr) {
    store_log(shared_->log,
              fmt::format("action=disk_attached dir={} - the other process has released it", shard->directory()));
  }
  const MutexLock lock(slot.mutex);
  slot.attaching = false;
}

bool ShardSet::replace(Slot& slot, std::shared_ptr<DiskShard> shard) {
  const MutexLock lock(mutex_);
  if (closed_) return false;
  {
    const MutexLock slot_lock(slot.mutex);
    shard.swap(slot.current);
    slot.failed_attaches.clear();  // this disk responds, so any that still hang are on the one that it replaces
  }
  add_shard_counters(*shard, replaced_counters_);
  replaced_.push_back(std::move(shard));
  return true;
}

std::vector<ProviderMetric> ShardSet::metrics() const {
  const MutexLock lock(mutex_);
  const std::vector<std::shared_ptr<DiskShard>> shards = all();
  std::vector<ProviderMetric> out = replaced_counters_;
  for (const auto& shard : shards) add_shard_counters(*shard, out);
  append_shard_gauges(shards, out);
  return out;
}

void ShardSet::tick() {
  std::vector<std::shared_ptr<DiskShard>> shards = all();
  {
    const MutexLock lock(mutex_);
    // Replaced shards get a tick too. The copies also keep erase_if() from destroying a shard under the lock.
    shards.insert(shards.end(), replaced_.begin(), replaced_.end());
    std::erase_if(replaced_, [](const auto& shard) { return shard->wait_released(Deadline::in_ms(0)); });
  }
  for (const auto& shard : shards) shard->tick();
  if (!next_take_over_.expired()) return;
  next_take_over_ = Deadline::in_ms(kTakeOverIntervalMs);
  for (const auto& slot : slots_) take_over(*slot);
}

void ShardSet::close(Deadline deadline) {
  {
    const MutexLock lock(mutex_);
    closed_ = true;
  }
  for (const auto& shard : all()) shard->close(deadline);
}

}  // namespace ragfs
