// ReplyChecker: reads from the backend of one mount, and invalidates the entries that the replies contradict.
//
// A caller that has seen another version, an absence or a denial must not get the older state from the cache
// afterwards. A reply is compared with the entries in this process's memory. If the call bypasses the cache, it is also
// compared with the provider's, because no lookup has preceded it.
//
// A contradiction is handled by a mark, which is always safe. It counts as an outside change (OutsideChanges) only
// if a file's entry differs from that file, or a listing from a listing: some stores list what they cannot stat.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>
#include <vector>

#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/read/known_directories.h"
#include "ragfs/cache/scan/outside_changes.h"

namespace ragfs {

enum class Revalidation : uint8_t {
  renewed,   // the entry is current, and may be served
  rejected,  // the file has changed, or its version proves nothing
};

class ReplyChecker {
 public:
  // The arguments must outlive this object.
  ReplyChecker(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, OutsideChanges& outside)
      : mount_(mount), core_(core), directories_(directories), outside_(outside) {}

  // As the backend's methods. stat() adds a directory to KnownDirectories.
  Result<FileInfo> stat(const Context& ctx, const CachePath& target);
  Result<bool> exists(const Context& ctx, const CachePath& target);
  FlaggedResult<std::string> version(const Context& ctx, const CachePath& target);
  // As FillCoordinator::read_dir().
  Result<SharedListing> read_dir(const Context& ctx, const CachePath& target);
  // Asks for the version of the file `entry`. Renews the entry if it is current.
  // Errors: the backend's, if the reply says nothing about the file.
  Result<Revalidation> revalidate(const Context& ctx, const CachePath& target, const CacheHit& entry);

  // For a caller that reads a file itself: begin_read() precedes the read, and check_read() follows it.
  struct PendingRead {
    Stamp start;
    std::optional<CacheHit> entry;  // the read's fill replaces it; only in an exclusive mount
  };
  PendingRead begin_read(const Context& ctx, const CachePath& target) const;
  void check_read(const Context& ctx, const CachePath& target, const PendingRead& read,
                  const Result<FileContent>& content);

 private:
  enum class Finding : uint8_t { nothing, file, directory, file_or_directory, absent, no_directory, denied };
  // What one reply says about its path.
  struct Reply {
    Stamp start;
    Finding finding = Finding::nothing;
    uint64_t version_hash = 0;  // of a file; 0 if it has no version, or if it may be listed but not read
  };
  using Objects = std::vector<ObjectId>;  // the contradicted entries, for one mark

  static Finding finding_of(const Error& error);
  static Reply reply_of(Stamp start, const FlaggedResult<std::string>& version);
  // Whether the reply contradicts this entry of the parent's listing.
  static bool contradicts(const Reply& reply, const FileInfo& listed);

  // Precedes a backend call. The stamp is empty if nothing need be compared.
  ReadStart begin(const Context& ctx, const CachePath& target) const;
  // Returns an entry that is valid according to the log.
  std::optional<CacheHit> peek(const Context& ctx, const CachePath& at, ObjectKind kind, Reach reach) const;
  void compare(const Context& ctx, const CachePath& target, const Reply& reply);
  void compare_file(const Context& ctx, const CachePath& target, const Reply& reply, const CacheHit& entry,
                    Objects& stale);
  void compare_directory(const Context& ctx, const CachePath& target, const Reply& reply, Objects& stale);
  void compare_ancestors(const Context& ctx, const CachePath& target, const Reply& reply, Objects& stale) const;
  void compare_listing(const Context& ctx, const CachePath& target, Stamp start, const CacheHit& cached,
                       const std::vector<FileInfo>& entries, Objects& stale);
  void compare_children(const Context& ctx, const CachePath& target, const std::vector<FileInfo>& entries,
                        Objects& stale);
  void announce_file_if_unexplained(const Context& ctx, const CachePath& target, const CacheHit& entry, Stamp start);
  // True if these directories are proven to hold more than RAGFS's own files. Lists a bounded number of directories.
  bool has_foreign_content(const Context& ctx, std::vector<Path> directories) const;
  void mark(const CachePath& target, const Objects& stale) const;

  MountCacheState& mount_;
  CacheCore& core_;
  KnownDirectories& directories_;
  OutsideChanges& outside_;
};

}  // namespace ragfs
