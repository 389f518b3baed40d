// Translates the parameters of the Python module's mount() into a MountConfig.
// Thread-safety: a pure function.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs::openviking {

// Fills the backend's section of `mount`, whose type must be set. Returns warnings about ignored parameters.
// `has_runtime`: the client was given OpenViking's cache provider (Options::runtime; upstream's "CacheRuntime"). A
// queuefs mount with `backend: cache` stores its queues there, and is rejected without it.
// Errors, worded as upstream's: plugin (unknown type, no directory); config (invalid parameter).
Result<std::vector<std::string>> parse_mount_parameters(const nlohmann::json& parameters, bool has_runtime,
                                                        MountConfig& mount);

}  // namespace ragfs::openviking
