// bind_borrowing(): registers what the package needs to combine the extension with OpenViking's bundled module.
//
// Thread safety: needs the GIL.
#pragma once

#include "python/bind.h"

namespace ragfs::python {

void bind_borrowing(py::module_& module, ClientClass& type);

}  // namespace ragfs::python
