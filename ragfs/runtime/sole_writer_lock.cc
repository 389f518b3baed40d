// Like the presence locks, this is an OFD read lock of one byte on existing directories, so it needs no file and no
// permission to write. The offset names the tree and the process. A process sets its byte, and then looks for other
// bytes of that tree. Of two racing processes, at least one sees the other, and removes its own byte again.
#include "ragfs/runtime/sole_writer_lock.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "ragfs/base/backoff.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/process.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/ring_file.h"
#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxWriterWaitMs = 3'000;  // a killed process or a single command ends sooner
// An offset has bit 62, which the presence locks lack, 31 bits of the tree's hash, and 30 bits of the process's.
constexpr off_t kWriterOffsets = off_t{1} << 62;
constexpr off_t kOffsetsPerTree = off_t{1} << 30;

// All processes of a container share "/". Several containers may share the others.
std::vector<std::string> directories_to_lock(const HostTree& tree) {
  std::vector<std::string> directories = {"/", tree.ring_directory};
  const auto own = tree.directories.find(tree.identity_hash);
  if (own != tree.directories.end()) directories.push_back(own->second);
  return directories;
}

off_t offset_of_process() {
  return static_cast<off_t>(hash64(pid_scope(), static_cast<uint64_t>(::getpid())) % kOffsetsPerTree);
}

// Another program's lock on a whole directory does not count.
bool has_writer_in(int fd, off_t start, off_t end) {
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = end - start};
  return start < end && ::fcntl(fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK && range.l_len == 1;
}

// Closing is not enough: a spawned child keeps a copy of each descriptor until it calls exec().
void unlock_and_close(std::vector<OwnedFd>& directories) {
  for (const OwnedFd& directory : directories) set_byte_lock(directory.get(), F_UNLCK, 0, 0);
  directories.clear();
}

class SoleWriterFileSystem final : public ForwardingFileSystem<SoleWriterFileSystem> {
 public:
  SoleWriterFileSystem(std::shared_ptr<FileSystem> inner, AdmitWriter admit)
      : ForwardingFileSystem(std::move(inner)), admit_(std::move(admit)) {}

 private:
  friend ForwardingFileSystem;

  auto forward(Operation operation, const Context& ctx, const auto& call) -> decltype(call(*inner_)) {
    if (is_mutation(operation)) RAGFS_RETURN_IF_ERROR(admit_(ctx.deadline));
    return call(*inner_);
  }
  auto forward_batch(Operation operation, const Context& ctx, size_t count, const auto& call) {
    using Results = decltype(call(*inner_));
    const Result<void> ready = is_mutation(operation) ? admit_(ctx.deadline) : Result<void>();
    if (!ready) return Results(count, typename Results::value_type(std::unexpected(ready.error())));
    return call(*inner_);
  }

  const AdmitWriter admit_;
};

}  // namespace

SoleWriterLock::SoleWriterLock(const HostTree& tree, std::string storage)
    : directories_(directories_to_lock(tree)),
      first_offset_(kWriterOffsets + static_cast<off_t>(tree.identity_hash & INT32_MAX) * kOffsetsPerTree),
      own_offset_(first_offset_ + offset_of_process()),
      storage_(std::move(storage)) {}

Result<void> SoleWriterLock::acquire(Deadline deadline) {
  if (is_held_) return {};
  // A command with many files would otherwise wait for each of them.
  deadline = Deadline::earlier(deadline, Deadline::in_ms(was_refused_ ? 0 : kMaxWriterWaitMs));
  for (Backoff backoff(/*first_ms=*/5, /*max_ms=*/100);;) {
    RAGFS_ASSIGN_OR_RETURN(const Attempt attempt, try_acquire());
    if (attempt == Attempt::may_write) {
      was_refused_ = false;
      return {};
    }
    if (deadline.expired() || is_interrupted()) break;
    sleep_interruptibly(Deadline::earlier(deadline, Deadline::in_ns(backoff.next_ns())));
  }
  was_refused_ = true;
  std::string message = fmt::format(
      "another process of this host writes {}, and pathlock.provider \"memory\" allows only one. "
      "Stop that process, or give all of them the provider \"filesystem\"",
      storage_);
  return std::unexpected(Error{.code = ErrorCode::lock_conflict, .message = std::move(message), .sys_errno = EUSERS});
}

Result<SoleWriterLock::Attempt> SoleWriterLock::try_acquire() {
  const ForkSafeLock lock(mutex_);
  if (is_held_) return Attempt::may_write;
  std::vector<OwnedFd> directories;
  for (const std::string& path : directories_) {
    OwnedFd directory(PosixFiles::system(), ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory && errno != ENOENT && errno != EACCES) return std::unexpected(error_from_errno(errno, path));
    if (directory) directories.push_back(std::move(directory));
  }
  const auto shows_other_writer = [&](const OwnedFd& directory) {
    return has_writer_in(directory.get(), first_offset_, own_offset_) ||
           has_writer_in(directory.get(), own_offset_ + 1, first_offset_ + kOffsetsPerTree);
  };
  // A waiter sets no byte, so that it does not refuse the holder's further objects.
  if (std::ranges::any_of(directories, shows_other_writer)) return Attempt::other_writer;
  if (is_held_by_ancestor_) return Attempt::may_write;
  // A sandbox may forbid these locks. Its server must still start, and the cache reports that it cannot lock either.
  for (const OwnedFd& directory : directories) (void)set_byte_lock(directory.get(), F_RDLCK, own_offset_);
  if (std::ranges::any_of(directories, shows_other_writer)) {
    unlock_and_close(directories);
    return Attempt::other_writer;
  }
  locked_ = std::move(directories);
  is_held_ = true;
  return Attempt::may_write;
}

void SoleWriterLock::release() {
  const ForkSafeLock lock(mutex_);
  is_held_ = false;
  unlock_and_close(locked_);
}

void SoleWriterLock::close_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  if (is_held_.exchange(false)) is_held_by_ancestor_ = true;
  locked_.clear();  // an unlock would also end the parent's lock
}

std::shared_ptr<FileSystem> with_writer_check(std::shared_ptr<FileSystem> files, AdmitWriter admit) {
  return std::make_shared<SoleWriterFileSystem>(std::move(files), std::move(admit));
}

}  // namespace ragfs
