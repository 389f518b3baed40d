#include "ragfs/store/tiering/disk_shard.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <thread>
#include <utility>

#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

namespace ragfs {
namespace {
constexpr int64_t kTakeTimeoutMs = 500;
constexpr int64_t kMinBackoffMs = 50;
constexpr int64_t kMaxBackoffMs = 5'000;
constexpr int64_t kMinOpenTimeoutMs = 5'000;

struct OpenState {
  Mutex mutex;
  CondVar changed;
  std::optional<Result<std::unique_ptr<DiskTier>>> opened RAGFS_GUARDED_BY(mutex);
  bool abandoned RAGFS_GUARDED_BY(mutex) = false;
};

// Opens the tier on a detached thread, so that a hung disk cannot block startup. `keep_alive` owns `config` and is held
// until the thread exits.
Result<std::unique_ptr<DiskTier>> open_with_timeout(const DiskTierConfig& config, DiskTierEvents events,
                                                    PosixFiles& files, std::shared_ptr<DiskIndex> index,
                                                    std::shared_ptr<void> keep_alive) {
  const auto state = std::make_shared<OpenState>();
  std::thread([state, &config, events = std::move(events), &files, index = std::move(index),
               keep_alive = std::move(keep_alive)]() mutable {
    auto opened = DiskTier::open(config, std::move(events), files, std::move(index));
    const MutexLock lock(state->mutex);
    if (state->abandoned) return;  // destroying `opened` closes the tier
    state->opened = std::move(opened);
    state->changed.notify_all();
  }).detach();
  const Deadline timeout = Deadline::in_ms(std::max(config.hang_timeout_ms, kMinOpenTimeoutMs));
  const MutexLock lock(state->mutex);
  while (!state->opened) {
    if (state->changed.wait_until(state->mutex, timeout) || state->opened) continue;
    state->abandoned = true;
    return fail(ErrorCode::timeout,
                fmt::format("{}: the disk does not respond; check it, then restart", config.directory));
  }
  return std::move(*state->opened);
}

}  // namespace

std::string_view offload_counter_name(OffloadCounter counter) {
  static constexpr std::array<std::string_view, kOffloadCounterCount> kNames = {
      "offload_queued",  "offload_shed",     "offload_changed", "offload_already_present", "offload_too_large",
      "offload_skipped", "queue_hits",       "offload_written", "offload_write_dropped",   "offload_write_retries",
      "offload_expired", "offload_released", "late_removals"};
  return kNames[static_cast<size_t>(counter)];
}

DiskShard::DiskShard(Config config, std::shared_ptr<Shared> shared)
    : config_(std::move(config)),
      path_hash_(hash64(config_.disk.directory)),
      shared_(std::move(shared)),
      queue_(config_.queue_bytes, config_.queue_records) {}

DiskShard::~DiskShard() {
  if (writer_.joinable()) writer_.detach();  // the writer dropped the last reference and is running this destructor
}

std::shared_ptr<DiskShard> DiskShard::open(Config config, std::shared_ptr<Shared> shared, PosixFiles& files) {
  std::shared_ptr<DiskShard> shard = std::unique_ptr<DiskShard>(new DiskShard(std::move(config), std::move(shared)));
  // The shard owns the tier, so a raw pointer in the tier's callbacks stays valid.
  DiskShard* const raw = shard.get();
  DiskTierEvents events;
  events.log = shard->shared_->log;
  events.on_fence = [shared = shard->shared_] { shared->wake_control_thread(); };
  events.before_reinsert = [raw] { return raw->shared_->changes.now(); };
  events.reinsert = [raw](DiskRecord record, uint64_t ticket) { raw->offer(std::move(record), ticket); };
  auto opened = open_with_timeout(shard->config_.disk, std::move(events), files, shard->index_, shard);
  if (!opened) {
    shard->reason_ = opened.error().text();
    store_log(shard->shared_->log, fmt::format("action=disk_not_used dir={} - {}; serving from memory without it",
                                               shard->directory(), shard->reason_));
    return shard;
  }
  shard->disk_ = std::move(*opened);
  shard->writer_ = std::thread([shard] {
    shard->write_loop();
    shard->writer_finished_.set();
  });
  return shard;
}

bool DiskShard::usable() const {
  if (disk_ == nullptr) return false;
  const DiskState state = disk_->state();
  return state == DiskState::serving || state == DiskState::recovering;
}

std::optional<DiskHit> DiskShard::get(std::string_view key, uint64_t hash, Deadline deadline) {
  if (disk_ == nullptr) return std::nullopt;
  if (std::optional<DiskRecord> waiting = queue_.find(key, hash)) {
    const int64_t now_ms = config_.disk.clock->wall_ns() / 1'000'000;
    if (waiting->expires_at_ms != 0 && waiting->expires_at_ms <= now_ms) return std::nullopt;
    add(OffloadCounter::queue_hits);
    // A read right after eviction shows that the object is hot. Report the maximum hit count so that it is promoted.
    return DiskHit{std::move(waiting->value), waiting->generation, waiting->expires_at_ms, waiting->flags, UINT8_MAX};
  }
  return disk_->read(key, hash, deadline);
}

bool DiskShard::should_skip(uint64_t hash, uint64_t bytes) {
  if (!usable()) {
    add(OffloadCounter::skipped);
  } else if (bytes > disk_->max_record_bytes()) {
    add(OffloadCounter::too_large);
  } else if (disk_->contains(hash)) {
    add(OffloadCounter::already_present);
  } else if (!queue_.has_space(bytes)) {
    add(OffloadCounter::shed);
  } else {
    return false;
  }
  return true;
}

OffloadQueue::Offer DiskShard::offer(DiskRecord record, uint64_t ticket) {
  if (!usable()) {
    add(OffloadCounter::skipped);
    return OffloadQueue::Offer::full;
  }
  const OffloadQueue::Offer result = queue_.offer(std::move(record), *index_, shared_->changes, ticket);
  switch (result) {
    case OffloadQueue::Offer::queued: add(OffloadCounter::queued); break;
    case OffloadQueue::Offer::full: add(OffloadCounter::shed); break;
    case OffloadQueue::Offer::changed: add(OffloadCounter::changed); break;
    case OffloadQueue::Offer::already_present: add(OffloadCounter::already_present); break;
  }
  return result;
}

Result<uint64_t> DiskShard::purge(std::span<const std::string> prefixes, Deadline deadline) {
  if (!usable()) {
    return fail(ErrorCode::unavailable, fmt::format("disk directory {} cannot be purged: {}", directory(),
                                                    disk_ == nullptr ? reason_ : "it is fenced, suspended or closed"));
  }
  const size_t waiting = queue_.remove_prefixes(prefixes);
  // A batch that is being written may contain matching keys. Wait until it is in a bucket.
  queue_.request_flush();
  if (!queue_.wait_empty(deadline)) {
    return fail(ErrorCode::timeout, fmt::format("disk directory {}: objects are still being written", directory()));
  }
  auto on_disk = disk_->purge(prefixes, deadline);
  if (!on_disk) return on_disk;
  return waiting + *on_disk;
}

void DiskShard::invalidate(uint64_t hash, Deadline deadline) {
  if (disk_ == nullptr) return;
  queue_.remove(hash);
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(config_.removal_wait_ms));
  if (!disk_->erase(hash, index_->latest_generation(), until)) add(OffloadCounter::late_removals);
}

