// Settings for restart tests (restarts.h), with persistent providers and backends that need no server.
//
// Thread safety: the functions may be called from any thread.
#pragma once

#include <vector>

#include "tools/stress/setting.h"

namespace ragfs::stress {

// Opens a local file system in `dir`/files, creating the directory if necessary.
Result<std::shared_ptr<FileSystem>> open_persistent_files(const std::string& dir);

// Returns the settings "restarts" and "restarts-disk", derived from `faulty`.
std::vector<StressSetting> restart_settings(const StressSetting& faulty);

}  // namespace ragfs::stress
