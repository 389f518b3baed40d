#include "ragfs/store/disk/disk_fence.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

namespace ragfs {

namespace {
// The minimum time between two log lines about an error that did not fence the disk.
constexpr int64_t kLogIntervalNs = 1'000'000'000;
}  // namespace

DiskFence::DiskFence(PosixFiles& files, Config config) : files_(files), config_(std::move(config)) {
  const int fd = retry_interrupted(
      [&] { return files_.openat(AT_FDCWD, config_.directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0); });
  {
    const MutexLock lock(mutex_);
    if (fd >= 0) handle_ = OwnedFd(files_, fd);
  }
  checker_ = Thread("ragfs-fence", [this] { run(); });
}

DiskFence::~DiskFence() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
  }
  checker_.join();
}

void DiskFence::report(DiskOp op, int sys_errno, std::string_view path) {
  const ErrnoClass error_class = errno_class(sys_errno);
  if (error_class != ErrnoClass::ignore) {
    const MutexLock lock(mutex_);
    if (first_failure_ns_ == 0) first_failure_ns_ = config_.clock->monotonic_ns();
  }
  if (error_class == ErrnoClass::fence_now) fence("errno", op, sys_errno);
  const MutexLock lock(mutex_);
  if (error_class != ErrnoClass::check || fenced()) return;
  if (checking_) ++stats_.checks_skipped;
  const bool write_kind = is_write_kind(op);
  if (!pending_.due) {
    pending_ = {true, write_kind, op, sys_errno, std::string(path)};
  } else {
    // A health check of the disk is already requested, and will cover this error too. That check must call syncfs if
    // any of the errors that it covers came from a modifying call.
    pending_.write_kind |= write_kind;
  }
  changed_.notify_all();
}

void DiskFence::fence(std::string_view reason, DiskOp op, int sys_errno) {
  {
    const MutexLock lock(mutex_);
    if (fenced_.load(std::memory_order_relaxed)) return;
    reason_ = {std::string(reason), op, sys_errno};
    const int64_t now_ns = config_.clock->monotonic_ns();
    stats_.fenced_after_ns = std::max<int64_t>(now_ns - (first_failure_ns_ == 0 ? now_ns : first_failure_ns_), 1);
    fenced_.store(true, std::memory_order_release);
    changed_.notify_all();
  }
  if (reason != FenceReason::kDrained) {
    store_log(config_.log,
              fmt::format("action=disk_fenced dir={} reason={} op={} errno={} - this directory is out of service; "
                          "serving from memory. Replace or repair the disk, then run `ragfs disk attach` or restart.",
                          config_.directory, reason, disk_op_name(op), errno_name(sys_errno)));
  }
  if (config_.on_fence) config_.on_fence();
}

std::optional<DiskFence::CheckRequest> DiskFence::wait_for_request() {
  const MutexLock lock(mutex_);
  while (!stopping_ && !pending_.due) {
    const Deadline until =
        deferred_.due ? Deadline::in_ns(next_sync_ns_ - config_.clock->monotonic_ns()) : Deadline::never();
    changed_.wait_until(mutex_, until);
    // syncfs may run only once per interval. If an earlier check of the disk had to skip its syncfs for that reason,
    // repeat the check once the interval has ended.
    if (deferred_.due && !pending_.due && config_.clock->monotonic_ns() >= next_sync_ns_) pending_ = deferred_;
  }
  if (stopping_) return std::nullopt;
  CheckRequest next = std::exchange(pending_, CheckRequest{});
  checking_ = true;
  return next;
}

void DiskFence::run() {
  while (const std::optional<CheckRequest> next = wait_for_request()) {
    if (!fenced()) check(*next);
    const MutexLock lock(mutex_);
    checking_ = false;
    // `deferred_` requests the repetition of a health check, and is normally cleared by that check. A fenced disk gets
    // no more checks, so clear it here. Otherwise wait_for_request() would keep returning it, and this loop would spin.
    if (fenced()) deferred_ = CheckRequest{};
    changed_.notify_all();
  }
}

