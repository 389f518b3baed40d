#include "ragfs/store/tiering/disk_shard.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <system_error>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/exhaustion.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

namespace ragfs {
namespace {
constexpr int64_t kTakeTimeoutMs = 500;
constexpr int64_t kMaxExpiryPeriodMs = 5'000;
constexpr int64_t kMinOpenTimeoutMs = 5'000;
constexpr int64_t kProbePeriodNs = 60 * kNsPerSec;

struct OpenState {
  Mutex mutex;
  CondVar changed;
  std::optional<Result<std::unique_ptr<DiskTier>>> opened RAGFS_GUARDED_BY(mutex);
  bool abandoned RAGFS_GUARDED_BY(mutex) = false;
};

}  // namespace

std::string_view offload_counter_name(OffloadCounter counter) {
  static constexpr std::array<std::string_view, kOffloadCounterCount> kNames = {
      "offload_queued",  "offload_shed",     "offload_changed", "offload_too_large",
      "offload_skipped", "queue_hits",       "offload_written", "offload_write_dropped",
      "offload_expired", "offload_released", "late_removals"};
  return kNames[static_cast<size_t>(counter)];
}

DiskShard::DiskShard(Config config, std::shared_ptr<Shared> shared)
    : config_(std::move(config)),
      shared_(std::move(shared)),
      queue_(config_.queue_bytes, config_.queue_records),
      next_probe_ns_(config_.disk.clock->monotonic_ns() + kProbePeriodNs) {}

DiskShard::~DiskShard() {
  if (writer_.joinable()) writer_.detach();  // the writer dropped the last reference and is running this destructor
}

std::shared_ptr<DiskShard> DiskShard::open(Config config, std::shared_ptr<Shared> shared, PosixFiles& files,
                                           Deadline deadline) {
  std::shared_ptr<DiskShard> shard = std::unique_ptr<DiskShard>(new DiskShard(std::move(config), std::move(shared)));
  auto opened = shard->open_disk_on_thread(shard, files, deadline);
  {
    const MutexLock lock(shard->mutex_);
    if (opened) {
      shard->enter(ShardState::open);
    } else if (opened.error().code == ErrorCode::unavailable) {
      shard->enter(ShardState::found_drained);
    } else if (opened.error().code == ErrorCode::already_exists) {
      shard->enter(ShardState::found_in_use);
    }
  }
  if (!opened) {
    const Error& error = opened.error();
    shard->reason_ = error.sys_errno != 0 ? error.text() : error.message;
    if (shard->found_in_use() && shard->config_.is_retry) return shard;
    shard->log_not_used();
    return shard;
  }
  shard->disk_ = std::move(*opened);
  const Result<void> started = shard->writer_.start("ragfs-offload", [shard] {
    shard->write_loop();
    shard->writer_finished_.set();
    shard->shared_->wake_control_thread.invoke();
  });
  if (started) return shard;
  // No other thread has seen the shard yet, so it can still become one whose disk was never opened.
  shard->disk_.reset();
  shard->released_.set();
  shard->reason_ = started.error().message;
  shard->log_not_used();
  const MutexLock lock(shard->mutex_);
  shard->state_ = ShardState::absent;
  return shard;
}

void DiskShard::log_not_used() const {
  store_log(shared_->log,
            fmt::format("action=disk_not_used dir={} - {}; serving from memory without it", directory(), reason_));
}

// Fails with `unavailable` only if the directory has a DRAIN file.
Result<std::unique_ptr<DiskTier>> DiskShard::open_disk(PosixFiles& files) {
  if (auto mounted = shared_->mounts.check(directory()); !mounted) return fail(ErrorCode::io, mounted.error().message);
  // The shard owns the tier, so `this` stays valid in the tier's callbacks.
  DiskTierEvents events;
  events.log = shared_->log;
  events.on_fence = [shared = shared_] { shared->wake_control_thread.invoke(); };
  // Reinsertion: when the tier evicts or purges a bucket, the records that it wants to keep return to the queue. The
  // ticket is taken before they are read, so that offer() rejects a record whose key was put or erased since then.
  events.before_reinsert = [this] { return shared_->changes.now(); };
  events.reinsert = [this](DiskRecord record, uint64_t ticket) { offer(std::move(record), ticket); };
  return catch_exhaustion([&] { return DiskTier::open(config_.disk, std::move(events), files, index_); });
}

// The thread is detached, so that a hung disk cannot block the caller. It keeps the shard alive while it uses it.
// If the caller has timed out, the thread closes the disk as soon as it has been opened. For an attach, it first
// creates the DRAIN file.
Result<std::unique_ptr<DiskTier>> DiskShard::open_disk_on_thread(std::shared_ptr<DiskShard> self, PosixFiles& files,
                                                                 Deadline deadline) {
  const auto state = std::make_shared<OpenState>();
  auto open = [state, self = std::move(self), &files]() mutable {
    auto opened = self->open_disk(files);
    if (!opened) self->released_.set();
    {
      const MutexLock lock(state->mutex);
      if (!state->abandoned) {
        self.reset();  // the caller has a reference; this one could keep the directory locked after close()
        state->opened = std::move(opened);
        state->changed.notify_all();
        return;
      }
    }
    // The caller was told that the attach failed, so a restart must not use the disk either.
    if (opened && self->config_.disk.attach) {
      if (auto created = (*opened)->create_drain_file(); !created) self->log_drain_not_saved(created.error());
    }
    if (opened) opened->reset();  // closes the tier
    self->released_.set();
  };
  if (Result<void> started = Thread::start_detached("ragfs-disk-open", std::move(open)); !started) {
    released_.set();
    return std::unexpected(started.error());
  }
  const Deadline timeout =
      Deadline::earlier(deadline, Deadline::in_ms(std::max(config_.disk.hang_timeout_ms, kMinOpenTimeoutMs)));
  const MutexLock lock(state->mutex);
  while (!state->opened) {
    if (state->changed.wait_until(state->mutex, timeout) || state->opened) continue;
    state->abandoned = true;
    return fail(ErrorCode::timeout, fmt::format("{}: the disk does not respond; check it", directory()));
  }
  return std::move(*state->opened);
}

bool DiskShard::may_enter(ShardState next) const {
  switch (next) {
    case ShardState::absent: return false;
    case ShardState::found_drained:
    case ShardState::found_in_use:
    case ShardState::open: return state_ == ShardState::absent;
    case ShardState::draining:
    case ShardState::closing: return state_ == ShardState::open;
    case ShardState::draining_and_closing: return state_ == ShardState::draining || state_ == ShardState::closing;
  }
  std::unreachable();
}

void DiskShard::enter(ShardState next) {
  RAGFS_DCHECK(may_enter(next));
  state_ = next;
}

bool DiskShard::is_draining() const {
  const ShardState state = state_;
  return state == ShardState::draining || state == ShardState::draining_and_closing;
}

bool DiskShard::is_closing() const {
  const ShardState state = state_;
  return state == ShardState::closing || state == ShardState::draining_and_closing;
}

bool DiskShard::usable() const {
  if (disk_ == nullptr || is_draining()) return false;
  const DiskState state = disk_->state();
  return state == DiskState::serving || state == DiskState::recovering;
}

ProviderDisk DiskShard::describe() const {
  using State = ProviderDisk::State;
  const auto out_of_service = [&](State state, std::string reason) {
    return ProviderDisk{
        .directory = directory(), .state = state, .reason = std::move(reason), .is_used_elsewhere = found_in_use()};
  };
  if (state_ == ShardState::found_drained) return out_of_service(State::drained, reason_);
  if (disk_ == nullptr) return out_of_service(State::absent, reason_);
  const FenceReason fence = disk_->fence().reason();
  if (!fence.reason.empty() && fence.reason != FenceReason::kDrained) {
    return out_of_service(State::fenced, fmt::format("{}: {} failed with {}", fence.reason, disk_op_name(fence.op),
                                                     errno_name(fence.sys_errno)));
  }
  if (released_.is_set()) return out_of_service(State::drained, "taken out of service by an operator");
  ProviderDisk disk{.directory = directory(),
                    .state = State::serving,
                    .reason = disk_->shortage(),
                    .objects = disk_->objects(),
                    .used_bytes = disk_->used_bytes(),
                    .capacity_bytes = config_.disk.capacity_bytes};
  if (is_draining()) {
    disk.state = State::draining;
    disk.reason = fence.reason.empty() ? "being taken out of service by an operator"
                                       : "taken out of service by an operator; waiting for the disk to respond";
  } else if (disk_->state() == DiskState::suspended) {
    disk.state = State::suspended;
    disk.reason = "the disk does not respond";
  }
  return disk;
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
  std::optional<DiskHit> hit = disk_->read(key, hash, deadline);
  if (hit && is_draining()) hit->hits = UINT8_MAX;  // promotion keeps it cached after the drain
  return hit;
}

bool DiskShard::should_skip(uint64_t hash, uint64_t bytes) {
  if (!usable()) {
    add(OffloadCounter::skipped);
  } else if (bytes > disk_->max_record_bytes()) {
    add(OffloadCounter::too_large);
  } else if (disk_->contains(hash)) {
    return true;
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
    case OffloadQueue::Offer::already_present: break;
  }
  return result;
}

Result<uint64_t> DiskShard::purge(std::span<const std::string> prefixes, Deadline deadline) {
  if (!usable()) {
    return fail(ErrorCode::unavailable,
                fmt::format("disk directory {} cannot be purged: {}", directory(),
                            disk_ == nullptr ? reason_ : "it is drained, fenced, suspended or closed"));
  }
  const size_t waiting = queue_.remove_prefixes(prefixes);
  // A batch that is being written may contain matching keys. Wait until it is in a bucket.
  queue_.request_flush();
  if (!queue_.wait_empty(deadline)) {
    return fail(ErrorCode::timeout, fmt::format("disk directory {}: objects are still being written", directory()));
  }
  RAGFS_ASSIGN_OR_RETURN(auto on_disk, disk_->purge(prefixes, deadline));
  return waiting + on_disk;
}

void DiskShard::invalidate(uint64_t hash, Deadline deadline) {
  if (disk_ == nullptr) return;
  RAGFS_DCHECK(shared_->changes.is_changing(hash));
  queue_.remove(hash);
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(config_.removal_wait_ms));
  if (!disk_->erase(hash, index_->latest_generation(), until)) add(OffloadCounter::late_removals);
}

