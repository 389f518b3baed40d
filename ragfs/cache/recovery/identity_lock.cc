#include "ragfs/cache/recovery/identity_lock.h"

#include <fmt/format.h>
#include <linux/magic.h>
#include <unistd.h>

#include <algorithm>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

// Intention modes mark the identities that enclose a locked one, as in multiple granularity locking.
enum class LockMode : uint8_t { exclusive, shared, intention_exclusive, intention_shared };

// An offset has 38 bits of the identity hash, 2 bits of mode and 22 bits of process ID (docs/formats.md).
constexpr int kPidBits = 22;
constexpr off_t kPidRange = off_t{1} << kPidBits;

off_t first_offset(uint64_t identity_hash, LockMode mode) {
  const uint64_t key = identity_hash & ((uint64_t{1} << 38) - 1);
  return static_cast<off_t>((key << 2 | static_cast<uint64_t>(mode)) << kPidBits);
}

struct flock byte_range(int type, off_t start, off_t length) {
  struct flock range = {};
  range.l_type = static_cast<int16_t>(type);
  range.l_whence = SEEK_SET;
  range.l_start = start;
  range.l_len = length;
  return range;
}

LockMode mode_of(LockKind kind, bool enclosing) {
  if (kind == LockKind::exclusive) return enclosing ? LockMode::intention_exclusive : LockMode::exclusive;
  return enclosing ? LockMode::intention_shared : LockMode::shared;
}

std::vector<LockMode> conflicting_modes(LockMode mode) {
  using enum LockMode;
  if (mode == exclusive) return {exclusive, shared, intention_exclusive, intention_shared};
  if (mode == shared) return {exclusive, intention_exclusive};
  if (mode == intention_exclusive) return {exclusive, shared};
  return {exclusive};
}

// Looks for a byte of any process in a mode that conflicts with `mode`. It queries with F_WRLCK, for which the kernel
// reports the read locks of other descriptors. Errors: lock_conflict.
Result<void> check_conflicts(int fd, uint64_t identity_hash, LockMode mode) {
  for (const LockMode other : conflicting_modes(mode)) {
    struct flock range = byte_range(F_WRLCK, first_offset(identity_hash, other), kPidRange);
    // Where this call is unsupported, setting the lock fails too, and that failure is reported.
    if (::fcntl(fd, F_OFD_GETLK, &range) != 0 || range.l_type == F_UNLCK) continue;
    // A lock of kPidRange bytes or more (length 0 is unbounded) belongs to another program. The kernel reports only one
    // lock, so this one could hide a writer's byte and must count as a conflict.
    return fail(ErrorCode::lock_conflict,
                range.l_len < kPidRange && range.l_len > 0 ? fmt::format("pid {}", range.l_start % kPidRange)
                                                           : "a program with an fcntl() lock on a whole directory",
                EAGAIN);
  }
  return {};
}

// A transient error fails acquire(), because the directory that could not be checked may hold another process's lock.
// After any other error the directory is skipped; if it is required, GrantedLock::problem reports that.
bool is_transient(const Error& error) {
  return error.code == ErrorCode::would_block || error.sys_errno == EMFILE || error.sys_errno == ENFILE ||
         error.sys_errno == ENOMEM || error.sys_errno == EIO;
}

// Locks on directories never leave the local kernel, but these file systems have clients elsewhere.
bool is_network_file_system(PosixFiles& files, int fd) {
  // The last three are Lustre, GPFS and GFS2, which <linux/magic.h> lacks.
  constexpr std::array<uint32_t, 11> kTypes = {NFS_SUPER_MAGIC,  CIFS_SUPER_MAGIC, SMB2_SUPER_MAGIC, CEPH_SUPER_MAGIC,
                                               FUSE_SUPER_MAGIC, V9FS_MAGIC,       AFS_FS_MAGIC,     OCFS2_SUPER_MAGIC,
                                               0x0bd00bd0,       0x47504653,       0x01161970};
  struct statfs status = {};
  return files.fstatfs(fd, &status) == 0 && std::ranges::count(kTypes, static_cast<uint32_t>(status.f_type)) > 0;
}

}  // namespace

// One identity on one directory.
struct IdentityLocks::Site {
  int fd;
  uint64_t identity_hash;
  std::string path;
  bool required;  // other writers rely on this directory
};

Result<int> IdentityLocks::open_directory(const std::string& path) {
  OwnedFd fd(files_, retry_interrupted(
                         [&] { return files_.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0); }));
  struct stat status = {};
  const int result = fd ? files_.fstat(fd.get(), &status) : fd.get();
  if (result < 0) return std::unexpected(error_from_errno(-result, path));
  const std::pair inode(status.st_dev, status.st_ino);
  if (const auto known = directories_.find(inode); known != directories_.end()) return known->second;
  if (directories_.size() == kMaxDirectories) {
    return fail(ErrorCode::would_block,
                fmt::format("{}: this process already locks {} directories", path, kMaxDirectories));
  }
  fds_[directories_.size()].store(fd.get() + 1);
  return directories_[inode] = fd.release();
}

