#include "ragfs/store/disk/disk_tier.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/store/disk/fence_rules.h"

namespace ragfs {
namespace {

class CallerCount {
 public:
  explicit CallerCount(std::atomic<int>& count) : count_(count) { count_.fetch_add(1); }
  ~CallerCount() { count_.fetch_sub(1); }
  CallerCount(const CallerCount&) = delete;
  CallerCount& operator=(const CallerCount&) = delete;

 private:
  std::atomic<int>& count_;
};

}  // namespace

Result<std::unique_ptr<DiskTier>> DiskTier::open(DiskTierConfig config, DiskTierEvents events, PosixFiles& files,
                                                 std::shared_ptr<DiskIndex> index) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  auto tier = std::unique_ptr<DiskTier>(new DiskTier(std::move(config), std::move(events), files, std::move(index)));
  RAGFS_RETURN_IF_ERROR(tier->start());
  return tier;
}

DiskTier::DiskTier(DiskTierConfig config, DiskTierEvents events, PosixFiles& files, std::shared_ptr<DiskIndex> index)
    : config_(std::move(config)),
      events_(std::move(events)),
      index_(std::move(index)),
      fence_(files, {.directory = config_.directory,
                     .syncfs_interval_ms = config_.syncfs_interval_ms,
                     .clock = config_.clock,
                     .log = events_.log,
                     .on_fence = events_.on_fence}),
      status_(fence_),
      io_(files, fence_, watch_, *config_.clock),
      buckets_(io_, counters_, config_.max_open_files, config_.direct_io),
      prober_(config_, events_.log, io_, fence_, status_, buckets_) {}

Result<void> DiskTier::start() {
  RAGFS_ASSIGN_OR_RETURN(auto directory, OwnedDirectory::open(io_, config_.directory));
  directory_ = std::move(directory);
  if (config_.attach) {
    directory_.disown_contents();
  } else if (has_drain_file()) {
    return fail(ErrorCode::unavailable,
                fmt::format("{}/{} marks the directory as drained; run `ragfs disk attach`, or remove that file and "
                            "restart",
                            config_.directory, DiskTierConfig::kDrainName));
  }
  index_->begin_run(directory_.owner().start_number);
  const Hash128& store_id = directory_.owner().store;
  tombstones_ = std::make_unique<TombstoneLog>(io_, store_id);
  files_ = std::make_unique<BucketFiles>(config_.directory, store_id, events_.log, io_, counters_);
  recovery_ = std::make_unique<DiskRecovery>(config_, events_.log, io_, status_, counters_, *index_, buckets_, *files_);
  RAGFS_ASSIGN_OR_RETURN(const uint32_t first_bucket_id, recovery_->prepare(directory_, *tombstones_, prober_));
  if (config_.attach && has_drain_file()) {
    int result = io_.unlink(DiskTierConfig::kDrainName);
    if (result == 0) result = io_.fsync_directory();
    if (result < 0) {
      return fail(ErrorCode::io, fmt::format("{}/{} cannot be removed ({})", config_.directory,
                                             DiskTierConfig::kDrainName, errno_name(-result)));
    }
  }
  reclaimer_ = std::make_unique<Reclaimer>(config_, events_, io_, fence_, status_, counters_, *index_, buckets_,
                                           *files_, *tombstones_, prober_);
  reclaimer_->measure_free_bytes();
  writer_ = std::make_unique<BucketWriter>(config_, io_, status_, counters_, *index_, buckets_, *files_, prober_,
                                           *reclaimer_, first_bucket_id);
  reader_ = std::make_unique<DiskReader>(config_, io_, status_, counters_, *index_, buckets_, prober_, *reclaimer_);
  recovery_->start([this] { reclaimer_->on_recovered(); });
  return {};
}

DiskTier::~DiskTier() {
  close(Deadline::in_ms(0));
  directory_.release(io_);
}

std::optional<DiskHit> DiskTier::read(std::string_view key, uint64_t hash, Deadline deadline) {
  const CallerCount caller(callers_);
  return reader_->read(key, hash, deadline);
}