// --- the writer thread ---

void DiskShard::back_off() {
  const Deadline until = Deadline::in_ns(backoff_.next_ns());
  const MutexLock lock(mutex_);
  while (state_ == ShardState::open && !until.expired()) changed_.wait_until(mutex_, until);
}

void DiskShard::write(const std::vector<DiskRecord>& batch) {
  const auto written = disk_->write(batch, [this](const DiskRecord& record) { return queue_.is_live(record); });
  if (written) {
    add(OffloadCounter::written, *written);
    queue_.complete(batch);
    backoff_.reset();
    return;
  }
  if (disk_->state() == DiskState::suspended) {
    queue_.requeue(batch);
  } else {
    add(OffloadCounter::write_dropped, queue_.complete(batch));
    store_log(shared_->log, fmt::format("action=disk_write_failed dir={} objects={} - {}", directory(), batch.size(),
                                        written.error().text()));
  }
  back_off();
}

// Ends after a drain or close(). After a fence for a disk failure it is idle until one of the two happens.
void DiskShard::write_loop() {
  Deadline until;
  while (true) {
    const std::vector<DiskRecord> batch =
        queue_.take(disk_->max_record_bytes(), config_.flush_ms, Deadline::in_ms(kTakeTimeoutMs));
    if (!batch.empty()) write(batch);
    if (usable() && disk_->has_drain_file()) drain(0);  // checked on this thread because it can hang
    if (is_draining()) return finish_drain();
    const MutexLock lock(mutex_);
    if (!is_closing()) continue;
    until = close_deadline_;
    if (queue_.records() == 0 || until.expired() || !usable()) break;
  }
  queue_.stop();
  queue_.release();
  disk_->close(until);
}

