// The mark of a backup that lacks files. It lets a restore fail although the primary, which could tell, is gone.
//
// New storage is marked before it gets its first copy. `raw` is the backup below its encryption.
// All functions fail with the errors of the storage. Thread safety: no shared state.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

struct Round;

Result<bool> is_marked_incomplete(const Context& ctx, FileSystem& raw);
Result<void> mark_incomplete(const Context& ctx, FileSystem& raw);

// Call this after a comparison of the whole tree. Marks the backup if a failed path has no copy, and removes the mark
// if nothing has failed.
Result<void> update_incomplete_mark(Round& round);

// Removes the mark if the backup has every path. Copies nothing, and stops at the first path that is missing.
Result<void> unmark_if_complete(Round& round);

}  // namespace ragfs
