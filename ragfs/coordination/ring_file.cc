#include "ragfs/coordination/ring_file.h"

#include <dirent.h>
#include <fmt/format.h>
#include <sched.h>
#include <sys/shm.h>
#include <unistd.h>

#include <algorithm>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

constexpr off_t kRingLockByte = 0;
constexpr off_t kRingUserByte = 1;
constexpr std::string_view kRingSuffix = "-v1";
constexpr int kMaxRingOpenAttempts = 8;

// The contents of a ring's file, which tell other processes where to find the shared memory segment with the log.
struct RingLocator {
  int64_t segment = -1;
  // The ring's random ID. It shows whether `segment` is still that ring, because the kernel reuses segment numbers.
  std::array<uint64_t, 2> id = {};
};
static_assert(sizeof(RingLocator) == 24);

std::string ring_prefix() { return fmt::format("ragfs-{}-", ::geteuid()); }

// Returns the ID of this process's IPC namespace, which becomes a part of the file's name. Containers may share the
// directory, but a segment is visible only in its own IPC namespace, so each namespace needs its own file.
uint64_t ipc_namespace() {
  struct stat status = {};
  return ::stat("/proc/self/ns/ipc", &status) == 0 ? status.st_ino : 0;
}

bool path_names_file(const std::string& path, const struct stat& file) {
  struct stat named = {};
  return ::lstat(path.c_str(), &named) == 0 && named.st_dev == file.st_dev && named.st_ino == file.st_ino;
}

// Removes the ring's file at `path` if no process uses the ring or holds its mutex, as shown by the locks on the file's
// first two bytes. In that case, `fd` holds both locks afterwards.
void remove_ring_if_unused(const std::string& path, int fd) {
  struct stat status = {};
  if (set_byte_lock(fd, F_WRLCK, kRingLockByte, 2) == 0 && ::fstat(fd, &status) == 0 && path_names_file(path, status)) {
    ::unlink(path.c_str());
  }
}

// Removes the rings' files in `directory` that no process uses. Killed processes leave such files behind.
void remove_unused_rings(const std::string& directory) {
  DIR* const stream = ::opendir(directory.c_str());
  if (stream == nullptr) return;
  const std::string prefix = ring_prefix();
  while (const dirent* const entry = ::readdir(stream)) {
    const std::string_view name = entry->d_name;
    if (!name.starts_with(prefix) || !name.ends_with(kRingSuffix)) continue;
    const std::string path = fmt::format("{}/{}", directory, name);
    const DeferFork defer_fork;
    const OwnedFd fd(PosixFiles::system(), ::open(path.c_str(), O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    if (fd) remove_ring_if_unused(path, fd.get());
  }
  ::closedir(stream);
}

Ring* attach_segment(int segment) {
  void* const address = ::shmat(segment, nullptr, 0);
  return reinterpret_cast<intptr_t>(address) == -1 ? nullptr : static_cast<Ring*>(address);
}

}  // namespace

Result<OwnedFd> open_user_file(const std::string& path) {
  OwnedFd fd(PosixFiles::system(), ::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600));
  struct stat status = {};
  if (!fd || ::fstat(fd.get(), &status) != 0) return std::unexpected(error_from_errno(errno, path));
  if (!S_ISREG(status.st_mode) || status.st_uid != ::geteuid() || (status.st_mode & 0777) != 0600) {
    return fail(ErrorCode::permission_denied,
                fmt::format("{} is not a regular file of user {} with mode 0600. Remove it.", path, ::geteuid()));
  }
  return fd;
}

int set_byte_lock(int fd, int type, off_t start, off_t length) {
  struct flock range = {.l_type = static_cast<int16_t>(type), .l_whence = SEEK_SET, .l_start = start, .l_len = length};
  return ::fcntl(fd, F_OFD_SETLK, &range) == 0 ? 0 : -errno;
}

bool LockBackoff::wait(Deadline deadline) {
  constexpr int kYields = 8;
  constexpr int64_t kStepNs = 20'000;
  if (deadline.expired()) return false;
  if (++attempts_ <= kYields) {
    ::sched_yield();
  } else {
    sleep_until(Deadline::earlier(deadline, Deadline::in_ns(std::min((attempts_ - kYields) * kStepNs, kNsPerMs))));
  }
  return true;
}

Result<std::unique_ptr<RingFile>> RingFile::open(const std::string& directory, uint64_t tree_hash, bool replace) {
  const std::string path =
      fmt::format("{}/{}{:016x}-{}{}", directory, ring_prefix(), tree_hash, ipc_namespace(), kRingSuffix);
  if (replace) ::unlink(path.c_str());
  for (int attempt = 0; attempt < kMaxRingOpenAttempts; ++attempt) {
    std::unique_ptr<RingFile> file(new RingFile(path));
    const Result<Join> joined = file->join();
    // Remove the unused files of other rings after creating a ring. Also do so after an error, because unused files may
    // have filled the file system.
    if (file->created_ || !joined) remove_unused_rings(directory);
    if (!joined && (attempt > 0 || joined.error().sys_errno != ENOSPC)) return std::unexpected(joined.error());
    if (joined == Join::joined) return file;
  }
  return fail(ErrorCode::io, fmt::format("{} is replaced whenever it is opened", path));
}

