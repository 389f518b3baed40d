// Presence locks let the processes on one host detect each other if they use the same data with different logs.
//
// They are one-byte OFD (open file description) read locks on existing directories: "/", the ring directory, and the
// data directory with its ancestors. Any user who can read a directory can set and see such locks, nobody can delete
// them, and they end with their process. They are only signals, and block no process. A node sets its own locks before
// it looks for those of others, so of two nodes that start concurrently, at least one sees the other.
#include <fmt/format.h>

#include <array>

#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/host/host_log_source.h"
#include "ragfs/coordination/ring_file.h"

namespace ragfs {
namespace {

enum class Role : uint8_t { caching, writing };

constexpr int kTagBits = 28;
constexpr off_t kTagCount = off_t{1} << kTagBits;

// A process shows that it caches or writes (`role`) a tree by locking one byte of a directory. This function returns
// the start of the range for that tree and role. The process locks the byte at this offset plus its tag, a number that
// identifies its log. A process also locks a byte for each tree that encloses its own, and sets `below` for those.
// From the highest bits to the lowest, an offset consists of 32 bits of `identity_hash`, `below`, the role and the tag.
off_t first_offset(uint64_t identity_hash, Role role, bool below) {
  const uint64_t key = (identity_hash & UINT32_MAX) << 2 | (below ? 2U : 0U) | static_cast<uint64_t>(role);
  return static_cast<off_t>(key << kTagBits);
}

// Whether another descriptor holds a lock in the range. The query uses F_WRLCK, because the kernel then reports read
// locks as conflicts. The result is also true if an unrelated program has locked the whole directory. The kernel
// reports only one conflicting lock, so we cannot tell whether a RAGFS process has locked a byte too.
bool is_locked(int fd, off_t start, off_t length) {
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = length};
  return length > 0 && (::fcntl(fd, F_OFD_GETLK, &range) != 0 || range.l_type != F_UNLCK);
}

// Whether an error in opening or locking a directory may be temporary. After such an error, the caller must fail
// instead of skipping the directory, because other processes may be able to lock that directory and rely on it.
bool is_transient(int sys_errno) {
  return sys_errno == EMFILE || sys_errno == ENFILE || sys_errno == ENOMEM || sys_errno == EIO || sys_errno == EINTR ||
         sys_errno == ENOLCK;
}

class PresenceLocks final : public Presence {
 public:
  PresenceLocks(HostTree tree, uint32_t tag, std::string ring_error)
      : tree_(std::move(tree)), tag_(tag % kTagCount), ring_error_(std::move(ring_error)) {}
  ~PresenceLocks() override {
    const ForkSafeLock lock(mutex_);
    // Unlock explicitly. Closing would not release the locks while a spawned child still has copies of the descriptors,
    // which it keeps until it calls exec().
    for (const Site& site : sites_) set_byte_lock(site.fd.get(), F_UNLCK, 0, 0);
    sites_.clear();
  }

  Result<void> probe_for_writers() override {
    const ForkSafeLock lock(mutex_);
    RAGFS_RETURN_IF_ERROR(take(Role::caching));
    if (!problem_.empty()) return fail(ErrorCode::not_supported, problem_);
    if (!finds_foreign(Role::writing)) return {};
    const std::string advice =
        ring_error_.empty()
            ? "Use the same user, root directory, /dev/shm and IPC namespace for all processes."
            : fmt::format(
                  "This process cannot open that log: {}. It needs a writable /dev/shm and System V shared memory.",
                  ring_error_);
    return fail(ErrorCode::lock_conflict,
                "another process on this host writes this data without sharing the invalidation log. " + advice);
  }

  Result<ForeignReaders> announce_writer() override {
    const ForkSafeLock lock(mutex_);
    RAGFS_RETURN_IF_ERROR(take(Role::writing));
    return finds_foreign(Role::caching) ? ForeignReaders::found : ForeignReaders::none;
  }

 private:
  // A directory on which this node sets locks, and the trees for which it sets them.
  struct Site {
    OwnedFd fd;
    std::string path;
    std::vector<uint64_t> identities;
    // True if other nodes rely on our locks in this directory. If it cannot be locked, probe_for_writers() fails.
    bool required = false;
  };

