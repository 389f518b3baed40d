// Finds the options that are passed to the Python client's constructor or to its mount(), but have no effect in RAGFS.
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
// Errors: config, for a key such as `tls` or `read_only` that only a mount in RAGFS's YAML configuration supports.
// Ignoring such a key could weaken security or consistency.
Result<std::vector<std::string>> ignored_mount_options(const std::string& type, const nlohmann::json& parameters);

}  // namespace ragfs::openviking
