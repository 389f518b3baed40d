// WriteHints: what the cache knows about one path that a mutation creates or replaces in an object store.
//
// Before it stores a key, the backend checks that the path is no directory and that no ancestor is a file. The hints
// can only pass these checks. An entry that shows a conflict gives no hint, so only the backend refuses a mutation.
//
//   mount       the path is no directory    the parent is a directory, the path is absent
//   exclusive   any entry that is served    any entry that is served
//   any other   never                       a recent entry
//
// Thread-safety: belongs to one thread.
#pragma once

#include <optional>

#include "ragfs/cache/read/known_directories.h"
#include "ragfs/cache/write/listing_update.h"

namespace ragfs {

class WriteHints {
 public:
  // Call with the mutation's locks, before its intent. May poll the log. `mount` and the text of `path` must outlive
  // this object.
  WriteHints(const Context& ctx, MountCacheState& mount, CacheReader& reader, KnownDirectories& directories,
             PathView path, const ListingUpdate::Findings& listed);

  // Call after the intent. Omits the facts that another mutation may have changed since the constructor; the intent
  // may have waited for a move to this path, for example.
  CreationHints hints() const;
  // Call after the intent. For a write with a `condition`, it names only a recent version that no mutation has changed
  // since. An ETag cannot replace that check: all empty files have the same, and MinIO ignores it for a missing file.
  CachedTarget target(const VersionCondition& condition) const;
  // Call after the mutation. Queues a check if it has relied on an old listing.
  void check_old_listing() const;

 private:
  MountCacheState& mount_;
  PathView path_;
  Stamp before_;  // the facts were valid at this stamp
  CreationHints hints_;
  CachedTarget target_;
  bool is_version_recent_ = false;
  std::optional<PathView> old_listing_;
};

}  // namespace ragfs
