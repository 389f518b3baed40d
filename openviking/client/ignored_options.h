// Finds the options that are passed to the Python client's constructor or to its mount(), but have no effect in RAGFS.
//
// Upstream ignores such options, so a drop-in replacement must accept them. Each gets one warning, unless it has the
// value that OpenViking passes by default.
// Thread-safety: pure functions.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

namespace ragfs::openviking {

// Returns the warnings for the constructor's `config`, which parse_options() has accepted.
std::vector<std::string> ignored_client_options(const nlohmann::json& config);

// "None" counts as unset because mount(), like upstream's, converts Python's None to that string.
bool is_unset(const nlohmann::json& value);

using OptionNames = std::vector<std::string_view>;

// Warns about each key of `section` that is set but not listed in `used`, unless its value equals that in `defaults`.
void warn_unless_used(const nlohmann::json& section, std::string_view prefix, const OptionNames& used,
                      const nlohmann::json& defaults, std::vector<std::string>& warnings);

}  // namespace ragfs::openviking
