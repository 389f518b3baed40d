// WriteHints: what the cache knows about one path that a mutation creates or replaces in an object store.
//
// Before it stores a key, the backend checks that the path is not a directory and that no ancestor is a file. A hint
// lets the backend skip such a check, but never makes the check fail. If a cached entry shows a conflict, no hint is
// given, so only the backend refuses a mutation. Hints come only from entries that may be served to a reader, and only
// while MountCacheState::trusts_log() is true.
//
// The hint that the path is no directory is given only in OpenViking's storage and in exclusive mounts. Elsewhere,
// another program may well have created that directory, and the new file would hide its contents. The same
// restriction applies to levels_to_directory, which lets a write into a new directory check only the new ancestors.
//
// Thread-safety: belongs to one thread.
#pragma once

#include <optional>

#include "ragfs/cache/read/known_directories.h"
#include "ragfs/cache/write/listing_update.h"

namespace ragfs {

class WriteHints {
 public:
  // Collects what the cache knows about `path`. Call this while holding the mutation's locks, before appending its
  // intent. It may poll the log. `mount` and the text of `path` must outlive this object.
  WriteHints(const Context& ctx, MountCacheState& mount, CacheReader& reader, KnownDirectories& directories,
             PathView path, const ListingUpdate::Findings& listed);

  // Call this after appending the intent. Returns the cached facts that let the backend skip its checks of the path,
  // except for those that another mutation may have made false since this object was constructed. For example, the
  // intent may have had to wait for a rename to this path.
  CreationHints hints() const;
  // Call this after appending the intent. Returns the cached state and version of the file that the write replaces. The
  // backend may use that version in the If-Match header of its first PUT. If the caller has requested a conditional
  // write (`condition` is set), a cached version is returned only if it is known to be current: the entry needed no
  // revalidation, and no mutation has changed the file since this object was constructed. An outdated version could let
  // the write succeed although `condition` is false, because If-Match does not always reject it: all empty files have
  // the same ETag, and MinIO ignores the header if the file is missing.
  CachedTarget target(const VersionCondition& condition) const;
  // Call this after the mutation. hints() may have relied on a cached listing whose age requires a revalidation. In
  // that case, this method queues a background revalidation of the listing, as a read of the listing would.
  void check_old_listing() const;

 private:
  // False if `dir` or one of its ancestors may have been mutated as a file since `before_`.
  bool is_still_directory(PathView dir) const;

  MountCacheState& mount_;
  PathView path_;
  Stamp before_;  // the entries from which `hints_` was derived were valid at this stamp
  CreationHints hints_;
  std::optional<PathView> known_ancestor_;  // the nearest known directory, if that is not the parent
  CachedTarget target_;
  bool is_version_recent_ = false;
  std::optional<PathView> old_listing_;
};

}  // namespace ragfs
