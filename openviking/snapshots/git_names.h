// Validates the account IDs, ref names and paths that callers pass to the git_* methods, with upstream's messages.
//
// Thread-safety: pure functions.
#pragma once

#include <string>

#include "openviking/client/client_error.h"

namespace ragfs::openviking {

// Errors: AGFSInvalidPathError.
ClientResult<void> check_git_account(const std::string& account);
// `ref` is a full name, such as "refs/heads/main". Errors: AGFSInvalidOperationError.
ClientResult<void> check_git_ref(const std::string& ref);
// Checks that `path` is relative and normalized. `argument` names it in the message. Errors: AGFSInvalidPathError.
ClientResult<void> check_git_path(const std::string& path, const std::string& argument = "path");

}  // namespace ragfs::openviking
