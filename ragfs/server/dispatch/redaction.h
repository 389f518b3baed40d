// Removes host paths, server addresses and other tenants' names from replies.
//
// Backend messages are free text, so they are withheld by default instead of being searched for secrets. Tokens with
// the admin or metrics scope (Caller::sees_host_details()) get everything.
// Thread-safety: no shared state.
#pragma once

#include <string_view>

#include "ragfs/base/log.h"
#include "ragfs/error.h"
#include "ragfs/runtime/caching/cache_report.h"
#include "ragfs/runtime/health/health_report.h"
#include "ragfs/server/dispatch/caller.h"

namespace ragfs::server {

// Returns `error` as `caller` may see it. A withheld message is replaced by `subject`, the path that the caller named.
// The full message goes to `log`, which may be null, unless the code is not_found or already_exists.
Error redact(const Caller& caller, Error error, std::string_view subject, Log* log);

// Returns `report` as `caller` may see it; see with_host_details().
CacheReport redact(const Caller& caller, CacheReport report);

// Returns `report` as `caller` may see it: without the underlying errors, and with each disk named by its position.
HealthReport redact(const Caller& caller, HealthReport report);

}  // namespace ragfs::server
