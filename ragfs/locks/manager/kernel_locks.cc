#include "ragfs/locks/manager/kernel_locks.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <charconv>

#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/process.h"
#include "ragfs/base/random.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

// KernelLocks sets its fcntl() locks on the root directory at the offsets from 5 * 2^60 up to 7 * 2^60. They do not
// overlap the offsets below 2^62, whose locks tell the cache which processes are present.
constexpr off_t kRangeBytes = off_t{1} << 60;
constexpr off_t kFirstProcessByte = 5 * kRangeBytes;
constexpr off_t kFirstSubstituteByte = 6 * kRangeBytes;

// On a full disk, a path lock consists of locks on single bytes of the root directory (a Substitute) instead of a lock
// file. Each locked byte states one fact (PathByte): a path is locked, is locked as a tree, or has a lock below it. The
// hash of the path and the fact selects a range of this many bytes, called a slot. The offset of the locked byte within
// its slot encodes the time of the last renewal, in seconds.
constexpr off_t kSlotBytes = off_t{1} << 33;
enum class PathByte : char { locked = 'E', tree_locked = 'T', has_lock_below = 'B' };

off_t slot_of(PathByte meaning, PathView path) {
  const uint64_t hash = hash64(fmt::format("{}{}", static_cast<char>(meaning), path.text()));
  return kFirstSubstituteByte + static_cast<off_t>(hash % (kRangeBytes / kSlotBytes)) * kSlotBytes;
}

// Returns which byte to lock, within the range of bytes (slot) of a path, to record the renewal time `wall_ns`. Only
// even offsets are used, because the kernel would merge locks on adjacent bytes, and find() recognizes RAGFS's locks by
// their length of one byte.
off_t byte_in_slot(int64_t wall_ns) { return 2 * std::max<int64_t>(wall_ns / kNsPerSec, 0); }

}  // namespace

std::shared_ptr<KernelLocks> KernelLocks::open(int root_fd) {
  const std::string boot = boot_id();
  const DeferFork defer_fork;
  OwnedFd fd(PosixFiles::system(), ::openat(root_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  struct stat status = {};
  if (boot.empty() || !fd || !is_on_local_file_system(fd.get()) || ::fstat(fd.get(), &status) != 0) return nullptr;

  std::unique_ptr<KernelLocks> locks(new KernelLocks(std::move(fd)));
  const off_t own_byte = kFirstProcessByte + static_cast<off_t>(random_u64() % kRangeBytes);
  if (!locks->set_byte(own_byte, F_RDLCK)) return nullptr;
  locks->scope_ = fmt::format("{:016x}-", hash64(fmt::format("{}/{}/{}", boot, status.st_dev, status.st_ino)));
  locks->name_ = fmt::format("{}{:016x}", locks->scope_, own_byte);
  return locks;
}

bool KernelLocks::set_byte(off_t offset, short type) const {
  struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = offset, .l_len = 1};
  return ::fcntl(fd_.get(), F_OFD_SETLK, &range) == 0;
}

KernelLocks::Found KernelLocks::find(off_t start, off_t length) const {
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = length};
  if (::fcntl(fd_.get(), F_OFD_GETLK, &range) != 0) return Found::foreign;
  if (range.l_type == F_UNLCK) return Found::none;
  return range.l_len == 1 ? Found::ours : Found::foreign;
}

HolderState KernelLocks::state_of(std::string_view name) const {
  if (name == name_) return HolderState::running;
  if (name.size() != name_.size() || !name.starts_with(scope_)) return HolderState::unknown;
  off_t offset = 0;
  const char* const end = name.data() + name.size();
  if (std::from_chars(name.data() + scope_.size(), end, offset, 16).ptr != end) return HolderState::unknown;
  switch (find(offset)) {
    case Found::none: return HolderState::exited;
    case Found::ours: return HolderState::running;
    case Found::foreign: break;
  }
  return HolderState::unknown;
}

std::unique_ptr<KernelLocks::Substitute> KernelLocks::Substitute::take(KernelLocks& locks, PathView path, bool tree) {
  if (locks.find(kFirstSubstituteByte, kRangeBytes) == Found::foreign) return nullptr;
  // Update the root directory's change time. Other processes ignore our byte locks unless that time is recent.
  if (::futimens(locks.fd_.get(), nullptr) != 0) return nullptr;

  std::vector<off_t> slots = {slot_of(PathByte::locked, path)};
  if (tree) slots.push_back(slot_of(PathByte::tree_locked, path));
  for (; !path.is_root(); path = path.parent()) slots.push_back(slot_of(PathByte::has_lock_below, path.parent()));

  std::unique_ptr<Substitute> substitute(new Substitute(locks));
  for (const off_t slot : slots) {
    const off_t offset = slot + byte_in_slot(Clock::system().wall_ns());
    const MutexLock lock(locks.mutex_);  // safe to hold here, because set_byte() never waits
    if (!locks.set_byte(offset, F_RDLCK)) return nullptr;
    ++locks.uses_[offset];
    substitute->offsets_.push_back(offset);
  }
  return substitute;
}

KernelLocks::Substitute::~Substitute() {
  const MutexLock lock(locks_.mutex_);
  for (const off_t offset : offsets_) {
    if (--locks_.uses_[offset] > 0) continue;
    locks_.uses_.erase(offset);
    (void)locks_.set_byte(offset, F_UNLCK);
  }
}

bool KernelLocks::is_renewed(off_t slot, int64_t expire_ms) const {
  const off_t oldest = byte_in_slot(Clock::system().wall_ns() - expire_ms * kNsPerMs);
  return find(slot + oldest, kSlotBytes - oldest) == Found::ours;
}

// Whether another process may hold a path lock as byte locks on the root directory (a Substitute). A user with only
// read permission can lock these bytes too, and could thus block writers forever. The locks therefore count only while
// the directory's change time is recent. Substitute::take() updates that time, which such a user cannot do.
bool KernelLocks::has_valid_substitutes(int64_t expire_ms) const {
  if (find(kFirstSubstituteByte, kRangeBytes) == Found::none) return false;
  struct stat status = {};
  if (::fstat(fd_.get(), &status) != 0) return true;
  const int64_t renewed_ns = (status.st_ctim.tv_sec + 1) * kNsPerSec;  // some file systems store whole seconds
  return Clock::system().wall_ns() - renewed_ns <= expire_ms * kNsPerMs;
}

bool KernelLocks::has_substitute_at_or_above(PathView path, int64_t expire_ms) const {
  if (!has_valid_substitutes(expire_ms)) return false;
  if (is_renewed(slot_of(PathByte::locked, path), expire_ms)) return true;
  for (; !path.is_root(); path = path.parent()) {
    if (is_renewed(slot_of(PathByte::tree_locked, path.parent()), expire_ms)) return true;
  }
  return false;
}

bool KernelLocks::has_substitute_below(PathView dir, int64_t expire_ms) const {
  return has_valid_substitutes(expire_ms) && is_renewed(slot_of(PathByte::has_lock_below, dir), expire_ms);
}

}  // namespace ragfs