bool DiskFence::acquire_sync_slot(const CheckRequest& pending) {
  const MutexLock lock(mutex_);
  const int64_t now = config_.clock->monotonic_ns();
  if (now < next_sync_ns_ && fence_rule(FenceRule::kSyncRateLimit)) {
    ++stats_.syncfs_deferred;
    deferred_ = pending;
    deferred_.due = true;
    return false;
  }
  next_sync_ns_ = now + config_.syncfs_interval_ms * 1'000'000;
  deferred_ = CheckRequest{};
  ++stats_.syncfs_calls;
  return handle_.get() >= 0;
}

int DiskFence::directory_fd() const {
  const MutexLock lock(mutex_);
  return handle_.get();
}

int DiskFence::stat_directory() {
  const int fd = directory_fd();
  struct stat unused;
  if (fd >= 0) return -files_.fstat(fd, &unused);
  if (!fence_rule(FenceRule::kStatWithoutHandle)) return EBADF;
  return -files_.fstatat(AT_FDCWD, config_.directory.c_str(), &unused, 0);
}

void DiskFence::check(const CheckRequest& pending) {
  const int64_t began = config_.clock->monotonic_ns();
  check_began_ns_.store(began, std::memory_order_relaxed);
  RAGFS_PAUSE_POINT("fence.check");

  // After a failed modifying call, run syncfs before fstat. On XFS, fstat fails for a dead device only after a journal
  // write has failed, and syncfs forces such a write.
  const bool wants_sync = pending.write_kind && fence_rule(FenceRule::kSyncOnWriteKind);
  bool synced = false;
  if (wants_sync && acquire_sync_slot(pending)) {
    const int fd = directory_fd();
    (void)files_.syncfs(fd);  // the result is ignored: a single bad block also makes syncfs fail
    synced = true;
  }
  const int stat_errno = stat_directory();
  // The disk is dead if the stat has failed with a disk error. The class `ignore` covers success (0) and harmless
  // errors.
  const bool dead = errno_class(stat_errno) != ErrnoClass::ignore;

  uint64_t skipped = 0;
  {
    const MutexLock lock(mutex_);
    ++stats_.checks;
    stats_.check_ns += static_cast<uint64_t>(config_.clock->monotonic_ns() - began);
    if (!dead) ++stats_.checks_passed;
    if (!dead && !pending_.due && !deferred_.due) first_failure_ns_ = 0;
    skipped = stats_.checks_skipped;
  }
  check_began_ns_.store(0, std::memory_order_relaxed);

  if (dead) {
    fence("check", pending.op, stat_errno);
    return;
  }
  if (began < next_log_ns_) return;
  next_log_ns_ = began + kLogIntervalNs;
  store_log(config_.log,
            fmt::format("action=disk_error_not_fenced dir={} op={} errno={} check={} skipped_checks={} path={}",
                        config_.directory, disk_op_name(pending.op), errno_name(pending.sys_errno),
                        synced ? "syncfs+fstat" : "fstat", skipped, pending.path));
}

bool DiskFence::wait_idle(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (checking_ || pending_.due) {
    if (!changed_.wait_until(mutex_, deadline) && (checking_ || pending_.due)) return false;
  }
  return true;
}

bool DiskFence::release_handle() {
  if (!fence_rule(FenceRule::kHandleClosed)) return false;
  OwnedFd handle;  // closed after the lock is released
  const MutexLock lock(mutex_);
  // Keep the descriptor open while a health check of the disk is running, because the check uses it. The next
  // DiskShard::tick() then calls this function again.
  if (!fenced() || checking_) return false;
  handle = std::move(handle_);
  return true;
}

FenceReason DiskFence::reason() const {
  const MutexLock lock(mutex_);
  return reason_;
}

FenceStats DiskFence::stats() const {
  const MutexLock lock(mutex_);
  return stats_;
}

}  // namespace ragfs
