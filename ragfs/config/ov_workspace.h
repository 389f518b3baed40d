// OvWorkspace: the state that an ov.conf keeps beside OpenViking's files, and whether a backup holds it.
//
// Thread safety: a value type and pure functions.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

class JsonDocument;

// The names of the copies in a backup, and the default names of the files.
inline constexpr std::array<std::string_view, 3> kOvDatabaseNames = {"accounts.db", "watch.db", "compile.db"};

// One of OpenViking's SQLite databases that a backup holds.
struct OvDatabase {
  std::string name;  // one of kOvDatabaseNames
  std::string file;  // an absolute path without symlinks
  // Whether a server with this ov.conf certainly creates the file, so that a backup without a copy is incomplete.
  bool is_required = false;
};

struct OvWorkspace {
  std::string directory;
  std::vector<OvDatabase> databases;
  // Each element describes a part of OpenViking's state that no backup holds, such as "the snapshots".
  std::vector<std::string> outside_backup;
};

// Ignores invalid values, because OpenViking reports them itself.
OvWorkspace ov_workspace(const JsonDocument& conf);
// Reads the file of `config` again. The result is empty unless that file is an ov.conf. Errors: config.
Result<OvWorkspace> ov_workspace(const Config& config);

}  // namespace ragfs
