// Finds OpenViking's storage in or around each mount, so that the mount's mutations take OpenViking's locks.
//
// OpenViking keeps the guard file backend_meta.json in the root of its storage, which it mounts at /local. If several
// directories above a path have that file, the outermost one counts, because a user may have uploaded the others.
// In a bucket, each directory costs a request, so the search ends with the mount's top-level directories.
// Thread safety: that of ForeignLocks.
#pragma once

#include <memory>

namespace ragfs {

class ForeignLocks;
class Instance;

// Returns nullptr if the configuration of `instance` chooses its path locks. `instance` must outlive the result's use.
// Does no I/O before the first mutation.
std::shared_ptr<ForeignLocks> openviking_locks(const Instance& instance);

}  // namespace ragfs
