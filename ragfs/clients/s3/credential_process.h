// Runs the command of an AWS profile's credential_process setting.
//
// Thread-safety: no shared state.
#pragma once

#include <string>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

// Returns the standard output. `command` may use shell quoting, but no shell runs, so nothing is expanded. The process
// is killed at the deadline.
// Errors: timeout; config if the command cannot be started, fails or prints more than 1 MiB. A message may quote the
// standard error, but never the standard output, which contains the keys.
Result<std::string> run_credential_process(const std::string& command, Deadline deadline);

}  // namespace ragfs::s3
