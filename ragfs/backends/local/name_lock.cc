#include "ragfs/backends/local/name_lock.h"

#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

// The lower offsets belong to the presence locks and to KernelLocks.
constexpr off_t kFirstNameByte = off_t{7} << 60;
constexpr uint64_t kNameSlots = uint64_t{1} << 58;
constexpr int64_t kMaxNameWaitMs = 1'000;
constexpr int64_t kNamePollNs = 200'000;

template <typename Condition>
void poll_briefly_until(const Condition& is_met) {
  const Deadline deadline = Deadline::in_ms(kMaxNameWaitMs);
  while (!is_met() && !deadline.expired()) sleep_until(Deadline::in_ns(kNamePollNs));
}

}  // namespace

uint64_t hash_ignoring_case(std::string name) {
  for (char& c : name) {
    if (c >= 'A' && c <= 'Z') c += 'a' - 'A';
  }
  return hash64(name);
}

NameLock::NameLock(PosixFiles& files, const NamedEntry& entry)
    : files_(files),
      directory_(open_subdirectory(files, entry.dir_fd, ".")),
      fork_guard_(directory_ ? close_on_fork(directory_.get()) : ForkGuard()),
      writers_byte_(kFirstNameByte + 2 * static_cast<off_t>(hash_ignoring_case(entry.name) % kNameSlots)) {}

NameLock::~NameLock() {
  // Closing the descriptor is not enough if a spawned child has a copy.
  set_byte(writers_byte_, F_UNLCK);
  set_byte(readers_byte_, F_UNLCK);
}

void NameLock::set_byte(off_t offset, short type) {
  struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = offset, .l_len = 1};
  if (directory_) (void)files_.try_lock(directory_.get(), &range);
}

bool NameLock::has_other_holder(off_t offset) const {
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = offset, .l_len = 1};
  if (!directory_ || files_.get_lock(directory_.get(), &range) < 0) return false;
  return range.l_type != F_UNLCK && range.l_len == 1;  // a longer lock is another program's
}

bool NameLock::try_enter(off_t own_byte) {
  set_byte(own_byte, F_RDLCK);
  if (!has_other_holder(writers_byte_)) return true;
  set_byte(own_byte, F_UNLCK);
  return false;
}

NameLock::Held NameLock::acquire_shared(PosixFiles& files, const NamedEntry& entry) {
  Held lock = std::unique_ptr<NameLock>(new NameLock(files, entry));
  poll_briefly_until([&] { return lock->try_enter(lock->readers_byte_); });
  return lock;
}

NameLock::Held NameLock::try_acquire_exclusive(PosixFiles& files, const NamedEntry& entry) {
  Held lock = std::unique_ptr<NameLock>(new NameLock(files, entry));
  if (!lock->try_enter(lock->writers_byte_)) return nullptr;
  poll_briefly_until([&] { return !lock->has_other_holder(lock->readers_byte_); });
  return lock;
}

}  // namespace ragfs
