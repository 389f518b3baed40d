// EditGuard: finds out whether a caller that locks a file may have read outdated content of it from the cache.
//
// OpenViking's `edit` reads a file, changes the text, and only then locks and writes the file. If another program has
// changed the file and the cache has not noticed that yet, the write would erase that change. The lock set of such an
// edit is therefore refused once, so that its caller reads the file again (docs/internals/consistency.md, "Edits").
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/coherence/served_versions.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/reply_checker.h"

namespace ragfs {

// Paths are relative to the mount.
class EditGuard {
 public:
  // The arguments must outlive this object.
  EditGuard(MountCacheState& mount, CacheReader& reader, ReplyChecker& replies)
      : mount_(mount), reader_(reader), replies_(replies) {}

  // Returns what the cache has served of the file in the last minute, unless RAGFS has written the file since. Call it
  // before the lock is taken, because the refusal of a concurrent edit erases the record.
  std::optional<ServedVersion> find_served(PathView path) const;
  // Call this while the lock is held. Returns true if the backend's file differs from a served version. In that case,
  // the cache forgets what it has served, and the next read returns the backend's content.
  // Errors: the backend's, if its reply says nothing about the file.
  Result<bool> has_hidden_change(PathView path, const ServedVersion& served) const;

 private:
  // True if the file in the backend has the content that it had in the served version.
  Result<bool> backend_has_content(const CachePath& file, const ServedVersion& served) const;

  MountCacheState& mount_;
  CacheReader& reader_;
  ReplyChecker& replies_;
};

}  // namespace ragfs
