// Chooses the invalidation log of a mounted backend. That is either the ring buffer in this host's shared memory, or
// the log that the backend's epoch record names (docs/internals/consistency.md).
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

// A "tree": the stored files that have one backend identity. Cache keys and log items use paths relative to its root.
struct MountedTree {
  MountConfig config;
  std::shared_ptr<Backend> backend;
};

// Returns the hashes and directories by which the processes of this host identify the tree. `backend` must have an
// identity.
HostTree host_tree_of(const MountConfig& config, const Backend& backend);

// Returns the source of the tree's invalidation log, or nullptr if no other process can reach the tree. It sends no
// request.
// `log` receives a warning if writes cannot be announced to all hosts.
// Errors: config, for the Redis settings.
Result<std::unique_ptr<LogSource>> make_log_source(const MountedTree& tree, const Config& config,
                                                   std::shared_ptr<Log> log);

}  // namespace ragfs
