// Chooses the invalidation log of a mounted tree: the ring of this host, or the log that its epoch record names.
//
// Thread-safety: no shared state.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backend.h"
#include "ragfs/base/log.h"
#include "ragfs/config.h"
#include "ragfs/coordination/host/host_log_source.h"
#include "ragfs/error.h"

namespace ragfs {

// The stored files that one backend identity names. Cache keys and log entries use paths relative to its root.
struct MountedTree {
  MountConfig config;
  std::shared_ptr<Backend> backend;
};

// Names the tree among the processes of this host. `backend` must have an identity.
HostTree host_tree_of(const MountConfig& config, const Backend& backend);

// Returns nullptr if no other process can reach the tree. Sends no request.
// `log` receives a warning if writes cannot be announced to all hosts.
// Errors: config, for the Redis settings.
Result<std::unique_ptr<LogSource>> make_log_source(const MountedTree& tree, const Config& config,
                                                   std::shared_ptr<Log> log);

}  // namespace ragfs
