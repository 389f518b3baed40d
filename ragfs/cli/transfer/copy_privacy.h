// Keeps a copy on a local disk from having more readers than its original.
//
// A "mask" is a set of permissions that a copy must not get: all those of the group, of other users, or of both.
// Thread safety: the umask belongs to the whole process, so only one thread at a time may use ScopedUmask.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <functional>
#include <string>

#include "ragfs/cli/session.h"

namespace ragfs::cli {

inline constexpr mode_t kOwnerOnlyMask = S_IRWXG | S_IRWXO;

// Returns the mask for a copy of a file or directory with this mode.
inline mode_t mask_of_mode(uint32_t mode) {
  return ((mode & S_IRGRP) == 0 ? S_IRWXG : 0) | ((mode & S_IROTH) == 0 ? S_IRWXO : 0);
}

// Returns 0 if `host_path` is missing, or is neither a regular file nor a directory.
inline mode_t mask_of_host_path(const std::string& host_path) {
  struct stat status = {};
  const bool is_stored =
      ::stat(host_path.c_str(), &status) == 0 && (S_ISREG(status.st_mode) || S_ISDIR(status.st_mode));
  return is_stored ? mask_of_mode(status.st_mode) : 0;
}

// Returns the union of the masks of `host_path` and of everything below it. Follows no symlink below `host_path`.
mode_t mask_of_host_tree(const std::string& host_path);

// Returns the mount that holds `path`, or null. The result points into `config`.
const MountConfig* mount_config_of(const Config& config, PathView path);

// Creates the missing SQLite files that a copy to `target` would fill, unless the mask of its source is 0. Call it
// before the session opens its instance, which would give them the usual mode. That also reports any error.
// `source_mask` is called only if such a file is missing, because it may read a whole tree.
void create_private_databases(const Session& session, const std::string& target,
                              const std::function<mode_t(const Config&)>& source_mask);

// Adds `mask` to the process's umask while the object exists.
class ScopedUmask {
 public:
  // Reading the umask needs a change. That change is to the strictest value, because other threads may create files.
  explicit ScopedUmask(mode_t mask) : previous_(::umask(kOwnerOnlyMask)), current_(previous_ | mask) {
    ::umask(current_);
  }
  ~ScopedUmask() { ::umask(previous_); }
  ScopedUmask(const ScopedUmask&) = delete;
  ScopedUmask& operator=(const ScopedUmask&) = delete;

  mode_t value() const { return current_; }

 private:
  const mode_t previous_;
  const mode_t current_;
};

}  // namespace ragfs::cli
