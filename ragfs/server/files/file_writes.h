// Writes and removals of a file with If-Match and If-None-Match.
//
// A conditional request excludes all other mutations of its path through this server, from the check to the change.
// It does so with the path locks of the HandleTable (handle_table.h): lock_trees() is exclusive, lock_file() is shared.
// Whole-file writes and removals also use the backend's compare-and-swap, which detects other processes.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/fs/agent_context.h"
#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/files/etag.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

// These resolve symlinks, so that all paths to a file take the same lock in the HandleTable. real_path() follows every
// link. real_entry_path() does not follow the last component, because removals and renames act on the link itself.
// Components that do not exist are kept unchanged.
Path real_path(Services& services, const Context& ctx, PathView path);
Path real_entry_path(Services& services, const Context& ctx, PathView path);

// PUT /files: replaces the file with the request's body, appends it, or writes it at an offset.
HttpResponse write_file(Services& services, Call& call);
// The Route::accepts_spool of write_file(): true for a whole file on a mount that can stream it.
bool streams_upload(Services& services, const Target& target);

// The result of a change with If-Match or If-None-Match.
enum class Conditional : uint8_t { applied, refused };

// Removes `path` if `conditions` hold. The caller holds HandleTable::lock_trees().
// Errors: those of FileSystem::remove(). With conditions also: invalid_argument for a path in a control backend;
// permission_denied without the read scope; would_block if every compare-and-swap attempt lost to another process.
Result<Conditional> remove_if(Services& services, Call& call, const Path& path, const Preconditions& conditions,
                              bool recursive);

// IndexGuard::check_replacements() for the files that write_context() would write.
Result<void> check_context_files(Services& services, const Context& ctx, PathView directory, const ContextFiles& files);

// A write past the end of a file fills the gap with zeros. The gap is limited to the size of a request body.
// Errors: invalid_argument; those of FileSystem::stat().
Result<void> check_write_offset(Services& services, const Context& ctx, PathView path, uint64_t offset);

}  // namespace ragfs::server
