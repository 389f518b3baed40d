// Translates the configuration sections `mooncake` and `yuanrong` into the EngineConfig of the plugin provider.
//
// Thread-safety: no shared state. The functions read the environment and look for installed files.
#pragma once

#include <string>

#include "ragfs/config.h"
#include "ragfs/providers/plugin/engine_config.h"

namespace ragfs {

// The secrets that the section refers to by environment variable or file.
struct YuanrongSecrets {
  std::string token;
  std::string secret_key;
};

// Errors: config, naming the plugin or host file that is not installed.
Result<engine::EngineConfig> yuanrong_engine(const YuanrongSection& section, const YuanrongSecrets& secrets);
// The mount point of `ssd_dir` is recorded in `state_dir`, unless that is empty.
Result<engine::EngineConfig> mooncake_engine(const MooncakeSection& section, const std::string& state_dir = {});

// Selects the interpreter for the script `host`, which uses the client from Mooncake's wheel. In order of preference:
// `configured`, $MOONCAKE_PYTHON, the interpreter in build/venv if `host` is in a build directory, and "python3".
std::string mooncake_python(const std::string& configured, const std::string& host);

// Checks that the plugin and host of `cache.provider` are installed, if it needs any. Errors: config.
Result<void> check_engine_files(const CacheConfig& cache);

}  // namespace ragfs
