#include "ragfs/store/tiering/disk_shard.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <thread>
#include <utility>

#include "ragfs/store/disk/fence_rules.h"

namespace ragfs {
namespace {
constexpr int64_t kTakePatienceMs = 500;
constexpr int64_t kFirstRetryMs = 50;
constexpr int64_t kLastRetryMs = 5'000;
constexpr int64_t kOpenPatienceMs = 5'000;  // at least

struct Opening {
  Mutex mutex;
  CondVar changed;
  std::optional<Result<std::unique_ptr<DiskTier>>> opened RAGFS_GUARDED_BY(mutex);
  bool given_up RAGFS_GUARDED_BY(mutex) = false;
};

// On a thread that is left to itself when the disk does not answer: nobody's start waits for that. `keep` lives as long
// as the thread, and with it `config`.
Result<std::unique_ptr<DiskTier>> open_in_time(const DiskTierConfig& config, DiskTierEvents events, PosixFiles& files,
                                               std::shared_ptr<DiskCopies> copies, std::shared_ptr<void> keep) {
  const auto opening = std::make_shared<Opening>();
  std::thread([opening, &config, events = std::move(events), &files, copies = std::move(copies),
               keep = std::move(keep)]() mutable {
    auto opened = DiskTier::open(config, std::move(events), files, std::move(copies));
    const MutexLock lock(opening->mutex);
    if (opening->given_up) return;  // which closes it
    opening->opened = std::move(opened);
    opening->changed.notify_all();
  }).detach();
  const Deadline patience = Deadline::in_ms(std::max(config.hang_timeout_ms, kOpenPatienceMs));
  const MutexLock lock(opening->mutex);
  while (!opening->opened) {
    if (opening->changed.wait_until(opening->mutex, patience) || opening->opened) continue;
    opening->given_up = true;
    return fail(ErrorCode::timeout,
                fmt::format("{}: calls on the disk do not come back; look at it, then restart", config.directory));
  }
  return std::move(*opening->opened);
}

}  // namespace

std::string_view lane_counter_name(LaneCounter counter) {
  static constexpr std::array<std::string_view, kLaneCounterCount> kNames = {
      "offload_queued",  "offload_shed",     "offload_changed", "offload_already_there", "offload_too_large",
      "offload_skipped", "queue_hits",       "offload_written", "offload_write_dropped", "offload_write_retries",
      "offload_expired", "offload_released", "late_removals"};
  return kNames[static_cast<size_t>(counter)];
}

DiskShard::DiskShard(Config config, std::shared_ptr<Shared> shared)
    : config_(std::move(config)),
      path_hash_(hash64(config_.disk.directory)),
      shared_(std::move(shared)),
      segment_(std::make_shared<DiskSegment>(config_.queue_bytes, config_.queue_records)) {}

DiskShard::~DiskShard() {
  if (writer_.joinable()) writer_.detach();  // it is the one that runs this
}

std::shared_ptr<DiskShard> DiskShard::open(Config config, std::shared_ptr<Shared> shared, PosixFiles& files) {
  std::shared_ptr<DiskShard> lane = std::unique_ptr<DiskShard>(new DiskShard(std::move(config), std::move(shared)));
  // The disk belongs to the lane, so what it calls back lives.
  DiskShard* const raw = lane.get();
  DiskTierEvents events;
  events.log = lane->shared_->log;
  events.on_fence = [shared = lane->shared_] { shared->ring(); };
  events.before_keeping = [raw] { return raw->shared_->marks.now(); };
  events.keep = [raw](DiskRecord record, uint64_t ticket) { raw->offer(std::move(record), ticket); };
  const std::shared_ptr<DiskCopies> copies(lane->segment_, &lane->segment_->copies);
  auto opened = open_in_time(lane->config_.disk, std::move(events), files, copies, lane);
  if (!opened) {
    lane->reason_ = opened.error().text();
    lane->log(fmt::format("action=disk_not_used dir={} - {}; serving from memory without it", lane->directory(),
                          lane->reason_));
    return lane;
  }
  lane->disk_ = std::move(*opened);
  lane->writer_ = std::thread([lane] {
    lane->write_loop();
    const MutexLock lock(lane->mutex_);
    lane->finished_ = true;
    lane->changed_.notify_all();
  });
  return lane;
}

bool DiskShard::usable() const {
  if (disk_ == nullptr) return false;
  const DiskState state = disk_->state();
  return state == DiskState::serving || state == DiskState::recovering;
}

std::optional<DiskHit> DiskShard::get(std::string_view key, uint64_t hash, Deadline deadline) {
  if (disk_ == nullptr) return std::nullopt;
  if (std::optional<DiskRecord> waiting = segment_->tasks.find(key, hash)) {
    const int64_t now_ms = config_.disk.clock->wall_ns() / 1'000'000;
    if (waiting->expires_at_ms != 0 && waiting->expires_at_ms <= now_ms) return std::nullopt;
    add(LaneCounter::queue_hits);
    // It was asked for again right after its eviction: hot.
    return DiskHit{std::move(waiting->value), waiting->generation, waiting->expires_at_ms, waiting->flags, UINT8_MAX};
  }
  return disk_->read(key, hash, deadline);
}

bool DiskShard::refuses(uint64_t hash, uint64_t bytes) {
  if (!usable()) {
    add(LaneCounter::skipped);
  } else if (bytes > disk_->most_record_bytes()) {
    add(LaneCounter::too_large);
  } else if (disk_->contains(hash)) {
    add(LaneCounter::already_there);
  } else if (!segment_->tasks.has_room(bytes)) {
    add(LaneCounter::shed);
  } else {
    return false;
  }
  return true;
}

OffloadQueue::Offer DiskShard::offer(DiskRecord record, uint64_t ticket) {
  if (!usable()) {
    add(LaneCounter::skipped);
    return OffloadQueue::Offer::full;
  }
  const OffloadQueue::Offer answer = segment_->tasks.offer(std::move(record), segment_->copies, shared_->marks, ticket);
  switch (answer) {
    case OffloadQueue::Offer::queued: add(LaneCounter::queued); break;
    case OffloadQueue::Offer::full: add(LaneCounter::shed); break;
    case OffloadQueue::Offer::changed: add(LaneCounter::changed); break;
    case OffloadQueue::Offer::there: add(LaneCounter::already_there); break;
  }
  return answer;
}

Result<uint64_t> DiskShard::purge(std::span<const std::string> prefixes, Deadline deadline) {
  if (!usable()) {
    return fail(ErrorCode::unavailable, fmt::format("disk directory {} cannot be looked through: {}", directory(),
                                                    disk_ == nullptr ? reason_ : "it is fenced, suspended or closed"));
  }
  const size_t waiting = segment_->tasks.remove_prefixes(prefixes);
  // A batch that is being written may hold some: it becomes a bucket first.
  segment_->tasks.hurry();
  if (!segment_->tasks.wait_empty(deadline)) {
    return fail(ErrorCode::timeout, fmt::format("disk directory {}: objects are still being written", directory()));
  }
  auto on_disk = disk_->purge(prefixes, deadline);
  if (!on_disk) return on_disk;
  return waiting + *on_disk;
}

void DiskShard::kill(uint64_t hash, Deadline deadline) {
  if (disk_ == nullptr) return;
  segment_->tasks.remove(hash);
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(config_.removal_wait_ms));
  if (!disk_->erase(hash, segment_->copies.latest_generation(), until)) add(LaneCounter::late_removals);
}

