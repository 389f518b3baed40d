// The process-wide log of the Python module. It receives warnings and slow calls; errors are raised as exceptions.
//
// As in upstream, the first client that configures a log determines it. Until then, warnings go to standard error.
// Thread-safety: all functions may be called from any thread, also in a child of fork().
#pragma once

#include <memory>
#include <string_view>

#include "openviking/client/client_error.h"
#include "ragfs/base/log.h"
#include "ragfs/config.h"

namespace ragfs::openviking {

// Opens the log unless one is already configured. `config.level` is a Python or RAGFS level name, case-insensitive.
// Errors: RuntimeError.
ClientResult<void> configure_log(const LogConfig& config);
// Returns the log. Its holders follow a later configure_log().
const std::shared_ptr<Log>& module_log();
void warn(std::string_view line);
// Reopens the log file after rotation. Errors: RuntimeError; the old file then stays in use.
ClientResult<void> reopen_log();

}  // namespace ragfs::openviking
