// Locates the engine wheels that scripts/install_test_tools.sh installs.
//
// RAGFS_TEST_ENGINES=old-engines selects that folder of build/ instead of `venv`, which has the newest releases.
//
// Thread-safety: all functions may be called from any thread. They throw if the wheels are missing.
#pragma once

#include <string>

namespace ragfs::engine_test {

std::string engine_python();    // the interpreter with the wheels
std::string engine_packages();  // its site-packages
// Returns a reason to skip the test if the engine's plugin was not built, and otherwise "".
std::string missing_plugin(const std::string& name);

}  // namespace ragfs::engine_test