bool DiskTier::erase(uint64_t hash, uint64_t generation, Deadline deadline) {
  const DiskIndex::Removed removed = index_->remove(hash, generation);
  // A tombstone (a logged delete) is needed only if a record of the key may be on disk. That is so in three cases:
  // - in_flight: the key is being written, or recovery is running and may not have indexed the key yet;
  // - was_indexed: a bucket in service lists the key;
  // - the directory has a stray bucket, which is not in the index but which a later run could recover.
  if (!removed.in_flight && !removed.was_indexed && !files_->has_strays()) return true;
  // If the disk is out of service, queue the tombstone (the log entry for this delete), but do not wait until it is
  // written.
  const bool wait = status_.usable();
  const bool written = tombstones_->append(hash, generation, wait ? deadline : Deadline::in_ms(0));
  if (tombstones_->records() > config_.max_tombstones) reclaimer_->wake();
  return written;
}

Result<uint64_t> DiskTier::purge(std::span<const std::string> prefixes, Deadline deadline) {
  if (!status_.wait_recovered(deadline)) {
    return fail(ErrorCode::timeout, fmt::format("{}: recovery is still running", config_.directory));
  }
  const CallerCount caller(callers_);
  return reclaimer_->purge(prefixes, deadline);
}

bool DiskTier::has_drain_file() { return io_.exists(DiskTierConfig::kDrainName); }

Result<void> DiskTier::create_drain_file() {
  OwnedFd file;
  int result = io_.open(DiskTierConfig::kDrainName, O_RDONLY | O_CREAT, file);
  if (result == 0) result = io_.fsync_directory();
  if (result == 0) return {};
  return fail(ErrorCode::io, fmt::format("{} cannot be created ({})", DiskTierConfig::kDrainName, errno_name(-result)));
}

void DiskTier::request_probe() {
  prober_.request_probe();
  reclaimer_->wake();
}

bool DiskTier::check_for_hangs() {
  const int64_t now_ns = config_.clock->monotonic_ns();
  const int64_t timeout_ns = config_.hang_timeout_ms * 1'000'000;
  reader_->reap();  // collect finished reads whose callers timed out
  // The start time of the health check that follows an I/O error, or 0 if no such check is running.
  const int64_t check_began_ns = fence_.check_began_ns();
  const bool check_hung = check_began_ns != 0 && now_ns - check_began_ns > timeout_ns;
  const bool hung = watch_.has_hung_call(now_ns, timeout_ns) || check_hung;
  const bool suspend = hung && fence_rule(FenceRule::kSuspendOnHang);
  if (!status_.set_suspended(suspend)) return suspend;  // the state has not changed, so there is nothing to log
  if (suspend) {
    store_log(
        events_.log,
        fmt::format("action=disk_suspended dir={} - the disk has not responded for {} ms; bypassing it until it does",
                    config_.directory, config_.hang_timeout_ms));
  } else {
    store_log(events_.log, fmt::format("action=disk_resumed dir={} - the disk responds again", config_.directory));
  }
  reclaimer_->on_status_change();
  return suspend;
}

bool DiskTier::release() {
  // `idle` says that no read or purge is running, and so none can hold a descriptor. It cannot become outdated below,
  // because a read() or purge() that starts later sees that the disk is fenced, and takes no descriptor.
  const bool idle = callers_.load() == 0 && reader_->reap() == 0;
  index_->disable();
  index_->free_memory();
  buckets_.clear();
  if (!fence_rule(FenceRule::kHandleClosed)) return false;  // fence_rule() is false only in a test
  tombstones_->abandon();
  directory_.close();
  const bool directory_closed = io_.close_directory();
  return fence_.release_handle() && directory_closed && idle;
}

void DiskTier::close(Deadline deadline) {
  if (close_called_.exchange(true)) return;
  RAGFS_PAUSE_POINT("disk.close");
  status_.set_closing();
  if (reader_ == nullptr) return;  // start() failed before it started the tier's threads
  reclaimer_->on_status_change();
  const bool was_recovering = status_.recovering();
  reader_->stop();
  recovery_->join();
  reclaimer_->stop();
  const bool log_durable = tombstones_->close(deadline);
  if (fence_.fenced()) return;
  // Mark the shutdown as clean only if nothing suggests a bad disk, because the next run tests the disk only after an
  // unclean shutdown. A delete that could not be logged suggests a bad disk. An interrupted recovery does not, but it
  // also counts as unclean, as a precaution.
  const bool clean = log_durable && tombstones_->failures() == 0 && !was_recovering;
  RAGFS_PAUSE_POINT("disk.before_clean");
  if (!clean) {
    store_log(events_.log,
              fmt::format("action=disk_closed_unclean dir={} - the next start tests the disk", config_.directory));
    return;
  }
  if (auto marked = directory_.mark_clean(io_); !marked) {
    store_log(events_.log, "action=disk_close_failed " + marked.error().text());
  }
}

}  // namespace ragfs
