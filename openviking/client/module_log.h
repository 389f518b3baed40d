// The module's log: warnings and slow calls, for the operator.
//
// One for the process: the first client that names one decides, as in the original. Until then, and without one,
// warnings go to standard error. Not for: errors, which are raised. Thread-safety: all functions may be called from any
// thread, in a forked child too.
#pragma once

#include <memory>
#include <string_view>

#include "openviking/client/answer.h"
#include "ragfs/base/log.h"
#include "ragfs/config.h"

namespace ragfs::openviking {

// `wanted.level` as Python or RAGFS names it, in any case. Errors: RuntimeError, from the first client alone.
Answer<void> choose_log(const LogConfig& wanted);
// nullptr = none was chosen.
std::shared_ptr<Log> chosen_log();
void warn(std::string_view line);
// After its file was renamed. Errors: RuntimeError; lines go to the old file then.
Answer<void> reopen_log();

}  // namespace ragfs::openviking
