// The user's global Git ignore file, which upstream's grep applies to local directories.
//
// Thread safety: reads the environment, which must not change meanwhile.
#pragma once

#include "ragfs/error.h"
#include "ragfs/fs/ignore_rules.h"

namespace ragfs::openviking {

// Reads the file that core.excludesFile names, or else ~/.config/git/ignore. An unreadable file has no rules.
// Errors: invalid_operation if it exceeds the limits of IgnoreRules.
Result<IgnoreRules> read_global_ignore();

}  // namespace ragfs::openviking