  // Chooses the directories to lock. "/" and the ring directory get the locks for this tree and for all enclosing
  // trees. In addition, each tree that has a local directory gets its own locks on that directory.
  std::vector<Site> plan_sites() const {
    std::vector<uint64_t> all = tree_.enclosing;
    all.push_back(tree_.identity_hash);
    std::map<std::string, Site> by_path;
    by_path[tree_.ring_directory].identities = all;
    // Locking "/" must succeed, because the locks on "/" also serve in place of those on any ancestor directory that
    // this process cannot read.
    by_path["/"] = {.identities = all, .required = true};
    for (const uint64_t identity : all) {
      const auto directory = tree_.directories.find(identity);
      if (directory == tree_.directories.end()) continue;
      Site& site = by_path[directory->second];
      if (std::ranges::count(site.identities, identity) == 0) site.identities.push_back(identity);
      site.required = site.required || identity == tree_.identity_hash;
    }
    std::vector<Site> sites;
    for (auto& [path, site] : by_path) {
      site.path = path;
      sites.push_back(std::move(site));
    }
    return sites;
  }

  // Handles a failure to open or lock `site`. Returns the error if it is transient. Otherwise the site is skipped, and
  // problem_ is set if the site is required.
  Result<void> note_failure(const Site& site, int sys_errno) RAGFS_REQUIRES(mutex_) {
    Error error = error_from_errno(sys_errno, site.path);
    if (is_transient(sys_errno)) return std::unexpected(std::move(error));
    if (site.required) problem_ = fmt::format("cannot lock {}", error.message);
    return {};
  }

  Result<void> open_sites() RAGFS_REQUIRES(mutex_) {
    std::vector<Site> opened;
    for (Site& site : plan_sites()) {
      site.fd = OwnedFd(PosixFiles::system(), ::open(site.path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      if (!site.fd) {
        RAGFS_RETURN_IF_ERROR(note_failure(site, errno));
        continue;
      }
      const auto own = tree_.directories.find(tree_.identity_hash);
      if (own != tree_.directories.end() && own->second == site.path && !is_on_local_file_system(site.fd.get())) {
        problem_ = fmt::format("{} is not on a known local file system, so other hosts may change it", site.path);
      }
      opened.push_back(std::move(site));
    }
    sites_ = std::move(opened);
    return {};
  }

  Result<void> take(Role role) RAGFS_REQUIRES(mutex_) {
    if (inherited_) {
      return fail(ErrorCode::unavailable, "a child of fork() cannot use the presence locks of its parent");
    }
    if (held_[static_cast<size_t>(role)]) return {};
    if (sites_.empty()) {
      RAGFS_RETURN_IF_ERROR(open_sites());
    }
    RAGFS_PAUSE_POINT("presence.before_lock");
    for (const Site& site : sites_) {
      for (const uint64_t identity : site.identities) {
        const off_t offset = first_offset(identity, role, identity != tree_.identity_hash) + tag_;
        const int result = set_byte_lock(site.fd.get(), F_RDLCK, offset);
        if (result == 0) continue;
        RAGFS_RETURN_IF_ERROR(note_failure(site, -result));
      }
    }
    held_[static_cast<size_t>(role)] = true;
    return {};
  }

  // Whether a process that uses our data with another log (a foreign node) holds the lock `role`. These are foreign:
  // - any node of a tree that encloses ours, or that lies within ours;
  // - a node of our own tree whose tag, the number that identifies its log, differs from tag_. To find one, test the
  //   whole range except the byte for tag_.
  bool finds_foreign(Role role) const RAGFS_REQUIRES(mutex_) {
    for (const Site& site : sites_) {
      const int fd = site.fd.get();
      for (const uint64_t identity : site.identities) {
        const off_t first = first_offset(identity, role, false);
        const bool found = identity != tree_.identity_hash
                               ? is_locked(fd, first, kTagCount)
                               : is_locked(fd, first, tag_) || is_locked(fd, first + tag_ + 1, kTagCount - tag_ - 1) ||
                                     is_locked(fd, first_offset(identity, role, true), kTagCount);
        if (found) return true;
      }
    }
    return false;
  }

  void close_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
    inherited_ = true;
    for (Site& site : sites_) site.fd.close();
  }

  const HostTree tree_;
  const off_t tag_;
  const std::string ring_error_;
  Mutex mutex_;  // This mutex may be held during fcntl() lock calls, because those calls never wait.
  std::vector<Site> sites_ RAGFS_GUARDED_BY(mutex_);
  std::array<bool, 2> held_ RAGFS_GUARDED_BY(mutex_) = {};  // For each Role, whether its locks have been taken.
  std::string problem_ RAGFS_GUARDED_BY(mutex_);            // Why other nodes might not see our locks, or empty.
  bool inherited_ RAGFS_GUARDED_BY(mutex_) = false;
  ForkGuard fork_guard_{[this] { close_in_child(); }};
};

}  // namespace

std::shared_ptr<Presence> make_presence(const HostTree& tree, uint32_t tag, std::string ring_error) {
  return std::make_shared<PresenceLocks>(tree, tag, std::move(ring_error));
}

}  // namespace ragfs
