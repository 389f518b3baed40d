// The upgrade period: the first 15 minutes after a replica of OpenViking has taken over an existing tree.
//
// Other replicas may then still run upstream's module, which announces no mutations. OpenViking reads before it locks,
// so a stale read would become a lost update. The mount therefore revalidates every hit, and its writes and locks
// take no shortcuts (MountCacheState::trusts_log()).
//
// A period counts only if a replica still runs at its end. After a failed start, a script or an early rollback,
// upstream is still in use, so the next attempt gets a new period. Thread-safety: may be called from any thread.
#pragma once

#include <memory>
#include <optional>

#include "openviking/client/options.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/runtime/caching/opened_mount.h"

namespace ragfs::openviking {

// Returns the end of the period, or nothing if `mount` is not in one. The first call for a tree starts the period for
// all hosts, so it must precede the mount's first write. If the backend fails, this process gets a whole period.
std::optional<Deadline> join_upgrade_period(const Options& options, const OpenedMount& mount);

// Returns a task that records the period as complete at `mount.upgrade_period_end`, which must be set. The task does
// nothing after an unmount.
std::unique_ptr<PeriodicTask> complete_upgrade_period_later(const OpenedMount& mount);

}  // namespace ragfs::openviking
