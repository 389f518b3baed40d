// The checks before a mount. Each error says how to correct the problem.
// Thread safety: the functions read the environment, and have no other state.
#pragma once

#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs::cli {

// Returns the canonical path of `directory`, after it has removed the mount of a killed `ragfs mount` there.
// Errors: mount_point_exists; directory_not_empty; permission_denied; those of open(2).
Result<std::string> prepare_mount_point(const std::string& directory);

// A mount that reaches its own files through itself would deadlock. `own_paths` are those that `config` does not name.
// Errors: invalid_argument.
Result<void> check_no_recursion(const std::string& mount_point, const Config& config,
                                std::vector<std::string> own_paths);

// Checks /dev/fuse, and for a user other than root also fusermount3 and its configuration.
// Errors: not_supported, permission_denied.
Result<void> check_fuse_usable(bool allow_other);

}  // namespace ragfs::cli
