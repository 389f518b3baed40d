// RemovalLog: the removals and renames through RAGFS that one backup may not have yet.
//
// It tells a deliberate removal from a loss. Each one is stored as a file in the primary before it begins, so all hosts
// know it, also after a kill. The file is deleted once the backup has the change.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"
#include "ragfs/mirror/change_set.h"

namespace ragfs {

struct Removal {
  // Errors: invalid_data.
  static Result<Removal> decode(std::string_view bytes);
  std::string encode() const;

  Path path;
  ChangeScope scope = ChangeScope::path;
  std::optional<Path> moved_to = {};
  int64_t began_at_ns = 0;  // since 1970-01-01 UTC
};

// By file name, which is TIME-SERIES and sorts them by time. The records of a series are from one process. If two of
// them concern overlapping paths, the earlier mutation had succeeded before the later one began.
using Removals = std::map<std::string, Removal>;

struct FileTrace {
  std::vector<Path> destinations = {};  // the names that it may have now
  bool needs_arrival = true;            // it was only renamed, so it is lost unless a destination exists
  int64_t latest_ns = 0;                // the start of the last of these mutations
  friend bool operator==(const FileTrace&, const FileTrace&) = default;
};

// Finds the removals of a path. A value type.
class RemovalIndex {
 public:
  // Ignores a record that it has already.
  void add(const std::string& name, const Removal& removal) { by_path_[removal.path.text()].emplace(name, removal); }
  bool explains(PathView path) const { return !covering(path).empty(); }
  // Follows a file through the renames of itself and of its directories.
  FileTrace trace(PathView file) const;

 private:
  std::vector<const Removals::value_type*> covering(PathView path) const;

  std::map<std::string, Removals, std::less<>> by_path_;
};

class RemovalLog {
 public:
  // Borrows `primary`, which is the storage below any encryption.
  RemovalLog(FileSystem& primary, std::string_view backup_name);

  // Records a removal that is about to begin. Pass the result to end() or cancel(). A full disk must allow
  // removals, so only this process knows a record that the storage refuses. Errors: network, timeout.
  Result<std::string> begin(const Context& ctx, Removal removal);
  // The mutation has returned, and its paths are queued.
  void end(const std::string& name);
  // Call this before end() if the mutation has failed, because it may have left files at its path.
  void end_series();
  // The mutation was rejected.
  void cancel(const Context& ctx, const std::string& name);

  // Adds the records of all processes to `index`. Errors: those of the storage.
  Result<void> read_into(const Context& ctx, RemovalIndex& index) const;
  // Returns the records of this process whose mutations have returned. Sends no request.
  Removals own_ended() const;
  // Returns the records of all processes whose mutations have evidently ended. Errors: those of the storage.
  Result<Removals> read_ended(const Context& ctx) const;
  // Deletes the records of `applied` that neither an `unfinished` path nor an outstanding rename needs. After an error,
  // a later comparison does that.
  void retire(const Context& ctx, const Removals& applied, ChangeSet unfinished);

  // The parent retires the records from before fork().
  void reset_in_child();

 private:
  struct OwnRecord {
    Removal removal;
    size_t running = 1;  // mutations; only the overflow record has several
  };

  Path file_of(std::string_view name) const { return *Path::join(directory_, name); }
  bool overlaps_running(const Removal& removal) const RAGFS_REQUIRES(mutex_);
  Result<Removals> read(const Context& ctx) const;
  Result<void> store(const Context& ctx, const std::string& name, const Removal& removal) const;
  // Returns false if a mutation of this process still needs the record.
  bool try_forget(const std::string& name, const Removal& applied);

  FileSystem& primary_;
  const Path directory_;
  mutable Mutex mutex_;
  std::map<std::string, OwnRecord> own_ RAGFS_GUARDED_BY(mutex_);
  std::set<std::string> running_ RAGFS_GUARDED_BY(mutex_);  // the keys of `own_` whose mutations have not returned
  uint64_t series_ RAGFS_GUARDED_BY(mutex_) = 0;            // 0 if the next record begins a new one
  int64_t latest_ns_ RAGFS_GUARDED_BY(mutex_) = 0;          // the time of its latest record
  std::string overflow_name_ RAGFS_GUARDED_BY(mutex_);      // a full log records the subtree of the root instead
};

}  // namespace ragfs
