// The routes of the HTTP API. Each function registers one group of routes.
//
// Handlers report every failure as an HttpResponse. They run on a worker thread and may block. The exceptions are
// routes with RunOn::loop and fast-path handlers (router.h), which run on the event loop.
// Thread-safety: register the routes before the server starts; the handlers may be called from any thread.
#pragma once

#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

void add_file_routes(Router& router);    // files, directories, stat, rename, ...
void add_batch_routes(Router& router);   // read_many, stat_many, abstracts, context
void add_search_routes(Router& router);  // grep, glob, tree, digest
void add_handle_routes(Router& router);  // handles
void add_mount_routes(Router& router);   // mounts, plugins
void add_admin_routes(Router& router);   // status, cache, disks
void add_status_routes(Router& router);  // health, ready, version, metrics

// Returns the problems in `report`, and those of the server itself. The server is healthy if there are none.
std::vector<std::string> health_problems(Services& services, const HealthReport& report);

void add_console_routes(Router& router);  // the front page, the web console's files, whoami

// Returns all metrics in the Prometheus text format. Label values that may reveal host paths or server addresses are
// replaced with numbers, unless `caller` may see them (Caller::sees_host_details()).
std::string metrics_text(Services& services, const Caller& caller);

}  // namespace ragfs::server
