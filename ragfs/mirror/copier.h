// Copier: copies the current contents and modes of paths from the primary to a backup. Copies whose originals are gone
// are removed by Pruner.
//
// Several Copiers, also in different processes, may work on one backup without a lock. A slow Copier may therefore
// overwrite a newer copy with older contents. To repair this, each Copier looks up the original again after it has
// changed the backup, and queues the path again if the original has changed. The last Copier that writes a path has
// thus either copied the final state, or will copy the path again.
// Thread safety: belongs to the thread of its round.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/mirror/round.h"

namespace ragfs {

enum class CopyOutcome : uint8_t {
  file,
  directory,  // the directory itself was copied, but not its entries
  absent,     // the primary has nothing to copy at the path; symlinks and special files count as absent
  vanished,   // the original was removed while it was copied
  blocked,    // the primary has a file, and the backup a directory
  // The backup's disk confuses the name of the path, or of an ancestor, with an existing entry of another spelling (see
  // name_checker.h). If the primary no longer has that entry, Pruner can remove it and so free the name.
  name_taken,
};

struct CopyTask {
  Path path;
  Change change = {};
  bool has_two_kinds = false;  // an S3 backup has both a file and a directory at `path`
  // `listed` and `is_new` come from the listings with which both trees were compared, so they may be outdated.
  std::optional<FileInfo> listed = {};  // the primary's file or directory, as its listing showed it
  // True if the listing of a backup in an object store showed nothing at `path`, and no file at any of its ancestors.
  // The task can then write the copy without first looking up the path or its ancestors in the backup.
  bool is_new = false;

  // Set by Copier:
  Result<CopyOutcome> outcome = CopyOutcome::absent;
  // The backup's entry at `path` before the task wrote. For the outcome `vanished`, it is the entry after the write.
  std::optional<FileInfo> copy = {};
  std::optional<Change> repeat = {};
  // For the outcome `name_taken`: the prefix of `path` that the backup's disk confuses with another spelling.
  Path alias = {};
  // Set if the backup already had a copy, and the primary's file was removed while the task overwrote that copy. The
  // value is the trash folder of the task's batch, and serves as a timestamp, because trash folders are named after the
  // start time of their batch. Pruner::find_late_overwrites() searches the newer folders for the earlier copy.
  std::optional<Path> found_copy_at = {};
};

// These build the errors for a path that cannot be copied because an entry of the backup is in the way and cannot be
// removed (the outcomes `blocked` and `name_taken`).
std::unexpected<Error> fail_blocked(PathView path);
std::unexpected<Error> fail_name_taken(PathView alias);

class Copier {
 public:
  // Borrows `round`.
  explicit Copier(Round& round) : round_(round), trees_(round.trees) {}

  // Copies the path of each task, and sets the task's outcome. No two tasks may have the same path.
  // Errors: those of BackupLease, because they affect all tasks. The error of a single task is stored in its outcome.
  Result<void> copy(std::span<CopyTask> tasks);

 private:
  struct Original {
    std::optional<FileInfo> info;            // empty if the primary lacks the path
    std::optional<DataSource> content = {};  // set if `info` came from a read, which also opened the contents
  };

  void copy_ancestors(std::span<const CopyTask> tasks);
  // Runs the tasks concurrently, but limits the number of large files that are copied at the same time.
  void run_all(const std::vector<CopyTask*>& tasks) const;
  void repeat_raced(std::span<CopyTask> tasks) const;
  // Checks the name of a copy that the task has tried to create. If the backup's disk has rejected the name, or has
  // stored the copy under a different name, sets the task's outcome to an error that says so.
  void check_new_name(CopyTask& task) const;

  // The methods below run concurrently on several threads.
  // Runs one task. Returns false, and changes nothing, if the original is a file of more than `max_bytes`.
  bool try_run(CopyTask& task, uint64_t max_bytes = UINT64_MAX) const;
  Result<Original> open_original(const CopyTask& task) const;
  Result<CopyOutcome> copy_and_recheck(CopyTask& task, const Original& before) const;
  Result<CopyOutcome> store(CopyTask& task, const Original& opened) const;
  // The backup's disk confuses `alias` with an entry of another spelling. Fails with already_exists if that entry is
  // the copy of another path that the primary still has.
  Result<void> check_no_collision(PathView alias) const;
  Result<void> store_directory(const CopyTask& task, const FileInfo& original) const;
  Result<void> store_file(const CopyTask& task, const Original& opened) const;
  Result<void> store_content(const CopyTask& task, const FileInfo& original, const DataSource& content) const;
  Result<bool> is_old_copy_dispensable(const CopyTask& task, const DataSource& content) const;
  // Errors: invalid_data if unencrypted `content` would replace the copy of an encrypted file.
  Result<void> check_was_plaintext(const CopyTask& task, const DataSource& content) const;
  Result<void> write(const CopyTask& task, const DataSource& content) const;
  Result<void> store_attributes(PathView path, const FileInfo& original, bool is_plaintext) const;
  // Gives the copy the permission bits of the primary's file as far as possible, and returns the kind and the
  // permission bits that the copy then has.
  Result<FileInfo> apply_mode(PathView path, const FileInfo& original) const;

  Round& round_;
  const TreePair& trees_;
};

}  // namespace ragfs
