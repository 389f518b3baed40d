// Finds jobs in OpenViking's Redis queues that have the format of its releases before 0.5.6.
//
// Later releases use the same keys with other types, and have no migration, so such a job blocks its queue.
// Thread safety: may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cli/doctor/doctor_checks.h"
#include "ragfs/config.h"

namespace ragfs::cli {

// `config` must come from an ov.conf. Returns nothing unless the queues are in Redis. Such jobs are a failure if the
// file has the form of 0.5.6. With the older form they are normal, and the finding only says what an upgrade needs.
std::optional<Finding> check_queue_format(const Config& config);

}  // namespace ragfs::cli
