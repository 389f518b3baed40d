// Loads a configuration file into a Config.
//
// There are two formats. In RAGFS's own YAML, an unknown key is an error. A file that starts with '{' is OpenViking's
// ov.conf, and its unrelated sections are ignored. An error message has one line per problem, with the file, line, key,
// value and allowed values.
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// Whether a file without mounts is an error. A program that mounts at run time passes `no`.
enum class MountsNeeded : uint8_t { yes, no };

// Adds settings from another source after the keys have been parsed, before the rules between them are checked.
using CompleteConfig = std::function<void(Config&)>;

// Errors: config.
Result<Config> load_config(const std::string& file, MountsNeeded mounts = MountsNeeded::yes,
                           const CompleteConfig& complete = {});
// Like load_config(), but parses `text`. `file` is used in messages and to resolve relative paths.
Result<Config> parse_config(std::string_view text, const std::string& file, MountsNeeded mounts = MountsNeeded::yes,
                            const CompleteConfig& complete = {});

// Whether `config` comes from an ov.conf that keeps OpenViking's queues or coordination in the cache provider. The
// Config has neither, so this reads the file again. Returns true if that fails.
bool has_ov_state_in_provider(const Config& config);
struct OvQueues {
  Result<CacheConfig> provider;
  bool is_named_instance = false;  // the file has the form of OpenViking 0.5.6 and later
};
// The provider that holds OpenViking's queues. Nothing if there is none, or if the file cannot be read.
std::optional<OvQueues> ov_queues(const Config& config);
// OvSettings::runtime, which `config` lacks unless it holds files. `config` must come from an ov.conf.
std::optional<CacheConfig> ov_provider(const Config& config);

}  // namespace ragfs
