// `doctor --test-storage`: runs the trials (storage_trials.h) on each mount and backup of the configuration.
//
// It opens only the backends, and no Instance. No cache can thus hide a fault, no mirror starts, no backup is claimed
// or promoted, and no root key is needed. Its scratch directory is below kMirrorStatePath, which no mount serves and no
// mirror copies.
// Thread safety: call it on the main thread.
#pragma once

#include <functional>

#include "ragfs/cli/doctor/doctor_checks.h"

namespace ragfs::cli {

using FindingSink = std::function<void(const Finding&)>;

// Passes each result to `report` as soon as it is known. After a stop signal, it cleans up and returns.
void test_storage(Session& session, const FindingSink& report);

}  // namespace ragfs::cli
