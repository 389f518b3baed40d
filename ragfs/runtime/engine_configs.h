// From the sections mooncake and yuanrong to the engine provider's configuration.
//
// For: the factories, and tests that change something of it. Thread-safety: pure functions, but for the environment and
// the places of files that they look at.
#pragma once

#include <string>

#include "ragfs/config.h"
#include "ragfs/providers/plugin/engine_config.h"

namespace ragfs {

// What the sections only name.
struct YuanrongSecrets {
  std::string token;
  std::string secret_key;
};

// Errors: config: the engine's part is not in this build, by its name.
Result<engine::EngineConfig> yuanrong_engine(const YuanrongSection& section, const YuanrongSecrets& secrets);
Result<engine::EngineConfig> mooncake_engine(const MooncakeSection& section);

// Checks that the plugin and host of `cache.provider` are installed, if it needs any. Errors: config.
Result<void> check_engine_files(const CacheConfig& cache);

}  // namespace ragfs
