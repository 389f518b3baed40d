// Translates the configuration sections `mooncake` and `yuanrong` into the EngineConfig of the plugin provider.
//
// Thread-safety: no shared state. The functions read the environment and look for installed files.
#pragma once

#include <string>

#include "ragfs/config.h"
#include "ragfs/providers/plugin/engine_config.h"

namespace ragfs {

// The values of the secrets. The section only names the environment variables or files that hold them.
struct YuanrongSecrets {
  Secret token;
  Secret secret_key;
};

// Also creates the SDK's log directory.
// Errors: config if the plugin, host or SDK is not found, or if `environment` is set with `isolation: in_process`.
Result<engine::EngineConfig> yuanrong_engine(const YuanrongSection& section, const YuanrongSecrets& secrets);
// Writes no file. `state_dir` is only copied to the result: the provider later records the mount point of `ssd_dir`
// there, to detect after a restart that the disk is no longer mounted (MountCheck). "" keeps that record in memory.
// Errors: as for yuanrong_engine().
Result<engine::EngineConfig> mooncake_engine(const MooncakeSection& section, const std::string& state_dir = {});

// Selects the interpreter for the script `host`, which uses the client from Mooncake's wheel. In order of preference:
// `configured`, $MOONCAKE_PYTHON, that of the environment in which `host` is installed, the one in build/venv if `host`
// is in a build directory, and "python3".
std::string mooncake_python(const std::string& configured, const std::string& host);

// These check that the plugin and the host of the engine are installed. Errors: config.
Result<void> check_mooncake_files(const CacheConfig& cache);
Result<void> check_yuanrong_files(const CacheConfig& cache);

}  // namespace ragfs
