// check_openviking_version(): runs version_check.py, which keeps an unsupported OpenViking from using the module.
// Thread safety: requires the GIL.
#pragma once

#include <pybind11/pybind11.h>

#include <string_view>

namespace ragfs::python {

// Whether a function of the package `openviking` is on the Python call stack.
bool is_called_by_openviking();

// Does nothing unless the Python caller belongs to OpenViking. `module` must be fully defined.
// Throws ImportError if `importing` and OpenViking should use its own module, and RuntimeError if it should stop.
void check_openviking_version(pybind11::handle module, bool importing);

// The text of version_check.py. The build generates this function.
std::string_view version_check_source();

}  // namespace ragfs::python
