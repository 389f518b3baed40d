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
  // The path or one of its ancestors is an alias in the backup (see name_checker.h): the name reaches an entry with
  // another spelling. That entry may have no original any more, in which case Pruner can free the name.
  name_taken,
};

struct CopyTask {
  Path path;
  Change change = {};
  bool has_two_kinds = false;  // an S3 backup has both a file and a directory there
  // The next two fields come from the listings of a comparison, and may be outdated.
  std::optional<FileInfo> listed = {};  // the original, as the comparison has listed it
  // The backup is an object store, has no copy of the path, and has no file in the place of an ancestor.
  bool is_new = false;

  // Set by Copier:
  Result<CopyOutcome> outcome = CopyOutcome::absent;
  std::optional<FileInfo> copy = {};  // the copy that the task found; for `vanished`, the copy after the write
  std::optional<Change> repeat = {};
  Path alias = {};  // for `name_taken`: the prefix of `path` that is an alias
  // Set for `vanished` if the backup already had a copy before the task wrote. The value is the trash folder of the
  // task's batch, whose name gives the time at which the batch began. See Pruner::find_late_overwrites().
  std::optional<Path> found_copy_at = {};
};

// Return the errors for the outcomes `blocked` and `name_taken`, if the entry that is in the way cannot be removed.
std::unexpected<Error> fail_blocked(PathView path);
std::unexpected<Error> fail_name_taken(PathView alias);

class Copier {
 public:
  // Borrows `round`.
  explicit Copier(Round& round) : round_(round), trees_(round.trees) {}

  // Copies the path of each task, and sets the task's outcome. No two tasks may have the same path.
  // Errors: those of BackupLease, which concern all tasks.
  Result<void> copy(std::span<CopyTask> tasks);

 private:
  struct Original {
    std::optional<FileInfo> info;            // empty if the primary lacks the path
    std::optional<DataSource> content = {};  // set if `info` came from a read, which also opened the contents
  };

  void copy_ancestors(std::span<const CopyTask> tasks);
  // Runs the tasks concurrently, but only a few of those with large files at once.
  void run_all(const std::vector<CopyTask*>& tasks) const;
  void repeat_raced(std::span<CopyTask> tasks) const;
  // Sets an error if the backup has refused or altered the name of a new copy.
  void check_new_name(CopyTask& task) const;

  // The methods below run concurrently on several threads.
  // Runs one task. Returns false, and changes nothing, if the original is a file of more than `max_bytes`.
  bool try_run(CopyTask& task, uint64_t max_bytes = UINT64_MAX) const;
  Result<Original> open_original(const CopyTask& task) const;
  Result<CopyOutcome> copy_and_recheck(CopyTask& task, const Original& before) const;
  Result<CopyOutcome> store(CopyTask& task, const Original& opened) const;
  // Errors: already_exists if the entry that `alias` reaches is the copy of another original.
  Result<void> check_no_collision(PathView alias) const;
  Result<void> store_directory(const CopyTask& task, const FileInfo& original) const;
  Result<void> store_file(const CopyTask& task, const Original& opened) const;
  Result<void> store_content(const CopyTask& task, const FileInfo& original, const DataSource& content) const;
  Result<bool> is_old_copy_dispensable(const CopyTask& task, const DataSource& content) const;
  // Errors: invalid_data if unencrypted `content` would replace the copy of an encrypted file.
  Result<void> check_was_plaintext(const CopyTask& task, const DataSource& content) const;
  Result<void> write(const CopyTask& task, const DataSource& content) const;
  Result<void> store_attributes(PathView path, const FileInfo& original, bool is_plaintext) const;
  // Applies the original's mode to the copy as far as possible, and returns the copy's resulting kind and mode.
  Result<FileInfo> apply_mode(PathView path, const FileInfo& original) const;

  Round& round_;
  const TreePair& trees_;
};

}  // namespace ragfs
