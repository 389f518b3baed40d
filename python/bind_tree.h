// Registers the class _Tree, on which the package ragfs_fsspec is built. It is not part of OpenViking's interface.
//
// A _Tree is opened with the options of the command. Its methods take absolute paths, and raise OSError.
// Thread-safety: methods are called with the GIL and release it around every call that may block.
#pragma once

#include <pybind11/pybind11.h>

namespace ragfs::python {

void bind_tree(pybind11::module_& module);

}  // namespace ragfs::python
