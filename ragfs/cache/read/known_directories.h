// KnownDirectories: remembers that directories exist, even while the files in them or next to them change.
//
// This saves a backend request when a writer checks that a parent directory exists. Cached listings cannot do that
// reliably: in an object store, every mutation invalidates the listings of all its ancestors. A directory in an object
// store may also disappear when its last key is removed. An entry of this table therefore consists of two facts. Each
// fact has a stamp that is validated against the invalidation log:
// - The path is a directory. This fact becomes invalid with a mutation of that path or of an enclosing subtree.
// - A certain path at or below the directory, called the "known path", exists. The directory therefore still has a key.
//   This fact becomes invalid with a mutation of the known path, of anything below it, or of an enclosing subtree.
//
// At first, the known path is the directory itself. Whenever this process creates a file or directory below it, that
// path becomes the known path. For example, a write of /a/b.md invalidates the second fact for /a, but /a/b.md then
// becomes the known path and proves that /a exists. A new known path does not reset the entry's age, which
// `revalidate_ms` and the TTL limit.
//
// A known path that this process has created is a key: a file, or the marker of a directory. Mutations below it cannot
// remove it, so they do not invalidate the second fact. A lock file never replaces a key, because it is removed soon.
//
// In a database, a directory is a row that does not change with its children, so the first fact is sufficient. The
// entry holds the row's attributes. The root has an entry too, because no listing describes it.
// Bounds: 8,192 entries in 16 shards. When a shard is full, all its entries are discarded.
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
  // True if the cache is on and the backend is an object store, where a directory exists only while it has a key. The
  // table then needs an existing path at or below each directory as proof, so mutations should call on_written() and
  // on_mkdir().
  bool uses_known_paths() const { return needs_known_paths_ && mount_.uses_cache(); }
  bool has_markers() const { return has_markers_; }
  bool includes_root() const { return has_stable_directories_; }
  // Returns the attributes of the directory `path`. Returns nullopt if the directory is unknown, or if the view of the
  // log is not current. If the entry is older than `revalidate_ms`, also queues a background revalidation.
  std::optional<FileInfo> find(PathView path);
  // Returns the validity of the entry that find() would use, or `revalidate_before_serving` if there is no such entry.
  Validity validity_of(PathView path);
  // Like validity_of(), but also accepts a directory that is known only because this process wrote a file into it. Use
  // the result only to let a write skip the check of its parent (CreationHints::has_parent). It must not answer a stat,
  // because the object store may also have a file with the directory's name.
  Validity expectation_of(PathView path);

  // Records that a backend read has found the directory `path`. The read started at `stamp` and at `time_ns`
  // (CacheClock::now_ns()).
  void add(PathView path, const FileInfo& info, Stamp stamp, int64_t time_ns);
  // Call these two after a successful write or mkdir of `path`. They record that `path` exists, which proves that the
  // directories above it exist too. on_mkdir() also adds an entry for `path` itself. `commit` must come from
  // Mutation::undisturbed_commit().
  void on_written(PathView path, Stamp commit, int64_t began_ns);
  void on_mkdir(PathView path, Stamp commit, int64_t began_ns);
  // Call this after the backend has listed `dir`, starting at `stamp`. That revalidates its entry after a mark.
  void on_listed(PathView dir, Stamp stamp);
  // Calls `mark`, which must append one mark for the subtree `path` to the log, and keeps the entries of the
  // directories above `path` valid. The mark would invalidate those whose known path is in that subtree.
  void keep_ancestors(PathView path, const std::function<void()>& mark);
  // Whether a recent entry shows that the object store has a key below `dir`.
  bool has_key_below(PathView dir) { return uses_known_paths() && expectation_of(dir) == Validity::valid; }

 private:
  struct Entry {
    uint32_t mode;
    int64_t mtime_ns;
    uint64_t size;
    Stamp stamp;
    int64_t time_ns;
    Path known_path;
    Stamp known_path_stamp;
    // True if the directory is known only from a write into it. Only expectation_of() uses such an entry.
    bool is_hint = false;
    bool is_key = false;  // `known_path` is a file or a marker that this process has written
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
  bool has_known_path(const Entry& entry) const;
  // Gives `entry` the stamp of a backend call that has found the directory `dir`, if only a mark has invalidated it.
  void confirm(PathView dir, Entry& entry, Stamp stamp) const;
  bool is_valid(PathView path, const Entry& entry) const;
  // Returns a valid entry if a scan has confirmed that `path` is a directory. `old` is the table's invalid entry for
  // `path`, or nullptr if there is none.
  std::optional<Entry> from_scan(PathView path, const Entry* old) const;

  const MountCacheState& mount_;
  const CacheClock& clock_;
  const bool needs_known_paths_;
  const bool has_stable_directories_;
  const bool has_markers_;
  std::array<Shard, kShards> shards_;
};

}  // namespace ragfs