// --- the writer thread ---

void DiskShard::back_off() {
  backoff_ms_ = std::clamp(2 * backoff_ms_, kMinBackoffMs, kMaxBackoffMs);
  const Deadline until = Deadline::in_ms(backoff_ms_);
  const MutexLock lock(mutex_);
  while (!closing_ && !until.expired()) changed_.wait_until(mutex_, until);
}

void DiskShard::write(const std::vector<DiskRecord>& batch) {
  const auto written = disk_->write(batch, [this](const DiskRecord& record) { return queue_.is_live(record); });
  if (written) {
    add(OffloadCounter::written, *written);
    queue_.complete(batch);
    backoff_ms_ = 0;
    return;
  }
  if (disk_->state() == DiskState::suspended) {
    queue_.requeue(batch);
    add(OffloadCounter::write_retries);
  } else {
    add(OffloadCounter::write_dropped, queue_.complete(batch));
    store_log(shared_->log, fmt::format("action=disk_write_failed dir={} objects={} - {}", directory(), batch.size(),
                                        written.error().text()));
  }
  back_off();
}

void DiskShard::write_loop() {
  Deadline until;
  while (true) {
    const std::vector<DiskRecord> batch =
        queue_.take(disk_->max_record_bytes(), config_.flush_ms, Deadline::in_ms(kTakeTimeoutMs));
    if (!batch.empty()) write(batch);
    disk_->drain_if_requested();  // on this thread because it can hang
    const MutexLock lock(mutex_);
    if (!closing_) continue;
    until = close_deadline_;
    if (queue_.records() == 0 || until.expired() || !usable()) break;
  }
  queue_.stop();
  queue_.release();
  disk_->close(until);
}

void DiskShard::close(Deadline deadline) {
  if (disk_ == nullptr) return;
  {
    const MutexLock lock(mutex_);
    closing_ = true;
    close_deadline_ = deadline;
    changed_.notify_all();
  }
  queue_.request_flush();
  queue_.stop();
  if (writer_finished_.wait_until(deadline)) {
    writer_.join();
  } else {
    store_log(
        shared_->log,
        fmt::format("action=disk_close_late dir={} - the disk does not respond; closing continues in the background",
                    directory()));
  }
}

// --- called by the control thread ---

void DiskShard::expire_tasks() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (now_ns < next_expiry_ns_) return;
  next_expiry_ns_ = now_ns + std::min(config_.task_timeout_ms, kMaxBackoffMs) * 1'000'000 / 4;
  const size_t expired = queue_.expire(config_.flush_ms + config_.task_timeout_ms);
  if (expired == 0) return;
  add(OffloadCounter::expired, expired);
  store_log(shared_->log, fmt::format("action=offload_tasks_expired dir={} objects={} - not written within {} ms",
                                      directory(), expired, config_.flush_ms + config_.task_timeout_ms));
}

void DiskShard::tick() {
  if (disk_ == nullptr) return;
  disk_->check_for_hangs();
  expire_tasks();
  if (!disk_->fence().fenced()) return;
  if (!queue_released_ && fence_rule(FenceRule::kReleaseQueue)) {
    queue_released_ = true;
    index_->disable();
    const size_t released = queue_.release();
    add(OffloadCounter::released, released);
    store_log(shared_->log, fmt::format("action=release_offload_queue dir={} objects={}", directory(), released));
  }
  disk_->release();
}

}  // namespace ragfs
