// The Prometheus metrics of the Python module (docs/metrics.md). Thread-safety: may be called from any thread.
#pragma once

#include <memory>

#include "openviking/client/answer.h"

namespace ragfs {
class Instance;
class MetricsPage;
}  // namespace ragfs

namespace ragfs::openviking {

class MetricsEndpoint;

MetricsPage collect_metrics(const Instance& instance);

// Serves collect_metrics() at python.metrics_listen. `instance` must outlive the result. Returns nullptr if no address
// is configured, or, with a warning, if it is in use: all workers of a service get the same address.
// A shared_ptr does not reference the destructor, which is absent without RAGFS_WITH_SERVER.
// Errors: RuntimeError for a malformed address.
Answer<std::shared_ptr<MetricsEndpoint>> serve_metrics(const Instance& instance);

}  // namespace ragfs::openviking
