// Locates the engine wheels that scripts/install_test_tools.sh installs.
//
// Thread-safety: all functions may be called from any thread. They throw if the wheels are missing.
#pragma once

#include <string>

namespace ragfs::engine_test {

std::string engine_python();    // the interpreter that has them
std::string engine_packages();  // its site-packages
// Why the plug-in of an engine is not there: its SDK came after the build was configured; "" = it is.
std::string missing_plugin(const std::string& name);

}  // namespace ragfs::engine_test