void DiskShard::drain(int64_t grace_ms) {
  if (disk_ == nullptr) return;
  bool first = false;
  {
    const MutexLock lock(mutex_);
    grace_end_ = Deadline::earlier(grace_end_, Deadline::in_ms(grace_ms));
    first = !is_draining();
    if (first) enter(is_closing() ? ShardState::draining_and_closing : ShardState::draining);
    changed_.notify_all();
  }
  queue_.stop();  // wakes the writer
  if (first && !disk_->fence().fenced()) {
    store_log(shared_->log, fmt::format("action=disk_draining dir={} grace_ms={}", directory(), grace_ms));
  }
}

void DiskShard::log_drain_not_saved(const Error& error) const {
  store_log(shared_->log, fmt::format("action=disk_drain_not_saved dir={} - {}; a restart will use the disk again",
                                      directory(), error.message));
}

// The disk is not marked as clean, because it misses all later deletes.
void DiskShard::finish_drain() {
  RAGFS_DCHECK(is_draining());
  if (auto created = disk_->create_drain_file(); !created && describe().state != ProviderDisk::State::fenced) {
    log_drain_not_saved(created.error());
  }
  {
    const MutexLock lock(mutex_);
    while (!is_closing() && !grace_end_.expired() && !disk_->fence().fenced()) {
      changed_.wait_until(mutex_, Deadline::earlier(grace_end_, Deadline::in_ms(kTakeTimeoutMs)));
    }
  }
  fence_as_drained();
  disk_->close(Deadline::in_ms(0));
}

