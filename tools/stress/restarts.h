// run_with_restarts: a stress test that repeatedly restarts the writing process over one backend and one provider.
//
// Each child process inherits the backend's files, the provider's entries, and delayed provider writes. It initializes
// the oracle from the backend and reads everything through the cache, so it detects stale entries of any earlier
// process. The seed decides how a process ends: by a clean shutdown or by SIGKILL. Some processes start without the
// provider. A process that hangs or crashes fails the test.
// tests/recovery/random_restarts_test.cc covers external edits between processes.
// Thread-safety: forks, so the calling process must have no other threads.
#pragma once

#include "tools/stress/runner.h"

namespace ragfs::stress {

// Requires `setting.persistent` and a valid `config`. Ignores `config.while_running`.
// Errors: invalid_argument if `setting.backend` is set; io; internal or timeout if a process crashed or hung.
Result<StressReport> run_with_restarts(const StressSetting& setting, const StressConfig& config);

}  // namespace ragfs::stress
