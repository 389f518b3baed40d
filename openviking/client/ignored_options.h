// Finds the options of the constructor and of mount() that the module does not use.
//
// Upstream ignores such options, so a drop-in replacement must accept them. Each gets one warning, unless it has the
// value that OpenViking passes by default.
// Thread-safety: pure functions.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::openviking {

// Returns the warnings for the constructor's `config`, which parse_options() has accepted.
std::vector<std::string> ignored_client_options(const nlohmann::json& config);

// Returns the warnings for the parameters of a mount of `type`.
// Errors: config, for a safety-relevant key of the YAML file that mount() does not support.
Result<std::vector<std::string>> ignored_mount_options(const std::string& type, const nlohmann::json& parameters);

}  // namespace ragfs::openviking
