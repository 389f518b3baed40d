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

// Call this after a full comparison. It marks the backup as incomplete if a path could not be copied and has no earlier
// copy. It removes the marker if no path has failed, unless the backup is on hold after a large loss of files.
Result<void> update_incomplete_mark(Round& round);

// Removes the "incomplete" marker if the backup has an equal copy of every path of the primary, and is not on hold
// after a large loss of files. Copies nothing, and stops at the first path that has no equal copy.
Result<void> unmark_if_complete(Round& round);

}  // namespace ragfs
