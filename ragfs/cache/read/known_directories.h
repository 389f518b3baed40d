// KnownDirectories: remembers that directories exist, while files in and beside them change.
//
// This saves a backend request when a writer checks that a parent directory exists. Cached listings cannot do that
// reliably: in an object store, every mutation invalidates the listings of all its ancestors. A directory there may
// also disappear with its last key. An entry of this table therefore consists of two facts. Each has a stamp that is
// validated against the invalidation log:
// - The path is a directory. This ends with a mutation of that path or of an enclosing subtree.
// - A "known path" at or below the path exists, so the directory has not disappeared with its last key. This ends
//   with a mutation of the known path, of anything below it, or of an enclosing subtree.
// The first known path is the directory itself. Each file or directory that this process creates below it becomes the
// next one. For example, a write of /a/b.md ends the second fact for /a, but /a/b.md then proves that /a exists.
// That does not reset the entry's age, which `revalidate_ms` and the TTL limit.
//
// In a database, a directory is a row that does not change with its children, so the first fact is sufficient. The
// entry holds the row's attributes. The root has an entry too, because no listing describes it.
// Bounds: 8,192 entries; a full shard is cleared.
// Thread-safety: all methods may be called from any thread. None of them waits for I/O.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

// Paths are relative to the mount. The table stays empty unless the backend is an object store or a database.
class KnownDirectories {
 public:
  // `has_markers`: mkdir() in the object store writes a marker key, so its success proves that the directory exists.
  KnownDirectories(const MountCacheState& mount, const CacheClock& clock, bool has_markers);

  bool is_enabled() const { return (needs_known_paths_ || has_stable_directories_) && mount_.uses_cache(); }
  // True if the entries depend on known paths, which mutations should then report.
  bool uses_known_paths() const { return needs_known_paths_ && mount_.uses_cache(); }
  bool has_markers() const { return has_markers_; }
  bool includes_root() const { return has_stable_directories_; }
  // The attributes of the directory `path`. Empty if it is unknown, or if the view of the log is not current.
  // Queues a check if the entry is old.
  std::optional<FileInfo> find(PathView path);
  // Of the entry that find() would use; `revalidate_before_serving` if there is none.
  Validity validity_of(PathView path);
  // Like validity_of(), but also knows the parent of a written file. That is only a hint (CreationHints::has_parent),
  // because the store may also have a file of that name.
  Validity expectation_of(PathView path);

  // A backend read that started at `stamp` and `time_ns` (CacheClock::now_ns()) has found the directory `path`.
  void add(PathView path, const FileInfo& info, Stamp stamp, int64_t time_ns);
  // Call these two after a successful mutation. They make `path` the known path of its ancestors; on_mkdir() also adds
  // it. `commit` must come from Mutation::undisturbed_commit().
  void on_written(PathView path, Stamp commit, int64_t began_ns);
  void on_mkdir(PathView path, Stamp commit, int64_t began_ns);

 private:
  struct Entry {
    uint32_t mode;
    int64_t mtime_ns;
    uint64_t size;
    Stamp stamp;
    int64_t time_ns;
    Path known_path;
    Stamp known_path_stamp;
    bool is_hint = false;  // only for expectation_of()
  };
  struct Found {
    FileInfo info;
    Validity validity;
  };
  struct Shard {
    Mutex mutex;
    std::map<std::string, Entry, std::less<>> entries RAGFS_GUARDED_BY(mutex);
  };
  static constexpr size_t kShards = 16;
  static constexpr size_t kMaxEntriesPerShard = 512;

  Shard& shard_of(PathView path);
  std::optional<Found> look_up(PathView path);
  void add_known_path(PathView path, Stamp commit, int64_t began_ns);
  bool is_valid(PathView path, const Entry& entry) const;
  // Returns a valid entry if a scan has found the directory. `revalidate_after_serving` is its invalid entry, or
  // nullptr.
  std::optional<Entry> from_scan(PathView path, const Entry* old) const;

  const MountCacheState& mount_;
  const CacheClock& clock_;
  const bool needs_known_paths_;
  const bool has_stable_directories_;
  const bool has_markers_;
  std::array<Shard, kShards> shards_;
};

}  // namespace ragfs
