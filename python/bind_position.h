// Registers the class _Position, and the methods seek(), read() and readinto() of the readers of ragfs_fsspec.
//
// DuckDB's threads each call seek() and then read() on one file object, and rely on the GIL instead of a lock. Python
// may switch threads in any function that is written in Python, so these methods run none until the read has taken its
// range and advanced the position. The range is then read by the file object, which may release the GIL.
// Thread-safety: the GIL protects a position.
#pragma once

#include <pybind11/pybind11.h>

namespace ragfs::python {

void bind_position(pybind11::module_& module);

}  // namespace ragfs::python
