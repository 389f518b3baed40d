// Selects the Python interpreter for mooncake_host.py, which uses the client from Mooncake's wheel.
//
// Thread-safety: no shared state. The function reads the environment and checks for a file.
#pragma once

#include <string>

namespace ragfs {

// Returns the first of these that exists: `configured`, $MOONCAKE_PYTHON, the interpreter in build/venv if the script
// `host` is in a build directory next to it, and "python3".
std::string mooncake_python(const std::string& configured, const std::string& host);

}  // namespace ragfs