Result<std::vector<IdentityLocks::Site>> IdentityLocks::open_sites(const LockedTree& tree, std::string& problem) {
  std::vector<uint64_t> identities = {tree.identity_hash};
  if (rule_enabled(Rule::kOverlappingLocks)) {
    identities.insert(identities.end(), tree.enclosing.begin(), tree.enclosing.end());
  }
  std::vector<Site> sites;
  const auto add = [&](const std::string& path, const std::vector<uint64_t>& hashes, bool required) -> Result<void> {
    if (path.empty()) return {};
    const Result<int> fd = open_directory(path);
    if (!fd && is_transient(fd.error())) return std::unexpected(fd.error());
    if (!fd && required) problem = fmt::format("cannot lock {}", fd.error().message);
    if (!fd) return {};
    for (const uint64_t hash : hashes) sites.push_back({*fd, hash, path, required});
    return {};
  };
  Result<void> added = add(common_dir_, identities, true);
  if (added) added = add(state_dir_, identities, common_dir_.empty());
  for (const uint64_t hash : identities) {
    const auto directory = tree.directories.find(hash);
    if (!added || directory == tree.directories.end()) continue;
    // An ancestor may be unreadable. The common directory covers it.
    const bool own = hash == tree.identity_hash;
    const size_t count = sites.size();
    added = add(directory->second, {hash}, own);
    if (own && sites.size() > count && is_network_file_system(files_, sites.back().fd)) {
      problem = fmt::format("{} is on a network or FUSE file system, whose other clients cannot see the lock",
                            directory->second);
    }
  }
  if (!added) return std::unexpected(std::move(added.error()));
  if (sites.empty() && problem.empty()) problem = "there is no directory to lock";
  return sites;
}

Result<GrantedLock> IdentityLocks::try_acquire(const LockedTree& tree, LockKind kind) {
  GrantedLock lock{kind, ""};
  const Result<std::vector<Site>> sites = open_sites(tree, lock.problem);
  if (!sites) return std::unexpected(sites.error());
  const auto mode_at = [&](const Site& site) { return mode_of(kind, site.identity_hash != tree.identity_hash); };
  const auto check = [&]() -> Result<void> {
    for (const Site& site : *sites) {
      if (auto free = check_conflicts(site.fd, site.identity_hash, mode_at(site)); !free) return free;
    }
    return {};
  };
  // Check before setting bytes too: the bytes of an attempt that must fail could make a third process fail as well.
  Result<void> result = check();
  RAGFS_PAUSE_POINT("identity_lock.opened");
  std::vector<Byte> added;
  for (const Site& site : *sites) {
    const Byte byte(site.fd, first_offset(site.identity_hash, mode_at(site)) + ::getpid() % kPidRange);
    if (!result || bytes_.contains(byte)) continue;
    struct flock range = byte_range(F_RDLCK, byte.second, 1);
    if (const int locked = retry_interrupted([&] { return files_.try_lock(site.fd, &range); }); locked < 0) {
      const Error error = error_from_errno(-locked, site.path);
      if (is_transient(error)) result = std::unexpected(error);
      if (site.required) lock.problem = fmt::format("cannot lock {}", error.message);
      continue;
    }
    bytes_.insert(byte);
    added.push_back(byte);
  }
  if (result) {
    RAGFS_PAUSE_POINT("identity_lock.written");
    result = check();  // the decisive check: of two concurrent callers, at least one now sees the other's bytes
  }
  if (!result || (kind == LockKind::exclusive && !lock.problem.empty())) {
    for (const Byte& byte : added) {
      unlock(byte);
      bytes_.erase(byte);
    }
  }
  if (!result) return std::unexpected(std::move(result.error()));
  return lock;
}

Result<GrantedLock> IdentityLocks::acquire(const LockedTree& tree, LockKind kind) {
  const DeferFork defer_fork;
  if (inherited_.load()) release_all();
  if (const auto held = granted_.find(tree.identity_hash); held != granted_.end()) return held->second;
  if (granted_.size() == kMaxIdentities) {
    return fail(ErrorCode::would_block, fmt::format("this process already locks {} backends", kMaxIdentities));
  }
  Result<GrantedLock> lock = try_acquire(tree, kind);
  if (lock && kind == LockKind::exclusive && !lock->problem.empty()) lock = try_acquire(tree, LockKind::shared);
  if (lock) granted_.emplace(tree.identity_hash, *lock);
  return lock;
}

void IdentityLocks::unlock(const Byte& byte) {
  struct flock range = byte_range(F_UNLCK, byte.second, 1);
  (void)files_.try_lock(byte.first, &range);
}

void IdentityLocks::release_all() {
  const DeferFork defer_fork;
  if (inherited_.exchange(false)) bytes_.clear();
  // Closing is not enough. An OFD lock lasts until the last copy of its descriptor is closed, and a spawned child keeps
  // a copy until it calls exec().
  for (const Byte& byte : bytes_) unlock(byte);
  for (std::atomic<int>& slot : fds_) {
    if (const int fd = slot.exchange(0) - 1; fd >= 0) (void)files_.close(fd);
  }
  bytes_.clear();
  directories_.clear();
  granted_.clear();
}

// Leaks the descriptors, which keeps their locks. Setting inherited_ keeps release_all() from unlocking the bytes.
void IdentityLocks::detach() {
  inherited_.store(true);
  for (std::atomic<int>& slot : fds_) slot.store(0);
}

void IdentityLocks::close_in_child() noexcept {
  inherited_.store(true);
  for (std::atomic<int>& slot : fds_) {
    if (const int fd = slot.exchange(0) - 1; fd >= 0) ::close(fd);
  }
}

}  // namespace ragfs
