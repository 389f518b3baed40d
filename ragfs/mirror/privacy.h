// Keeps the other users of a host out of a backup or a restored tree (docs/internals/mirror.md#privacy).
//
// The arguments are host paths of a root directory or an SQLite file. "" stands for other storage, which no user can
// read without credentials.
// Thread safety: no shared state.
#pragma once

#include <string>

#include "ragfs/error.h"

namespace ragfs {

// Whether the modes of `root` and of its ancestors let every user read it.
bool is_public(const std::string& root);

// Takes all permissions on `copy` from other users. Its group keeps them if they are deliberate, and `original` admits
// that group. Returns whether a mode has changed. Ignores a refusal, which check_privacy() then reports.
bool make_private(const std::string& copy, const std::string& original);

// Changes nothing. Errors: invalid_operation, with advice, if `copy` admits users that `original` does not.
Result<void> check_privacy(const std::string& copy, const std::string& original);

}  // namespace ragfs