// --- the writer ---

void DiskShard::wait_a_moment() {
  retry_ms_ = std::clamp(2 * retry_ms_, kFirstRetryMs, kLastRetryMs);
  const Deadline until = Deadline::in_ms(retry_ms_);
  const MutexLock lock(mutex_);
  while (!closing_ && !until.expired()) changed_.wait_until(mutex_, until);
}

void DiskShard::write(const std::vector<DiskRecord>& batch) {
  const auto written = disk_->write(batch, [this](const DiskRecord& record) { return segment_->tasks.alive(record); });
  if (written) {
    add(LaneCounter::written, *written);
    segment_->tasks.complete(batch);
    retry_ms_ = 0;
    return;
  }
  if (disk_->state() == DiskState::suspended) {
    segment_->tasks.put_back(batch);
    add(LaneCounter::write_retries);
  } else {
    add(LaneCounter::write_dropped, segment_->tasks.nack(batch));
    log(fmt::format("action=disk_write_failed dir={} objects={} - {}", directory(), batch.size(),
                    written.error().text()));
  }
  wait_a_moment();
}

void DiskShard::write_loop() {
  Deadline until;
  while (true) {
    const std::vector<DiskRecord> batch =
        segment_->tasks.take(disk_->most_record_bytes(), config_.flush_ms, Deadline::in_ms(kTakePatienceMs));
    if (!batch.empty()) write(batch);
    disk_->drain_if_asked();  // here, where it may hang
    const MutexLock lock(mutex_);
    if (!closing_) continue;
    until = close_deadline_;
    if (segment_->tasks.records() == 0 || until.expired() || !usable()) break;
  }
  segment_->tasks.stop();
  segment_->tasks.release();
  disk_->close(until);
}

bool DiskShard::close(Deadline deadline) {
  if (disk_ == nullptr) return true;
  {
    const MutexLock lock(mutex_);
    closing_ = true;
    close_deadline_ = deadline;
    changed_.notify_all();
  }
  segment_->tasks.hurry();
  segment_->tasks.stop();
  bool finished = true;
  {
    const MutexLock lock(mutex_);
    while (!finished_ && finished) {
      if (!changed_.wait_until(mutex_, deadline) && !finished_) finished = false;
    }
  }
  if (finished) {
    writer_.join();
  } else {
    log(fmt::format("action=disk_close_late dir={} - a call on the disk has not come back; left to itself",
                    directory()));
  }
  return finished;
}

// --- the control thread's part ---

void DiskShard::expire_tasks() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (now_ns < next_expiry_ns_) return;
  next_expiry_ns_ = now_ns + std::min(config_.task_timeout_ms, kLastRetryMs) * 1'000'000 / 4;
  const size_t expired = segment_->tasks.expire(config_.flush_ms + config_.task_timeout_ms);
  if (expired == 0) return;
  add(LaneCounter::expired, expired);
  log(fmt::format("action=offload_tasks_expired dir={} objects={} - not written within {} ms", directory(), expired,
                  config_.flush_ms + config_.task_timeout_ms));
}

void DiskShard::tick() {
  if (disk_ == nullptr) return;
  disk_->watch();
  expire_tasks();
  if (!disk_->fence().fenced()) return;
  if (!unmounted_ && fence_rule(FenceRule::kReleaseQueue)) {
    unmounted_ = true;
    const size_t released = segment_->unmount();
    add(LaneCounter::released, released);
    log(fmt::format("action=release_offload_queue dir={} objects={}", directory(), released));
  }
  disk_->release();
}

void DiskShard::log(const std::string& line) const {
  if (shared_->log) shared_->log(line);
}

}  // namespace ragfs
