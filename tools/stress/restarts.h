// run_with_restarts: a stress run whose process ends again and again, closed in order or killed, over a backend and a
// provider that stay.
//
// Each process is a child process that builds the cache anew over what earlier ones left: the backend's files, the
// engine's objects, the state directory, and provider writes that had timed out and land only now. The oracle begins
// each process by looking at the whole backend, so an answer that is older than what lies there is wrong, whichever
// process stored it. Each process begins with a look at everything through the cache, the last one does nothing else.
// How a process ends is drawn from the seed: in order; closed while its threads go on; killed while it starts, works or
// closes. Some begin without the provider. A process that hangs or breaks ends the run with an error. Not for: edits
// behind the cache while nothing runs (tests/recovery/random_restarts_test.cc). Thread-safety: the calling process must
// have no other thread: it forks.
#pragma once

#include "tools/stress/runner.h"

namespace ragfs::stress {

// `setting.lasting` is set, `config` valid; `config.beside` is not called. Errors: invalid_argument for a setting with
// a backend of its own; io; internal and timeout, naming the process that broke or hung.
Result<StressReport> run_with_restarts(const StressSetting& setting, const StressConfig& config);

}  // namespace ragfs::stress
