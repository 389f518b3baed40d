// ReplyChecker: reads from the backend of one mount, and invalidates the entries that the replies contradict.
//
// Once the backend has shown a caller a new version, an absence or a denial of access, the cache must not return the
// older state. Each reply is therefore compared with the entries in this process's memory. If the call bypasses the
// cache, the reply is also compared with the provider's entries, because no lookup has examined them.
//
// For the contradicted entries, the class appends a mark to the invalidation log. The mark only makes this process
// revalidate them, so it is always safe. A contradiction is also reported as an outside change (OutsideChanges), but
// only if a cached file differs from the reply for that file, or a cached listing from a new listing. A difference
// between a listing and a stat is no proof, because some object stores list keys that they cannot stat.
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
  rejected,  // the file has changed, or its version cannot prove that it is unchanged
  removed,   // the backend has reported not_found
};

class ReplyChecker {
 public:
  // The arguments must outlive this object.
  ReplyChecker(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, OutsideChanges& outside)
      : mount_(mount), core_(core), directories_(directories), outside_(outside) {}

  // These three call the backend's method of the same name and compare its reply with the cache. stat() also adds a
  // directory that it finds to KnownDirectories. `ancestors` says where it looks for the listings above the path.
  Result<FileInfo> stat(const Context& ctx, const CachePath& target, Reach ancestors = Reach::memory);
  Result<bool> exists(const Context& ctx, const CachePath& target);
  FlaggedResult<std::string> version(const Context& ctx, const CachePath& target);
  // Calls FillCoordinator::read_dir() and compares the result with the cache.
  Result<SharedListing> read_dir(const Context& ctx, const CachePath& target);
  // Asks the backend for the version of the cached file `entry`, and renews the entry if the version is unchanged.
  // Errors: the backend's, if the reply says nothing about the file.
  Result<Revalidation> revalidate(const Context& ctx, const CachePath& target, const CacheHit& entry);
  // Like revalidate(), but asks for the attributes, so that one request also answers a stat of a file that has changed.
  // The backend's stat() must report versions. Errors: the backend's.
  Result<FileInfo> revalidate_by_stat(const Context& ctx, const CachePath& target, const CacheHit& entry);

  // For a caller that reads a file itself: begin_read() precedes the read, and check_read() follows it.
  struct PendingRead {
    Stamp start;
    // The file's cached entry from before the read, saved because the read's fill replaces it. Set only in an exclusive
    // mount.
    std::optional<CacheHit> entry;
  };
  PendingRead begin_read(const Context& ctx, const CachePath& target) const;
  void check_read(const Context& ctx, const CachePath& target, const PendingRead& read,
                  const Result<FileContent>& content);
  // Compares the result of a read that began at `start` with `entry`, the file's entry from before that read. This
  // covers what check_read() cannot: an entry in a remote provider, and a read without a stamp.
  void check_entry(const Context& ctx, const CachePath& target, const CacheHit& entry, Stamp start,
                   const Result<FileContent>& content);

 private:
  enum class Finding : uint8_t { nothing, file, directory, file_or_directory, absent, no_directory, denied };
  // What one reply of the backend says about the requested path.
  struct Reply {
    Stamp start;
    Finding finding = Finding::nothing;
    // The hash of a file's version. It is 0 if the file has no version, or if the file may be listed but not read.
    uint64_t version_hash = 0;
    Reach ancestors = Reach::memory;  // as in stat()
  };
  // The IDs of the entries that a reply contradicts. One mark in the log forces the revalidation of all of them.
  using Objects = std::vector<ObjectId>;

  static Finding finding_of(const Error& error);
  static Reply reply_of(Stamp start, const FlaggedResult<std::string>& version);
  // Renews `entry` and returns true if `reply` confirms it. Otherwise marks the entries that `reply` contradicts.
  bool renew_or_mark(const Context& ctx, const CachePath& target, const CacheHit& entry, const ReadStart& start,
                     const Reply& reply);
  // True if the backend's reply contradicts `listed`, the path's attributes in the cached listing of its parent.
  static bool contradicts(const Reply& reply, const FileInfo& listed);

  // Call this before the backend call. Returns the current stamp and time. The stamp is empty if the reply need not be
  // compared with the cache.
  ReadStart begin(const Context& ctx, const CachePath& target) const;
  // Returns the cached entry if the log shows that it is valid, even if its age or a lock requires a revalidation. An
  // entry whose TTL has expired is not returned.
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
  // True if these directories are proven to contain anything besides RAGFS's own files, such as lock files. It lists at
  // most 32 directories in the backend.
  bool has_foreign_content(const Context& ctx, std::vector<Path> directories) const;
  void mark(const CachePath& target, const Objects& stale) const;

  MountCacheState& mount_;
  CacheCore& core_;
  KnownDirectories& directories_;
  OutsideChanges& outside_;
};

}  // namespace ragfs
