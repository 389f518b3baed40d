// Finds an ov.conf that allows replicas, but does not let them share OpenViking's tasks and watches.
//
// Such replicas start without an error. Each one then answers 404 for the tasks of the others, and misses or overwrites
// their watches.
// Thread safety: may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cli/doctor/doctor_checks.h"
#include "ragfs/config.h"

namespace ragfs::cli {

// `config` must come from an ov.conf. Returns nothing if that file allows only one host, or cannot be read again. The
// finding is never a failure, because only the operator knows how many servers run.
std::optional<Finding> check_replica_state(const Config& config);

}  // namespace ragfs::cli
