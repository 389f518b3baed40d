// Prevents the other users of a host from reading a backup or a restored tree (docs/internals/mirror.md#privacy).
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

// Removes all permissions of other users from `copy`, the root of a backup or of a restored tree, unless those users
// depend on them, as in a sticky directory. The group keeps its permissions only if an operator seems to have chosen
// the mode, as with 0750 or 2775, and the group can access `original` too. If `original` is "", the group keeps them
// only if the mode already excludes other users. Returns whether the mode has changed. A failure of chmod() is ignored
// here, because check_privacy() reports any access that remains.
bool make_private(const std::string& copy, const std::string& original);

// Changes nothing. Errors: invalid_operation, with advice, if some users can access `copy` but not `original`.
Result<void> check_privacy(const std::string& copy, const std::string& original);

}  // namespace ragfs
