// Maintains the marker file that says that a backup lacks some of the primary's files. A restore fails if it finds the
// marker. It has no other way to detect missing files, because the primary may be gone by then.
//
// A new backup gets the marker before its first copy. `raw` accesses the backup's stored bytes, without decryption.
// All functions fail with the errors of the storage. Thread safety: no shared state.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

struct Round;

Result<bool> is_marked_incomplete(const Context& ctx, FileSystem& raw);
Result<void> mark_incomplete(const Context& ctx, FileSystem& raw);

// Call this after a full comparison. It creates the marker if a path has failed and has no copy at all. It removes the
// marker if no path has failed, except during a hold (see reconciler.h).
Result<void> update_incomplete_mark(Round& round);

// Removes the marker if the backup has an equal copy of every path of the primary, except during a hold. Copies
// nothing, and stops at the first path that has no such copy.
Result<void> unmark_if_complete(Round& round);

}  // namespace ragfs