void DiskShard::close(Deadline deadline) {
  if (disk_ == nullptr) return;
  {
    const MutexLock lock(mutex_);
    enter(is_draining() ? ShardState::draining_and_closing : ShardState::closing);
    close_deadline_ = deadline;
    changed_.notify_all();
  }
  queue_.request_flush();
  queue_.stop();  // rejects new offers; the writer still takes and writes the queued records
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
  // Check four times per task timeout.
  next_expiry_ns_ = now_ns + std::min(config_.task_timeout_ms, kMaxExpiryPeriodMs) * 1'000'000 / 4;
  const size_t expired = queue_.expire(config_.flush_ms + config_.task_timeout_ms);
  if (expired == 0) return;
  add(OffloadCounter::expired, expired);
  store_log(shared_->log, fmt::format("action=offload_tasks_expired dir={} objects={} - not written within {} ms",
                                      directory(), expired, config_.flush_ms + config_.task_timeout_ms));
}

void DiskShard::probe_periodically() {
  const int64_t now_ns = config_.disk.clock->monotonic_ns();
  if (now_ns < next_probe_ns_ || !usable()) return;
  next_probe_ns_ = now_ns + kProbePeriodNs;
  disk_->request_probe();
}

void DiskShard::tick() {
  if (disk_ == nullptr || released_.is_set()) return;
  const bool suspended = disk_->check_for_hangs();
  expire_tasks();
  probe_periodically();
  if (suspended && is_draining()) fence_as_drained();  // the writer may be blocked, and no read is served anyway
  if (!disk_->fence().fenced()) return;
  if (!queue_released_ && fence_rule(FenceRule::kReleaseQueue)) {
    queue_released_ = true;
    index_->disable();
    const size_t released = queue_.release();
    add(OffloadCounter::released, released);
    store_log(shared_->log, fmt::format("action=release_offload_queue dir={} objects={}", directory(), released));
  }
  // DiskTier::release() frees the index and closes the unused descriptors, and returns true if none is left open. It is
  // called on every tick after a fence. Its result is reliable only if the writer has already closed the tier, so
  // `closed` is read first.
  const bool closed = writer_finished_.is_set();
  if (!disk_->release() || !closed) return;
  RAGFS_DCHECK(is_draining() || is_closing());  // nothing else ends the writer
  if (disk_->fence().reason().reason == FenceReason::kDrained) {
    store_log(shared_->log, fmt::format("action=disk_drained dir={} - the disk can be unmounted", directory()));
  }
  released_.set();
}

}  // namespace ragfs
