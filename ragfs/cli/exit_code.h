// ExitCode: the exit codes of `ragfs`, and the exit code and hint for each ErrorCode.
// Thread safety: pure functions.
#pragma once

#include <string_view>

#include "ragfs/error.h"

namespace ragfs::cli {

// documentation.cc describes each code for users.
enum class ExitCode : int {
  ok = 0,
  negative = 1,     // not found, no match, or a failed check
  usage = 2,        // invalid command line
  config = 3,       // invalid configuration
  permission = 4,   // permission denied, or read-only
  io = 5,           // a backend or a file failed
  cache = 6,        // the cache or its provider failed
  lock = 7,         // lock conflict or timeout
  conflict = 8,     // already exists, not empty, or wrong file type
  unsupported = 9,  // not supported by this build or backend
};

ExitCode exit_code_of(ErrorCode code);

// Returns advice for the user, or "" if there is none for this error.
std::string_view hint_for(ErrorCode code);

// Combines the exit codes of consecutive steps.
inline ExitCode first_failure(ExitCode previous, ExitCode next) { return previous == ExitCode::ok ? next : previous; }

}  // namespace ragfs::cli
