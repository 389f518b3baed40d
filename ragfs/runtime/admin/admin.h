// Admin: the administrative operations of an Instance, with JSON arguments and results.
//
// The HTTP routes, the control socket and `ragfs shell` all call it. An operation has the name of its route below
// /api/v1, such as "cache/flush", and server/openapi.yaml describes its arguments and its result. The exception is
// "health", which probes the components now and returns only {"components": [...]}.
// Two operations have no route: "locks" lists the lock sets of this process, and "config" its settings at the start.
// Not for: authorization, which is the caller's task.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/health/health_report.h"

namespace ragfs {

class Instance;

// Whether a result may contain host paths and server addresses.
enum class HostDetails : uint8_t { shown, hidden };

// The state of the process's FUSE mount. Both functions are empty if it has none.
struct FuseReports {
  std::function<ComponentHealth()> health;  // one more component of "health"
  std::function<Json()> metrics;            // the member "fuse" of "status"
};

class Admin {
 public:
  // The largest `limit` of "cache/top".
  static constexpr int64_t kMaxHotKeys = 10'000;

  // `request_latency` measures the requests of a server. Without it, "status" reports the latency of the calls to the
  // mounts. It and `instance` must outlive this object.
  explicit Admin(Instance& instance, const LatencyHistogram* request_latency = nullptr, FuseReports fuse = {});

  Instance& instance() const { return instance_; }

  // `arguments` is an object. "status", "cache/stats" and "disks" never block.
  // Errors: invalid_argument; invalid_path; not_supported (an unknown operation, or no cache is configured);
  // unavailable (this process cannot use its cache); those of the Instance's method.
  Result<Json> call(std::string_view operation, const Json& arguments, const Context& ctx,
                    HostDetails details = HostDetails::shown) const;

  // True if `operation` changes nothing and does not scan the tree. Its HTTP method is GET, and that of others is POST.
  static bool is_query(std::string_view operation);

 private:
  Instance& instance_;
  const LatencyHistogram* const request_latency_;
  const FuseReports fuse_;
  const int64_t started_ns_;  // monotonic
};

// Rebuilds an Error from the fields `kind` (kind_name()) and `error` (Error::text()) of a reply.
Error error_from_reply(std::string_view kind, std::string_view text);

}  // namespace ragfs
