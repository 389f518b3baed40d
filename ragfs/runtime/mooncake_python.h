// mooncake_python(): the interpreter that runs the host on the client of Mooncake's wheel.
//
// Thread-safety: a pure function, but for the environment and a file that it looks for.
#pragma once

#include <string>

namespace ragfs {

// The first there is of: `configured`; $MOONCAKE_PYTHON; the one of build/venv, where `host`, the host's file, lies in
// a build beside it; python3.
std::string mooncake_python(const std::string& configured, const std::string& host);

}  // namespace ragfs
