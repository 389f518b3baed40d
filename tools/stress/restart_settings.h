// Settings whose run is many processes of a process (restarts.h), over engines and backends that need no server.
//
// Thread-safety: pure functions.
#pragma once

#include <vector>

#include "tools/stress/setting.h"

namespace ragfs::stress {

// A local directory that stays.
Result<std::shared_ptr<FileSystem>> open_persistent_files(const std::string& dir);

// Made from `faulty`, each with a name of its own.
std::vector<StressSetting> lasting_settings(const StressSetting& faulty);

}  // namespace ragfs::stress
