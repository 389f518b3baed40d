#include "ragfs/backends/local/rewrite_lock.h"

#include <fmt/format.h>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxRewriteWaitMs = 30'000;
constexpr int64_t kMaxReaderWaitMs = 5'000;
constexpr int64_t kRewritePollNs = 200'000;

struct flock rewrite_range(short type) {
  struct flock range = {};
  range.l_type = type;
  range.l_whence = SEEK_SET;
  range.l_start = RewriteLock::kOffset;
  range.l_len = 1;
  return range;
}

// Returns whether a caller may continue without the lock, although `holder` conflicts with it.
bool may_ignore_holder(const struct flock& holder, RewriteLock::Mode mode, Deadline readers_deadline) {
  if (holder.l_type == F_UNLCK) return false;  // just released, so the next attempt can succeed
  const bool is_other_program = holder.l_start != RewriteLock::kOffset;
  // Read access must not be enough to block rewrites.
  if (holder.l_type == F_RDLCK) return is_other_program || readers_deadline.expired();
  // Another program's write lock also blocks rewrites, which is all that a reader needs.
  return is_other_program && mode == RewriteLock::Mode::shared;
}

}  // namespace

bool locks_are_unsupported(int result) {
  return result == -ENOLCK || result == -ENOSYS || result == -EINVAL || result == -EOPNOTSUPP || result == -EPERM;
}

Result<std::unique_ptr<RewriteLock>> RewriteLock::acquire(PosixFiles& files, int fd, Mode mode, PathView path,
                                                          Deadline deadline) {
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxRewriteWaitMs));
  const Deadline readers_deadline = Deadline::in_ms(kMaxReaderWaitMs);
  // Polls, because a blocking fcntl() lock has no timeout.
  while (true) {
    struct flock range = rewrite_range(mode == Mode::shared ? F_RDLCK : F_WRLCK);
    const int result = retry_interrupted([&] { return files.try_lock(fd, &range); });
    if (result == 0 || locks_are_unsupported(result)) break;
    if (result != -EAGAIN && result != -EACCES) return fail_errno(result, path);
    if (files.get_lock(fd, &range) == 0 && may_ignore_holder(range, mode, readers_deadline)) break;
    if (deadline.expired() || should_abandon_wait()) {
      return fail(ErrorCode::would_block,
                  fmt::format("{}: the file is locked by another process; try again", path.text()), EAGAIN);
    }
    sleep_until(Deadline::in_ns(kRewritePollNs));
  }
  return std::unique_ptr<RewriteLock>(new RewriteLock(files, fd));
}

bool RewriteLock::is_held(PosixFiles& files, int fd) {
  struct flock range = rewrite_range(F_RDLCK);
  return files.get_lock(fd, &range) == 0 && range.l_type != F_UNLCK && range.l_start == kOffset;
}

RewriteLock::~RewriteLock() {
  // Closing the descriptor is not enough if a child of fork() has a copy.
  struct flock range = rewrite_range(F_UNLCK);
  (void)retry_interrupted([&] { return files_.try_lock(fd_, &range); });
}

}  // namespace ragfs
