// GitSnapshots: commits the files of an account to a GitStore and restores them.
//
// A commit holds every file below /local/ACCOUNT that SnapshotFilter does not exclude. A restore changes only files
// that are in the source commit or in the branch's head.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "openviking/client/client.h"
#include "openviking/snapshots/git_store.h"

namespace ragfs::openviking {

struct CommitRequest {
  std::string account;
  std::string branch;
  std::string message;
  GitAuthor author;                               // time_seconds is replaced with the current time
  std::optional<std::vector<std::string>> paths;  // files and directories; absent = everything
};

struct CommitResult {
  bool created = false;  // false if nothing had changed
  Oid oid;               // head of the branch afterwards; all zeros if it has no commit
  uint64_t changed = 0;  // number of files
  uint64_t ignored = 0;  // number of files that .ovgitignore excluded
};

struct RestoreRequest {
  std::string account;
  std::string branch;
  std::string source;  // a branch or a commit
  std::optional<std::string> directory;
  std::optional<std::string> message;
  GitAuthor author;
  bool dry_run = false;
};

struct RestoreResult {
  Oid head;  // head of the branch before the restore
  Oid source;
  Oid created;                                       // the new commit; "" for a dry run or if nothing changed
  std::vector<std::pair<std::string, Oid>> written;  // relative to the account; in a dry run, to the directory
  std::vector<std::string> deleted;
  std::vector<std::string> unchanged;
  // Path and error of each file that could not be written or removed after the branch had moved.
  std::vector<std::pair<std::string, std::string>> failed_writes;
  std::vector<std::pair<std::string, std::string>> failed_deletes;
};

class GitSnapshots {
 public:
  GitSnapshots(Client& client, std::string base_dir) : client_(client), base_dir_(std::move(base_dir)) {}

  // Errors: those of GitStore and SnapshotFilter; RuntimeError `vfs: ...` for a file that cannot be read.
  ClientResult<CommitResult> commit(CommitRequest request);
  // `ctx` is used for the writes.
  // Errors: those of GitStore; AGFSNotFoundError if the source lacks the directory; LockAcquisitionError.
  ClientResult<RestoreResult> restore(const Context& ctx, const RestoreRequest& request);
  // Returns commits newest first. If `paths` is not empty, returns only commits that changed one of them.
  ClientResult<std::vector<GitCommit>> log(const std::string& account, const std::string& branch, uint64_t limit,
                                           const std::vector<std::string>& paths) const;
  // Returns each changed file below `directories` with "added", "modified" or "deleted". Without `base`, every file
  // counts as added.
  ClientResult<std::vector<std::pair<std::string, std::string>>> diff(
      const std::string& account, const std::optional<std::string>& base, const std::string& head,
      const std::vector<std::string>& directories) const;
  ClientResult<std::unique_ptr<GitStore>> store(const std::string& account) const {
    return GitStore::open(base_dir_, account);
  }

 private:
  // Lists the files at and below `paths` in ctx.account. A path that does not exist is listed as a file.
  ClientResult<std::set<std::string>> list_files(const Context& ctx, const std::vector<std::string>& paths);
  // Adds the requested files to `out`, and stores the contents that differ from `known`. Returns the number of
  // ignored files.
  ClientResult<uint64_t> collect(GitStore& store, const CommitRequest& request, const GitFiles& known, GitFiles& out);
  // Computes the changes that a restore of `directory` would make.
  static ClientResult<RestoreResult> plan(const GitStore& store, const GitCommit& parent, const GitCommit& source,
                                          const std::string& directory);
  // A restore that fails after the branch has moved cannot be repeated, so this checks for locked files first.
  ClientResult<void> check_unlocked(const Context& ctx, const std::string& account, const RestoreResult& result);
  // Applies the planned writes and deletions to the files, and records the failures in `result`.
  void write_back(const Context& ctx, const std::string& account, GitStore& store, RestoreResult& result);

  Client& client_;
  const std::string base_dir_;
};

}  // namespace ragfs::openviking
