// A backend by its plugin name and the parameters of a mount() call. Thread-safety: pure functions.
#pragma once

#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <string>

#include "ragfs/error.h"
#include "ragfs/file_system.h"

namespace ragfs::openviking {

// `cached`: a cache will stand in front of it. Errors: plugin (unknown name, bad directory), config (bad parameters),
// not_supported (not in this build).
Result<std::shared_ptr<FileSystem>> open_plugin(const std::string& type, const nlohmann::json& parameters, bool cached,
                                                Durability durability);

}  // namespace ragfs::openviking