Result<RingFile::Join> RingFile::join() {
  {
    const DeferFork defer_fork;
    RAGFS_ASSIGN_OR_RETURN(OwnedFd fd, open_user_file(path_));
    fd_ = std::move(fd);
  }
  if (::fstat(fd_.get(), &opened_) != 0) return std::unexpected(error_from_errno(errno, path_));
  const Deadline deadline = Deadline::in_ms(kMaxLockWaitMs);
  Result<bool> locked = try_lock();
  for (LockBackoff backoff; locked && !*locked && backoff.wait(deadline);) locked = try_lock();
  if (!locked) return std::unexpected(locked.error());
  if (is_unlinked()) return Join::file_removed;
  if (!*locked || !attach()) {
    // The existing ring is unusable, or its lock is stuck. If other processes still use the file, they still have that
    // ring mapped, so do not put a new ring into the same file. Remove the file instead. Those processes notice the
    // removal, and open the new file.
    if (!*locked || set_byte_lock(fd_.get(), F_WRLCK, kRingUserByte) != 0) {
      ::unlink(path_.c_str());
      return Join::file_removed;
    }
    RAGFS_RETURN_IF_ERROR(create());
  }
  if (const int result = set_byte_lock(fd_.get(), F_RDLCK, kRingUserByte); result < 0) {
    return std::unexpected(error_from_errno(-result, path_));
  }
  unlock();
  return Join::joined;
}

bool RingFile::attach() {
  RingLocator locator;
  if (::pread(fd_.get(), &locator, sizeof locator, 0) != sizeof locator) return false;
  const auto segment = static_cast<int>(locator.segment);
  shmid_ds status = {};
  if (::shmctl(segment, IPC_STAT, &status) != 0 || status.shm_segsz != sizeof(Ring) ||
      status.shm_perm.cuid != ::geteuid() || (status.shm_perm.mode & 0777) != 0600) {
    return false;
  }
  Ring* const ring = attach_segment(segment);
  if (ring == nullptr) return false;
  if (ring->id != locator.id || ring->file != std::array<uint64_t, 2>{opened_.st_dev, opened_.st_ino} ||
      ring->head.load() == Ring::kLost) {
    ::shmdt(ring);
    return false;
  }
  ring_ = ring;
  return true;
}

Result<void> RingFile::create() {
  const int segment = ::shmget(IPC_PRIVATE, sizeof(Ring), 0600);
  if (segment < 0) return std::unexpected(error_from_errno(errno, "creating a shared memory segment"));
  ring_ = attach_segment(segment);
  const int attach_errno = errno;
  // Mark the segment for removal now, so that the kernel frees it with its last process. Linux still lets other
  // processes attach it.
  ::shmctl(segment, IPC_RMID, nullptr);
  if (ring_ == nullptr) return std::unexpected(error_from_errno(attach_errno, "attaching a shared memory segment"));
  ring_->id = {random_u64(), random_u64()};
  ring_->file = {opened_.st_dev, opened_.st_ino};
  ring_->head.store(1);
  const RingLocator locator{segment, ring_->id};
  const std::string_view bytes(reinterpret_cast<const char*>(&locator), sizeof locator);
  if (const int error = pwrite_fully(PosixFiles::system(), fd_.get(), bytes, 0).error; error < 0) {
    return std::unexpected(error_from_errno(-error, path_));
  }
  created_ = true;
  return {};
}

RingFile::~RingFile() {
  const DeferFork defer_fork;
  if (fd_) {
    // Release our own locks before testing whether the file is unused. If two processes close the file at the same
    // time, each could otherwise see the other's lock, and neither would remove the file.
    set_byte_lock(fd_.get(), F_UNLCK, kRingLockByte, 2);
    remove_ring_if_unused(path_, fd_.get());
    // Unlock explicitly. Closing would not release the locks while a spawned child still has a copy of the descriptor,
    // which it keeps until it calls exec().
    set_byte_lock(fd_.get(), F_UNLCK, kRingLockByte, 2);
    fd_.close();
  }
  if (ring_ != nullptr) ::shmdt(ring_);
}

Result<bool> RingFile::try_lock() {
  const int result = set_byte_lock(fd_.get(), F_WRLCK, kRingLockByte);
  if (result == 0 || result == -EAGAIN || result == -EACCES || result == -EINTR) return result == 0;
  return fail(ErrorCode::unavailable, "cannot lock " + error_from_errno(-result, path_).message, -result);
}

void RingFile::unlock() { set_byte_lock(fd_.get(), F_UNLCK, kRingLockByte); }

bool RingFile::is_unlinked() const { return !path_names_file(path_, opened_); }

}  // namespace ragfs
