// Presence locks are one-byte OFD read locks on existing directories: "/", the ring directory, the data directory and
// its ancestors. Any user who can read a directory can set and see them, nobody can delete them, and they end with the
// process. They exclude nobody. A node sets its own bytes before it looks for others, so that of two concurrent nodes
// at least one sees the other.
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

// An offset has 32 bits of the identity hash, 2 bits of role and the tag. `below`: the node's tree is within this one.
off_t first_offset(uint64_t identity_hash, Role role, bool below) {
  const uint64_t key = (identity_hash & UINT32_MAX) << 2 | (below ? 2U : 0U) | static_cast<uint64_t>(role);
  return static_cast<off_t>(key << kTagBits);
}

// Queries with F_WRLCK, for which the kernel reports the read locks of other descriptors. Another program's lock on the
// whole directory counts too, because the kernel reports only one lock and this one could hide a node's byte.
bool is_locked(int fd, off_t start, off_t length) {
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = length};
  return length > 0 && (::fcntl(fd, F_OFD_GETLK, &range) != 0 || range.l_type != F_UNLCK);
}

// After such an error, the directory cannot be skipped: other processes may be using it.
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
    // Closing is not enough: a spawned child keeps a copy of each descriptor until it calls exec().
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
  // The locks on one directory.
  struct Site {
    OwnedFd fd;
    std::string path;
    std::vector<uint64_t> identities;
    bool required = false;  // other nodes rely on this directory
  };

  // "/" and the ring directory get the locks of all identities. An identity's directory gets its locks too.
  std::vector<Site> plan_sites() const {
    std::vector<uint64_t> all = tree_.enclosing;
    all.push_back(tree_.identity_hash);
    std::map<std::string, Site> by_path;
    by_path[tree_.ring_directory].identities = all;
    by_path["/"] = {.identities = all, .required = true};  // also covers unreadable ancestors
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

  // Fails if the error is transient. Otherwise the site is skipped.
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

  // Whether a foreign node holds the lock `role`. These nodes are foreign:
  // - any node of an enclosing tree;
  // - a node of this tree with another tag, which is any byte before or after tag_;
  // - any node of a tree within this one.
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
  Mutex mutex_;  // lock calls on directories do not wait
  std::vector<Site> sites_ RAGFS_GUARDED_BY(mutex_);
  std::array<bool, 2> held_ RAGFS_GUARDED_BY(mutex_) = {};  // by role
  std::string problem_ RAGFS_GUARDED_BY(mutex_);            // why other nodes might not see the locks
  bool inherited_ RAGFS_GUARDED_BY(mutex_) = false;
  ForkGuard fork_guard_{[this] { close_in_child(); }};
};

}  // namespace

std::shared_ptr<Presence> make_presence(const HostTree& tree, uint32_t tag, std::string ring_error) {
  return std::make_shared<PresenceLocks>(tree, tag, std::move(ring_error));
}

}  // namespace ragfs
