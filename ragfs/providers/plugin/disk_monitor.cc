#include "ragfs/providers/plugin/disk_monitor.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/thread.h"
#include "ragfs/store/disk/disk_config.h"
#include "ragfs/store/disk/disk_io.h"
#include "ragfs/store/disk/disk_prober.h"

namespace ragfs::engine {
namespace {

constexpr int64_t kStatIntervalMs = 100;
constexpr int64_t kDiskProbeIntervalMs = 500;
constexpr int64_t kEarlyProbeIntervalMs = 200;  // after check_soon()
constexpr int64_t kMinCheckIntervalMs = 5;
constexpr int64_t kDirectoryLockWaitMs = 3'000;  // for a predecessor that is still exiting
constexpr int kCountedFilesPerCheck = 250;
constexpr int64_t kCountPauseMs = 1'000;
constexpr int64_t kCountPausePerStepMs = 4 * kStatIntervalMs;  // a large disk is counted a fifth of the time
// Mooncake stores each object in a file below this folder, and names the file after the key (mooncake_disk.py).
constexpr const char* kObjectFolder = "/file_per_key_dir";
constexpr const char* kProbeFilePrefix = "default_ragfs-probe_";  // the host's own test objects

using FileWalk = std::filesystem::recursive_directory_iterator;

// The host deletes its oldest files to keep these two reserves free (SpaceReclaimer in mooncake_disk.py).
uint64_t offload_reserve_bytes(const struct statvfs& space) {
  constexpr uint64_t kMinFreeBytes = 256 << 20;  // below this, Mooncake writes nothing
  return kMinFreeBytes + std::min<uint64_t>(kMinFreeBytes, space.f_blocks * space.f_frsize / 50);
}

uint64_t offload_reserve_inodes(const struct statvfs& space) { return std::min<uint64_t>(10'000, space.f_files / 10); }

}  // namespace

// The open directory. Only the monitor's thread uses it.
class DiskMonitor::Directory {
 public:
  explicit Directory(DiskMonitor& monitor)
      : monitor_(monitor),
        path_(monitor.config_.directory),
        fence_(files_, {.directory = path_,
                        .log = monitor.config_.log,
                        .on_fence = [this, &monitor] { monitor.fail_with(fence_.reason()); }}),
        io_(files_, fence_, hang_watch_, Clock::system()) {}

  Result<void> open(bool attach) {
    int result = io_.open_directory(path_);
    if (result == 0) result = io_.open(".", O_RDONLY | O_DIRECTORY, lock_fd_);
    if (result == 0) result = files_.fstat(lock_fd_.get(), &identity_);
    if (result == 0) result = lock();
    if (result == -EWOULDBLOCK) {
      return fail(ErrorCode::would_block,
                  fmt::format("another process uses {}; give each storage node its own ssd_dir", path_));
    }
    if (result == 0) result = probe();
    if (result == -ENOSPC || result == -EDQUOT) result = 0;  // the host may be able to free space
    if (result == 0 && attach) result = delete_old_files();
    if (result == 0) {
      const std::optional<std::string> shortage = lasting_shortage();
      if (!shortage) return {};
      return fail(ErrorCode::unavailable, fmt::format("{}: {}; delete other files or enlarge it", path_, *shortage));
    }
    if (result == -ENOENT || result == -ENOTDIR) {
      return fail(ErrorCode::config, fmt::format("ssd_dir: {} is not a directory; create it", path_));
    }
    if (result == -EACCES || result == -EPERM) {
      return fail(ErrorCode::config, fmt::format("ssd_dir: {} is not writable; change its permissions", path_));
    }
    return fail(ErrorCode::unavailable, fmt::format("{} failed a write and read-back test with {}; repair or replace "
                                                    "the disk",
                                                    path_, errno_name(-result)));
  }

  // Runs one check. `requested`: check_soon() was called, so the shorter interval between probes applies.
  void check(bool requested) {
    // The engine opens its files by path, so it would follow a change of the directory to another file system.
    struct stat now = {};
    const int error = -files_.fstatat(AT_FDCWD, path_.c_str(), &now, 0);
    const bool replaced = error == 0 && (now.st_dev != identity_.st_dev || now.st_ino != identity_.st_ino);
    if (replaced || error == ENOENT) fence_.fence("the directory was removed or unmounted", DiskOp::stat, ENOENT);
    if (error != 0) fence_.report(DiskOp::stat, error, path_);
    if (fence_.fenced()) return;
    // The master cannot evict an object whose offload was dropped, so a full disk would block the memory too.
    if (const auto shortage = lasting_shortage()) fence_.fence(*shortage, DiskOp::write, ENOSPC);
    if (fence_.fenced() || !(requested ? next_early_probe_ : next_probe_).expired()) return;
    // DiskIo reports every failed system call to DiskFence. For an errno that only suggests a disk failure, such as EIO
    // (ErrnoClass::check), DiskFence fences only if an fstat() of the directory fails too. That fstat() can succeed on
    // a disk that loses writes or fails all file I/O (disk_prober.h). So fence here if the probe read back other data
    // (EBADMSG), or if all its attempts failed with such an errno. DiskFence ignores or fences on any other errno.
    const int result = probe();
    if (result == -EBADMSG) {
      fence_.fence("probe: data read back differs", DiskOp::read, EBADMSG);
    } else if (result == -EDQUOT) {  // statvfs() does not show a user's quota, so the host frees no space for it
      fence_.fence("probe: the disk quota is exceeded", DiskOp::write, EDQUOT);
    } else if (errno_class(-result) == ErrnoClass::check) {
      fence_.fence("probe: cannot write a file", DiskOp::write, -result);
    }
  }

  // Continues to count the objects, in a step that is too short to delay the next check. Mooncake has no such count.
  void count_some_files() {
    std::error_code error;  // ends the walk; check() judges the disk
    if (walk_ == FileWalk()) {
      if (!next_count_.expired()) return;
      walk_ = FileWalk(path_ + kObjectFolder, error);
      counted_ = {.max_bytes = counted_.max_bytes};
      count_pause_ms_ = kCountPauseMs;
    }
    for (int step = 0; step < kCountedFilesPerCheck && walk_ != FileWalk(); ++step, walk_.increment(error)) {
      struct stat file = {};
      if (walk_->path().filename().string().starts_with(kProbeFilePrefix)) continue;
      if (files_.fstatat(AT_FDCWD, walk_->path().c_str(), &file, 0) != 0 || !S_ISREG(file.st_mode)) continue;
      ++counted_.objects;
      counted_.bytes += static_cast<uint64_t>(file.st_blocks) * S_BLKSIZE;
    }
    next_count_ = Deadline::in_ms(count_pause_ms_);
    count_pause_ms_ += kCountPausePerStepMs;
    const bool is_complete = walk_ == FileWalk() && !error;
    if (is_complete) counted_.max_bytes = counted_.bytes + spare_bytes();
    // A partial count is a lower bound, and is better than none while the first walk lasts.
    const MutexLock lock(monitor_.mutex_);
    if (is_complete || counted_.objects > monitor_.usage_.objects) monitor_.usage_ = counted_;
  }

  bool has_drain_file() { return io_.exists(DiskTierConfig::kDrainName); }
  bool create_drain_file() {
    OwnedFd file;
    return io_.open(DiskTierConfig::kDrainName, O_WRONLY | O_CREAT, file) == 0 && io_.fsync_directory() == 0;
  }
  FenceStats stats() const { return fence_.stats(); }

 private:
  // Says which reserve the file system lacks although the host has no file left to delete.
  std::optional<std::string> lasting_shortage() {
    if (!current_shortage() || has_object_files()) return std::nullopt;
    return current_shortage();  // the last files may have been deleted just now
  }

  std::optional<std::string> current_shortage() {
    struct statvfs space = {};
    if (files_.fstatvfs(lock_fd_.get(), &space) != 0) return std::nullopt;  // the probe finds a failed disk
    if (space.f_bavail * space.f_frsize < offload_reserve_bytes(space)) {
      return fmt::format("the file system has less than {} MiB free", offload_reserve_bytes(space) >> 20);
    }
    if (space.f_favail < offload_reserve_inodes(space)) {
      return fmt::format("the file system has fewer than {} free inodes", offload_reserve_inodes(space));
    }
    return std::nullopt;
  }

  // The free space above the reserve. Returns 0 if it is unknown.
  uint64_t spare_bytes() {
    struct statvfs space = {};
    if (files_.fstatvfs(lock_fd_.get(), &space) != 0) return 0;
    const uint64_t free_bytes = space.f_bavail * space.f_frsize;
    return free_bytes - std::min(free_bytes, offload_reserve_bytes(space));
  }

  bool has_object_files() const {
    std::error_code error;
    for (FileWalk file(path_ + kObjectFolder, error); file != FileWalk(); file.increment(error)) {
      if (file->is_regular_file(error)) return true;
    }
    return false;
  }

  // Returns 0 or a negated errno.
  int lock() {
    lock_guard_ = close_on_fork(lock_fd_.get());  // a forked child must not keep the lock
    const Deadline deadline = Deadline::in_ms(kDirectoryLockWaitMs);
    while (::flock(lock_fd_.get(), LOCK_EX | LOCK_NB) != 0) {
      const int error = errno;
      if (error != EWOULDBLOCK || deadline.expired()) return -error;
      if (!monitor_.pause_until(Deadline::in_ms(kStatIntervalMs))) return -ECANCELED;
    }
    return 0;
  }

  // Returns 0 or a negated errno.
  int probe() {
    const int result = probe_disk(io_, /*direct_io=*/true);
    next_probe_ = Deadline::in_ms(kDiskProbeIntervalMs);
    next_early_probe_ = Deadline::in_ms(kEarlyProbeIntervalMs);
    return result;
  }

  // Returns 0 or a negated errno.
  int delete_old_files() {
    std::error_code error;
    for (FileWalk file(path_ + kObjectFolder, error); file != FileWalk(); file.increment(error)) {
      if (stopping()) return -ECANCELED;  // this attach has timed out, and a later one may be using the directory
      if (!file->is_directory(error)) std::filesystem::remove(file->path(), error);
      if (error) break;
    }
    if (error && error.value() != ENOENT) return -error.value();
    if (stopping()) return -ECANCELED;
    const int deleted = io_.unlink(DiskTierConfig::kDrainName);
    return deleted == -ENOENT ? 0 : deleted;
  }

  bool stopping() const {
    const MutexLock lock(monitor_.mutex_);
    return monitor_.stopping_;
  }

  DiskMonitor& monitor_;
  const std::string path_;
  PosixFiles& files_ = PosixFiles::system();
  HangWatch hang_watch_;  // required by DiskIo; the monitor times whole checks instead
  DiskFence fence_;
  DiskIo io_;
  OwnedFd lock_fd_;  // the directory, for flock()
  ForkGuard lock_guard_;
  struct stat identity_ = {};  // of the directory when it was opened
  Deadline next_probe_ = Deadline::in_ms(0);
  Deadline next_early_probe_ = Deadline::in_ms(0);
  FileWalk walk_;  // of the count in progress
  Usage counted_;
  int64_t count_pause_ms_ = 0;
  Deadline next_count_ = Deadline::in_ms(0);
};

std::shared_ptr<DiskMonitor> DiskMonitor::start(Config config, std::function<void()> changed) {
  auto monitor = std::make_shared<DiskMonitor>(std::move(config));
  monitor->changed_callback_.set(std::move(changed));
  Thread("ragfs-disk-test", [monitor] {
    monitor->run();
    monitor->closed_.set();
    monitor->changed_callback_.invoke();
  }).detach();
  return monitor;
}

void DiskMonitor::run() {
  if (auto mounted = config_.mount_check->check(config_.directory); !mounted) {
    finish_opening(std::move(mounted));
    return;
  }
  Directory directory(*this);
  const Result<void> opened = directory.open(config_.attach);
  found_drain_file_ = opened && directory.has_drain_file();
  finish_opening(opened);
  if (!opened) return;
  while (const std::optional<bool> requested = wait_for_next_check(directory.stats())) {
    create_requested_drain_file(directory);
    if (failure()) continue;  // keep the lock until stop(), because the host still uses the directory
    directory.check(*requested);
    if (directory.has_drain_file()) found_drain_file_ = true;
    if (!failure()) directory.count_some_files();
  }
  create_requested_drain_file(directory);
  const FenceStats last = directory.stats();
  const MutexLock lock(mutex_);
  stats_ = last;
}

void DiskMonitor::create_drain_file_soon() {
  create_drain_file_.store(true);
  check_soon();
}

void DiskMonitor::create_requested_drain_file(Directory& directory) {
  if (!create_drain_file_.exchange(false) || directory.create_drain_file()) return;
  store_log(config_.log,
            fmt::format("action=disk_drain_not_saved dir={} - a restart will try the disk again", config_.directory));
}

void DiskMonitor::finish_opening(Result<void> result) {
  const MutexLock lock(mutex_);
  opened_ = std::move(result);
  changed_.notify_all();
}

Result<void> DiskMonitor::wait_until_open(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (!opened_ && changed_.wait_until(mutex_, deadline)) {
  }
  if (opened_) return *opened_;
  return fail(ErrorCode::timeout, fmt::format("{} does not respond; repair or replace the disk", config_.directory));
}

std::optional<bool> DiskMonitor::wait_for_next_check(const FenceStats& stats) {
  const Deadline earliest = Deadline::in_ms(kMinCheckIntervalMs);
  const Deadline latest = Deadline::in_ms(kStatIntervalMs);
  const MutexLock lock(mutex_);
  stats_ = stats;
  hung_at_ = Deadline::never();
  while (!stopping_ && changed_.wait_until(mutex_, check_requested_ ? earliest : latest)) {
  }
  if (stopping_) return std::nullopt;
  hung_at_ = Deadline::in_ms(config_.hang_timeout_ms);
  return std::exchange(check_requested_, false);
}

bool DiskMonitor::pause_until(Deadline time) {
  const MutexLock lock(mutex_);
  while (!stopping_ && changed_.wait_until(mutex_, time)) {
  }
  return !stopping_;
}

void DiskMonitor::check_soon() {
  const MutexLock lock(mutex_);
  if (!std::exchange(check_requested_, true)) changed_.notify_all();
}

void DiskMonitor::fail_with(FenceReason reason) {
  {
    const MutexLock lock(mutex_);
    failure_ = std::move(reason);
  }
  changed_callback_.invoke();
}

// The embedded store only suspends a hung disk. Here a hang is a failure, because an unmount cannot be undone and is
// our only way to stop Mooncake's I/O.
std::optional<FenceReason> DiskMonitor::failure() const {
  const MutexLock lock(mutex_);
  if (!failure_ && hung_at_.expired()) return FenceReason{"the disk does not respond", DiskOp::write, ETIMEDOUT};
  return failure_;
}

FenceStats DiskMonitor::stats() const {
  const MutexLock lock(mutex_);
  return stats_;
}

DiskMonitor::Usage DiskMonitor::usage() const {
  const MutexLock lock(mutex_);
  return usage_;
}

void DiskMonitor::stop() {
  const MutexLock lock(mutex_);
  stopping_ = true;
  changed_.notify_all();
}

}  // namespace ragfs::engine
