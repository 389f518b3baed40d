// Finds OpenViking's storage in or around the tree of --root, so that the tree's mutations take OpenViking's locks.
//
// OpenViking keeps the guard file backend_meta.json in the root of its storage, which it mounts at /local. If several
// directories above a path have that file, the outermost one counts, because a user may have uploaded the others.
// In a bucket, each directory costs a request, so the search ends with the tree's top-level directories.
// Thread safety: that of ForeignLocks.
#pragma once

#include <memory>

#include "ragfs/config.h"

namespace ragfs {

class ForeignLocks;

// `config` must have a single mount, at "/". Returns nullptr if OpenViking cannot use that type of storage.
// Does no I/O before the first mutation.
std::shared_ptr<ForeignLocks> openviking_locks(const Config& config);

}  // namespace ragfs
