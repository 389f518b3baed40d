// The paths of internal files, which clients must not change. All paths are relative to the root of a mount.
//
// Thread safety: pure functions.
#pragma once

#include <string_view>

#include "ragfs/path.h"

namespace ragfs {

// The name of the guard file, which shows whether the storage is encrypted (docs/internals/formats.md).
inline constexpr std::string_view kStorageGuardName = "backend_meta.json";

inline bool is_guard_path(PathView path) { return path.text().substr(1) == kStorageGuardName; }

// Returns true for the guard file, for internal names (names.h), and for all paths below them.
bool is_reserved_path(PathView path);

// Returns invalid_operation for a change of `path`.
std::unexpected<Error> fail_reserved(PathView path);

}  // namespace ragfs
