// Fast path for read() and cat(). It serves client.read(path) of a cached file in half the time that pybind11's
// dispatcher alone would take.
//
// Both are plain C methods. They handle only a memory hit with a single positional argument, and forward every other
// call to the pybind11 method `_read`.
// Thread-safety: called with the GIL.
#pragma once

#include "python/bind.h"

namespace ragfs::python {

// `_read` must already be defined.
void bind_direct_read(ClientClass& type);

}  // namespace ragfs::python
