// The statistics of an Instance as JSON: the results of the operations "status" and "cache/stats" (admin.h).
// Thread-safety: the functions may be called from any thread, and do not block.
#pragma once

#include <cstdint>

#include "ragfs/runtime/admin.h"
#include "ragfs/runtime/cache_layer.h"

namespace ragfs {

// With HostDetails::hidden, removes the reasons of the modes, and replaces the label values of the provider's metrics
// that may be host paths or server addresses by numbers. Equal values get equal numbers, so series stay distinct.
CacheReport with_host_details(CacheReport report, HostDetails details);

Json cache_stats_json(const CacheReport& report);

// Returns totals since the start, from which clients compute rates. `request_latency` may be nullptr; see Admin.
Json status_json(const Instance& instance, int64_t uptime_ms, const LatencyHistogram* request_latency,
                 HostDetails details);

}  // namespace ragfs
