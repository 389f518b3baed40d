// Copier: gives paths of a backup the current contents and modes of the primary. Pruner removes the surplus.
//
// Any number of them may work on one backup, in any process, without a lock. One may therefore write an old state over
// the newer copy of another. To repair that, each one looks at the primary again after it has changed the backup, and
// repeats the path if the state is no longer the one that it copied. The last one to write a path has thus either
// copied the final state, or will copy again.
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
  directory,   // without its entries
  absent,      // the primary has nothing to copy there. Symlinks and special files count as absent.
  vanished,    // the original was removed while it was copied
  blocked,     // the primary has a file, and the backup a directory
  name_taken,  // in the backup, the path or an ancestor is an alias of an entry that may be surplus
};

struct CopyTask {
  Path path;
  Change change = {};
  bool has_two_kinds = false;  // an S3 backup has both a file and a directory there
  // What a comparison has listed. It may be outdated.
  std::optional<FileInfo> listed = {};  // the original
  bool is_new = false;                  // an object store has no copy, and no file in the place of an ancestor

  // Set by Copier:
  Result<CopyOutcome> outcome = CopyOutcome::absent;
  std::optional<FileInfo> copy = {};  // the previous one; for `vanished`, the new one
  std::optional<Change> repeat = {};
  Path alias = {};  // for `name_taken`
  // For `vanished`, if the task has found an earlier copy: the trash folder of its batch, whose name is a time.
  std::optional<Path> found_copy_at = {};
};

// The errors for the outcomes `blocked` and `name_taken`, if the obstacle stays.
std::unexpected<Error> fail_blocked(PathView path);
std::unexpected<Error> fail_name_taken(PathView alias);

class Copier {
 public:
  // Borrows `round`.
  explicit Copier(Round& round) : round_(round), trees_(round.trees) {}

  // Sets the outcome of each task. Their paths must differ. Errors: those of BackupLease, which concern all tasks.
  Result<void> copy(std::span<CopyTask> tasks);

 private:
  struct Original {
    std::optional<FileInfo> info;            // empty if it is absent
    std::optional<DataSource> content = {};  // if `info` is from a read
  };

  void copy_ancestors(std::span<const CopyTask> tasks);
  // Runs the tasks concurrently, but only a few of those with large files at once.
  void run_all(const std::vector<CopyTask*>& tasks) const;
  void repeat_raced(std::span<CopyTask> tasks) const;
  // Sets an error if the backup has refused or altered the name of a new copy.
  void check_new_name(CopyTask& task) const;

  // These run on several threads.
  // Returns false, and changes nothing, if the original is a file of more than `max_bytes`.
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
  // Gives the copy as much of the mode as possible, and returns its kind and mode.
  Result<FileInfo> apply_mode(PathView path, const FileInfo& original) const;

  Round& round_;
  const TreePair& trees_;
};

}  // namespace ragfs
