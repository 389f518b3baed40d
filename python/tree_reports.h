// Describes the instance behind the fsspec file system as Python objects.
// Thread safety: the caller must hold the GIL.
#pragma once

#include <pybind11/pybind11.h>

#include "ragfs/runtime/instance.h"

namespace ragfs::python {

// Returns the result of RagfsFileSystem.stats().
pybind11::dict tree_stats(const Instance& instance);

// Returns a tuple for each mount: its path, its local directory or b"", both as bytes, and whether it is encrypted.
pybind11::list tree_mounts(const Instance& instance);

}  // namespace ragfs::python
