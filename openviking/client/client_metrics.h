// The Prometheus metrics of the Python module (docs/reference/metrics.md).
// Thread-safety: may be called from any thread.
#pragma once

#include <memory>

#include "openviking/client/client_error.h"

namespace ragfs {
class Instance;
class MetricsPage;
}  // namespace ragfs

namespace ragfs::openviking {

class MetricsEndpoint;

MetricsPage collect_metrics(const Instance& instance);

// Serves collect_metrics() at python.metrics_listen. `instance` must outlive the result. Returns nullptr if no address
// is configured. If the address is in use, logs a warning and returns nullptr, because the worker processes of a
// service share one configuration and only the first can bind the address.
// The result is a shared_ptr so that callers do not reference the destructor, which is absent without
// RAGFS_WITH_SERVER. Errors: RuntimeError for a malformed address.
ClientResult<std::shared_ptr<MetricsEndpoint>> serve_metrics(const Instance& instance);

}  // namespace ragfs::openviking
