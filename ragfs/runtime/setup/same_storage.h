// is_same_storage(): tells two connections to one tree from two copies of it.
//
// Thread safety: may be called from any thread.
#pragma once

#include "ragfs/backend.h"

namespace ragfs {

// Whether the backends have one identity and, at present, one incarnation. Only database servers with equal identities
// are asked. Errors: those of the backends.
Result<bool> is_same_storage(Backend& first, Backend& second);

}  // namespace ragfs
