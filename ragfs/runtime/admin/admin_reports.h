// The statistics of an Instance as JSON: the results of the operations "status" and "cache/stats" (admin.h).
// Thread-safety: the functions may be called from any thread, and do no I/O. With borrowed locks, status_json() may
// wait briefly for BorrowedLockStatus::figures().
#pragma once

#include <cstdint>

#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/caching/cache_report.h"

namespace ragfs {

// Returns `report` unchanged for HostDetails::shown. Otherwise, hides what may name a host path or a server address:
// - Clears each mount's CoordinationStatus::reason, the text that says why the mount revalidates every hit.
// - Replaces such label values of the provider's metrics by numbers. Only equal values get equal numbers, so the
//   series of a metric stay distinct.
CacheReport with_host_details(CacheReport report, HostDetails details);

// The same for a health report: clears the details, and names each disk by its position.
HealthReport with_host_details(HealthReport report, HostDetails details);

Json cache_stats_json(const Instance& instance, HostDetails details);

// Returns totals since the start, from which clients compute rates. `request_latency` may be nullptr; see Admin.
Json status_json(const Instance& instance, int64_t uptime_ms, const LatencyHistogram* request_latency,
                 const FuseReports& fuse, HostDetails details);

}  // namespace ragfs
