#include "ragfs/providers/plugin/offload_disk.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/providers/plugin/host_channel.h"

namespace ragfs::engine {
namespace {

constexpr int64_t kDiskTickMs = 100;
constexpr int64_t kDiskOpenMs = 10'000;  // the longest that a hung disk delays startup
constexpr int64_t kDiskCallMs = 6'000;   // a call to a dead master takes four seconds to fail
constexpr int64_t kSpaceProbeIntervalMs = 1'000;
constexpr int kFullProbesBeforeRestart = 3;
// How long an object can stay queued for the disk. The master drops such offload tasks after ten minutes, and may check
// their age only every ten minutes.
constexpr int64_t kOffloadTaskLifetimeMs = 1'200'000;

}  // namespace

OffloadDisk::OffloadDisk(OffloadDiskConfig config, StoreLog log)
    : config_(std::move(config)), log_(std::move(log)), mount_check_(std::make_shared<MountCheck>(config_.state_dir)) {}

OffloadDisk::~OffloadDisk() { close(Deadline::in_ms(0)); }

Result<std::shared_ptr<DiskMonitor>> OffloadDisk::open_monitor(bool attach, Deadline deadline) {
  const auto wake = [this] {
    const MutexLock lock(mutex_);
    changed_.notify_all();
  };
  auto monitor = DiskMonitor::start({config_.directory, mount_check_, attach, config_.timeout_ms, log_}, wake);
  const Result<void> opened = monitor->wait_until_open(deadline);
  if (opened) return monitor;
  monitor->stop();
  // `wake` refers to this object, which a hung monitor thread may outlive.
  monitor->unwatch();
  (void)monitor->wait_until_closed(deadline);  // so that the operator can unmount the disk
  const MutexLock lock(mutex_);
  failed_monitors_.push_back(std::move(monitor));
  std::erase_if(failed_monitors_, [](const auto& failed) { return failed->closed(); });
  return std::unexpected(opened.error());
}

Result<void> OffloadDisk::open() {
  auto monitor = open_monitor(/*attach=*/false, Deadline::in_ms(std::min(kDiskOpenMs, config_.timeout_ms)));
  if (monitor) {
    const MutexLock lock(mutex_);
    state_ = State::serving;
    monitor_ = *std::move(monitor);
    return {};
  }
  if (monitor.error().code == ErrorCode::config) return std::unexpected(monitor.error());
  {
    const MutexLock lock(mutex_);
    explain_absence(monitor.error());
  }
  store_log(log_, fmt::format("action=disk_absent dir={} - {}. Serving from memory until `ragfs disk attach`.",
                              config_.directory, monitor.error().message));
  return {};
}

void OffloadDisk::explain_absence(const Error& error) {
  reason_ = error.message;
  is_used_elsewhere_ = error.code == ErrorCode::would_block;
}

void OffloadDisk::start(HostChannel& host) {
  host_ = &host;
  const MutexLock lock(mutex_);
  thread_ = Thread("ragfs-offload", [this] {
    for (Task task = wait_for_task(); task != Task::exit; task = wait_for_task()) {
      if (task == Task::unmount) unmount();
      if (task == Task::probe_space) probe_space();
    }
  });
}

void OffloadDisk::close(Deadline deadline) {
  std::shared_ptr<DiskMonitor> monitor;
  Thread thread;
  {
    const MutexLock lock(mutex_);
    closing_ = true;
    monitor = monitor_;
    thread = std::move(thread_);
    changed_.notify_all();
  }
  if (thread.joinable()) thread.join();
  if (monitor == nullptr) return;
  monitor->stop();
  monitor->unwatch();
  // A hung disk must not use up the deadline of the whole shutdown.
  (void)monitor->wait_until_closed(Deadline::earlier(deadline, Deadline::in_ms(10 * kDiskTickMs)));
}

std::vector<std::string> OffloadDisk::on_host_start() {
  const MutexLock lock(mutex_);
  update_state();
  mounted_ = state_ == State::serving;
  queued_until_ = Deadline::in_ms(0);  // the queued objects were in the previous host's segment
  changed_.notify_all();
  if (!mounted_) return {};
  return {"ssd_dir=" + config_.directory, fmt::format("ssd_bytes={}", config_.capacity_bytes)};
}

void OffloadDisk::on_read_error(int32_t engine_code) {
  if (engine_code > -1100 || engine_code < -1199) return;  // the range of Mooncake's file errors
  read_errors_.fetch_add(1, std::memory_order_relaxed);
  const MutexLock lock(mutex_);
  if (monitor_ != nullptr) monitor_->check_soon();
}

OffloadDisk::Task OffloadDisk::wait_for_task() {
  const MutexLock lock(mutex_);
  while (!closing_) {
    update_state();
    if (next_call_.expired()) {
      unmounting_ = mounted_ && unmount_at_.expired();
      if (unmounting_) return Task::unmount;
      if (!queued_until_.expired()) return Task::probe_space;
    }
    changed_.wait_until(mutex_, Deadline::in_ms(kDiskTickMs));
  }
  return Task::exit;
}

void OffloadDisk::update_state() {
  if (state_ == State::serving || state_ == State::draining) {
    fence_reason_ = monitor_->failure();
    if (fence_reason_) {
      take_out_of_service(State::fenced,
                          fmt::format("{}: {} failed with {}", fence_reason_->reason, disk_op_name(fence_reason_->op),
                                      errno_name(fence_reason_->sys_errno)),
                          Deadline::in_ms(0));
    }
  }
  // drain() leaves a file named DRAIN in the directory, so that the disk stays out of service after a restart.
  if (state_ == State::serving && monitor_->found_drain_file()) {
    take_out_of_service(State::draining, "it contains the file DRAIN", Deadline::in_ms(0));
  }
  // Keep the monitor and its lock while the host still uses the disk. Then stop the monitor, because its open
  // descriptors would keep the operator from unmounting the file system.
  if (monitor_ != nullptr && state_ != State::serving && !mounted_) monitor_->stop();
  if (state_ == State::draining && released()) state_ = State::drained;
}

void OffloadDisk::take_out_of_service(State state, std::string reason, Deadline at) {
  state_ = state;
  reason_ = std::move(reason);
  unmount_at_ = Deadline::earlier(unmount_at_, at);
  changed_.notify_all();
}

bool OffloadDisk::released() const {
  return !mounted_ && !unmounting_ && (monitor_ == nullptr || monitor_->closed()) &&
         std::ranges::all_of(failed_monitors_, &DiskMonitor::closed);
}

void OffloadDisk::unmount() {
  const Result<std::string> reply = host_->call_without_items(Op::unmount_disk, Deadline::in_ms(kDiskCallMs));
  bool first_failure = false;
  bool give_up = false;
  std::string reason;
  {
    const MutexLock lock(mutex_);
    unmounting_ = false;
    changed_.notify_all();
    if (closing_) return;
    reason = reason_;
    if (reply) {
      // mounted_ is already false if the host restarted during the call. The queued objects are then gone.
      if (mounted_) queued_until_ = Deadline::in_ms(kOffloadTaskLifetimeMs);
      mounted_ = false;
      full_probes_ = 0;
    } else {
      unmount_failures_.fetch_add(1, std::memory_order_relaxed);
      // Retry for config_.timeout_ms after the first failure. Then restart the host, which also releases the disk.
      first_failure = restart_at_.is_never();
      give_up = mounted_ && restart_at_.expired();
      if (first_failure || give_up) restart_at_ = Deadline::in_ms(config_.timeout_ms);
    }
    next_call_ = Deadline::in_ms(reply ? kSpaceProbeIntervalMs : kDiskTickMs / 2);
  }
  if (reply) {
    store_log(log_, fmt::format("action=disk_unmounted dir={} - Mooncake no longer uses this directory ({}). To use "
                                "it again, run `ragfs disk attach`.",
                                config_.directory, reason));
  } else if (first_failure) {
    store_log(log_, fmt::format("action=disk_unmount_failed dir={} - {}; retrying.", config_.directory,
                                reply.error().message));
  } else if (give_up) {
    restart_host(reply.error().message);
  }
}

void OffloadDisk::probe_space() {
  const Result<std::string> reply = host_->call_without_items(Op::probe_space, Deadline::in_ms(kDiskCallMs));
  {
    const MutexLock lock(mutex_);
    next_call_ = Deadline::in_ms(kSpaceProbeIntervalMs);
    full_probes_ = !reply && reply.error().code == ErrorCode::full ? full_probes_ + 1 : 0;
    // attach() restarts the host itself.
    if (full_probes_ < kFullProbesBeforeRestart || queued_until_.expired() || attaching_) return;
    queued_until_ = Deadline::in_ms(0);
  }
  restart_host("the store is full of objects that were queued for the disk");
}

void OffloadDisk::restart_host(std::string_view why) {
  store_log(log_, fmt::format("action=disk_host_restart dir={} - {}; restarting the engine host without the disk.",
                              config_.directory, why));
  (void)host_->restart(Deadline::in_ms(0));  // does not wait; on_host_start() clears mounted_
}

ProviderDisk OffloadDisk::describe() const {
  const MutexLock lock(mutex_);
  ProviderDisk disk{
      .directory = config_.directory, .state = state_, .reason = reason_, .is_used_elsewhere = is_used_elsewhere_};
  if (state_ != State::serving && state_ != State::draining) return disk;
  const DiskMonitor::Usage usage = monitor_->usage();
  disk.objects = usage.objects;
  disk.used_bytes = usage.bytes;
  disk.capacity_bytes = std::min(config_.capacity_bytes, usage.max_bytes);
  return disk;
}

Result<void> OffloadDisk::drain(int64_t grace_ms, Deadline deadline) {
  const MutexLock lock(mutex_);
  if (attaching_) return fail(ErrorCode::would_block, fmt::format("{} is being attached", config_.directory));
  if (state_ == State::serving || state_ == State::draining) {
    monitor_->create_drain_file_soon();
    take_out_of_service(State::draining, "drained by an operator", Deadline::in_ms(grace_ms));
  }
  update_state();
  // Polls, because failed monitors are not watched. An attach can begin during the wait.
  while (!closing_ && !released() && state_ != State::serving && !deadline.expired()) {
    changed_.wait_until(mutex_, Deadline::earlier(deadline, Deadline::in_ms(kDiskTickMs)));
    update_state();
  }
  if (attaching_ || state_ == State::serving) {
    return fail(ErrorCode::would_block, fmt::format("{} is being attached", config_.directory));
  }
  if (released()) return {};
  if (closing_) return fail(ErrorCode::unavailable, "the provider is closed");
  return fail(ErrorCode::timeout,
              fmt::format("{} is still in use; the drain continues. Check that Mooncake's master and the disk respond",
                          config_.directory));
}

Result<void> OffloadDisk::begin_attach() {
  const MutexLock lock(mutex_);
  if (closing_) return fail(ErrorCode::unavailable, "the provider is closed");
  if (attaching_) return fail(ErrorCode::would_block, fmt::format("{} is being attached", config_.directory));
  if (state_ == State::draining || mounted_ || unmounting_) {
    return fail(ErrorCode::would_block,
                fmt::format("Mooncake still uses {}; run `ragfs disk drain` to wait for it", config_.directory));
  }
  attaching_ = true;
  return {};
}

Error OffloadDisk::abandon_attach(const Error& error) {
  const MutexLock lock(mutex_);
  attaching_ = false;
  // An earlier monitor of this process keeps its lock while it hangs.
  if (error.code == ErrorCode::would_block && !released()) {
    return {ErrorCode::timeout, fmt::format("{} does not respond; repair or replace the disk", config_.directory)};
  }
  if (state_ == State::absent) explain_absence(error);
  return {error.code == ErrorCode::timeout ? ErrorCode::timeout : ErrorCode::unavailable, error.message};
}

Result<void> OffloadDisk::attach(Deadline deadline) {
  {
    const MutexLock lock(mutex_);
    if (state_ == State::serving && !attaching_) return {};
  }
  RAGFS_RETURN_IF_ERROR(begin_attach());
  auto monitor = open_monitor(/*attach=*/true, deadline);
  if (!monitor) return std::unexpected(abandon_attach(monitor.error()));
  std::shared_ptr<DiskMonitor> previous;
  {
    const MutexLock lock(mutex_);
    previous = std::exchange(monitor_, *std::move(monitor));
    failed_monitors_.clear();  // this disk responds, so any that still hang are on the one that it replaces
    state_ = State::serving;
    reason_.clear();
    is_used_elsewhere_ = false;
    fence_reason_.reset();
    unmount_at_ = restart_at_ = Deadline::never();
  }
  if (previous != nullptr) previous->unwatch();
  const Result<void> restarted = host_->restart(deadline);
  {
    const MutexLock lock(mutex_);
    attaching_ = false;
    if (!restarted && state_ == State::serving) {
      take_out_of_service(State::absent, restarted.error().message, Deadline::in_ms(0));
    }
    // Even after a successful restart, the new monitor may already have fenced the disk.
    if (state_ != State::serving) {
      const bool timed_out = !restarted && restarted.error().code == ErrorCode::timeout;
      return fail(timed_out ? ErrorCode::timeout : ErrorCode::unavailable,
                  fmt::format("{} was not attached: {}", config_.directory, reason_));
    }
  }
  store_log(log_, fmt::format("action=disk_attached dir={}", config_.directory));
  return {};
}

void OffloadDisk::append_metrics(std::vector<ProviderMetric>& out) const {
  const MutexLock lock(mutex_);
  const auto gauge = [&](std::string name, bool on) {
    out.push_back({std::move(name), on ? 1.0 : 0.0, {{"dir", config_.directory}}});
  };
  const auto counter = [&](std::string name, uint64_t value) {
    out.push_back({std::move(name), static_cast<double>(value)});
  };
  gauge("disk_fenced", state_ == State::fenced);
  gauge("disk_draining", state_ == State::draining);
  gauge("disk_drained", state_ == State::drained);
  gauge("disk_absent", state_ == State::absent);
  gauge("disk_unmount_pending", state_ != State::serving && mounted_);
  if (fence_reason_) {
    gauge("disk_fence_info", true);
    out.back().labels.emplace_back("reason", fence_reason_->reason);
    out.back().labels.emplace_back("op", disk_op_name(fence_reason_->op));
    out.back().labels.emplace_back("errno", errno_name(fence_reason_->sys_errno));
  }
  const FenceStats stats = monitor_ == nullptr ? FenceStats{} : monitor_->stats();
  counter("disk_checks_total", stats.checks);
  counter("disk_syncfs_total", stats.syncfs_calls);
  counter("disk_read_errors_total", read_errors_.load(std::memory_order_relaxed));
  counter("disk_unmount_failures_total", unmount_failures_.load(std::memory_order_relaxed));
}

}  // namespace ragfs::engine
