// RemovalLog: records the removals and renames through RAGFS that may not have been applied to one backup yet.
//
// The mirror uses the log to distinguish a deliberate removal from a loss of files. Before a removal or rename begins,
// its record is stored as a file in the primary, so all hosts see it, even if the process is killed. The record is
// deleted ("retired") once the backup has the change.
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

// Removal records by their file name. A name has the form TIME-SERIES, so the map is sorted by time. A *series* is a
// sequence of records from one process whose order is known: if two records of a series concern overlapping paths, the
// earlier mutation had succeeded before the later one began.
using Removals = std::map<std::string, Removal>;

struct FileTrace {
  std::vector<Path> destinations = {};  // the paths to which the traced file may have been renamed
  // True if the traced file was only renamed, and no record shows a removal of it. It must then exist at one of the
  // destinations, or else the primary has lost it.
  bool needs_arrival = true;
  int64_t latest_ns = 0;  // the start time of the latest mutation that may have moved or removed the file
  friend bool operator==(const FileTrace&, const FileTrace&) = default;
};

// An index of removal records, which finds those that cover a given path. A value type.
class RemovalIndex {
 public:
  // Adds a record, unless the index already has it.
  void add(const std::string& name, const Removal& removal) { by_path_[removal.path.text()].emplace(name, removal); }
  bool explains(PathView path) const { return !covering(path).empty(); }
  // Returns where `file` may be now, by following the recorded renames of the file and of the directories above it.
  FileTrace trace(PathView file) const;

 private:
  std::vector<const Removals::value_type*> covering(PathView path) const;

  std::map<std::string, Removals, std::less<>> by_path_;
};

class RemovalLog {
 public:
  // Borrows `primary`, which is the storage below any encryption.
  RemovalLog(FileSystem& primary, std::string_view backup_name);

  // Records a removal or rename that is about to begin, and returns the record's name for end() or cancel(). If the
  // storage refuses the record, the call still succeeds and keeps the record only in this process, because removals
  // must remain possible on a full disk. Errors: network, timeout.
  Result<std::string> begin(const Context& ctx, Removal removal);
  // Call this after the mutation has returned and its paths have been queued in the mirror.
  void end(const std::string& name);
  // Makes the next record begin a new series. Call this before end() if the mutation has failed. Within a series,
  // RemovalIndex::trace() assumes that a mutation had succeeded before a later one on an overlapping path began. That
  // is not true of a failed mutation, which may have left files at its path.
  void end_series();
  // Deletes the record. Call this instead of end() if the mutation has failed without any effect.
  void cancel(const Context& ctx, const std::string& name);

  // Adds the records of all processes to `index`. Errors: those of the storage.
  Result<void> read_into(const Context& ctx, RemovalIndex& index) const;
  // Returns the records of this process whose mutations have returned. Sends no request.
  Removals own_ended() const;
  // Returns the records of all processes whose mutations can be assumed to have ended, because the path is gone or the
  // record is over an hour old. Errors: those of the storage.
  Result<Removals> read_ended(const Context& ctx) const;
  // Deletes the records in `applied`, whose changes the backup now has. A record is kept if it overlaps a path in
  // `unfinished`, which is still to be copied or removed. It is also kept if it overlaps the destination of a possibly
  // earlier rename that the backup still lacks: after `mv a b; rm b`, only the second record shows that the file was
  // not lost.
  // Errors are ignored, because a later full comparison deletes the remaining records.
  void retire(const Context& ctx, const Removals& applied, ChangeSet unfinished);

  // Forgets the records from before fork(), because the parent process deletes them.
  void reset_in_child();

 private:
  struct OwnRecord {
    Removal removal;
    // The number of running mutations that use this record. It exceeds 1 only for the record of `overflow_name_`.
    size_t running = 1;
  };

  Path file_of(std::string_view name) const { return *Path::join(directory_, name); }
  bool overlaps_running(const Removal& removal) const RAGFS_REQUIRES(mutex_);
  Result<Removals> read(const Context& ctx) const;
  Result<void> store(const Context& ctx, const std::string& name, const Removal& removal) const;
  // Removes the record from `own_`, and returns whether its file may be deleted. Returns false, and keeps the record,
  // if a running mutation uses it, or if another mutation has used it since `applied` was read.
  bool try_forget(const std::string& name, const Removal& applied);

  FileSystem& primary_;
  const Path directory_;
  mutable Mutex mutex_;
  std::map<std::string, OwnRecord> own_ RAGFS_GUARDED_BY(mutex_);
  std::set<std::string> running_ RAGFS_GUARDED_BY(mutex_);  // the keys of `own_` whose mutations have not returned
  // The random number that marks this process's records as one ordered sequence. If it is 0, the next record begins a
  // new sequence.
  uint64_t series_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t latest_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // the time of this process's latest record
  // The name of the overflow record. When `own_` is full, this one record for the whole tree stands for all further
  // mutations.
  std::string overflow_name_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
