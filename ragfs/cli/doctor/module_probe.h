// probe_openviking(): asks the installed OpenViking which ragfs_python module it loads, for `ragfs doctor`.
//
// OpenViking ships a copy of upstream's module ("bundled"). It prefers a ragfs_python package that is installed
// separately, such as ours.
// The answer depends on OpenViking's Python environment, so the probe runs that environment's interpreter.
// Thread safety: not synchronized.
#pragma once

#include <string>

#include "ragfs/error.h"

namespace ragfs::cli {

struct LoadedModule {
  std::string python;  // the interpreter of openviking-server
  std::string openviking_version;
  std::string ragfs_version;  // "" = the module is upstream's
  std::string file;           // of an installed module; "" = the bundled one is used
  // Why an installed module cannot be imported. OpenViking then uses its bundled module without a message.
  std::string import_error;
  std::string borrowed;         // the line that says what our module borrows from the bundled one
  std::string version_problem;  // what our module logs instead if it runs slower, or not at all
  bool stops = false;           // that problem prevents the start
};

// Uses the openviking-server in the directory of this program, or else the first one in $PATH. `ov_conf` is the file
// with which the server will start; it decides whether our module lets an unsupported OpenViking start.
// Errors: not_found if there is none; io if its interpreter cannot import OpenViking.
Result<LoadedModule> probe_openviking(const std::string& ov_conf);

// The shell command that installs our module from source into that OpenViking's environment.
std::string install_command(const LoadedModule& module);

}  // namespace ragfs::cli
