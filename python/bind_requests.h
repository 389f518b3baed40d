// Registers Client._Request, with which the package says to which request or job a call belongs (_requests.py).
// Thread-safety: needs the GIL.
#pragma once

#include "python/bind.h"

namespace ragfs::python {

void bind_requests(ClientClass& type);

}  // namespace ragfs::python
