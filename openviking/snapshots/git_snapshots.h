// GitSnapshots: what of an account's tree is kept as commits, and how it comes back.
//
// A commit holds every file below /local/ACCOUNT that SnapshotFilter does not exclude. A restore changes only files
// that are in the source commit or in the branch's head. Not for: the format of the store (git_store.h).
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
  GitAuthor author;                               // its time is that of the call
  std::optional<std::vector<std::string>> paths;  // files and directories; absent = everything
};

struct CommitResult {
  bool created = false;  // else nothing had changed
  Oid oid;               // of the branch now; zeros where it has none
  uint64_t changed = 0;  // files
  uint64_t ignored = 0;  // files that .ovgitignore excluded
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
  Oid head;  // of the branch before
  Oid source;
  Oid created;                                       // "" = nothing had to change, or a dry run
  std::vector<std::pair<std::string, Oid>> written;  // paths in the account; of a dry run in the directory
  std::vector<std::string> deleted;
  std::vector<std::string> unchanged;
  // Of files that could not be written or removed after the branch had moved: path and why.
  std::vector<std::pair<std::string, std::string>> failed_writes;
  std::vector<std::pair<std::string, std::string>> failed_deletes;
};

class GitSnapshots {
 public:
  GitSnapshots(Client& client, std::string base_dir) : client_(client), base_dir_(std::move(base_dir)) {}

  // Errors: those of GitStore and SnapshotFilter; RuntimeError `vfs: ...` for a file that cannot be read.
  Answer<CommitResult> commit(CommitRequest request);
  // `ctx` for the writes. Errors: those of GitStore; AGFSNotFoundError (the source has no such directory);
  // LockAcquisitionError.
  Answer<RestoreResult> restore(const Context& ctx, const RestoreRequest& request);
  // Newest first; of those alone that changed one of `paths`, where they are given.
  Answer<std::vector<GitCommit>> log(const std::string& account, const std::string& branch, uint64_t limit,
                                     const std::vector<std::string>& paths) const;
  // Path and "added", "modified" or "deleted" of each file that differs below the directories. Without a base every
  // file was added.
  Answer<std::vector<std::pair<std::string, std::string>>> diff(const std::string& account,
                                                                const std::optional<std::string>& base,
                                                                const std::string& head,
                                                                const std::vector<std::string>& directories) const;
  Answer<std::unique_ptr<GitStore>> store(const std::string& account) const {
    return GitStore::open(base_dir_, account);
  }

 private:
  // Lists the files at and below `paths` in ctx.account. A path that does not exist is listed as a file.
  Answer<std::set<std::string>> list_files(const Context& ctx, const std::vector<std::string>& paths);
  // Adds the requested files to `into`, and stores the contents that differ from `known`. Returns the number of
  // ignored files.
  Answer<uint64_t> collect(GitStore& store, const CommitRequest& request, const GitFiles& known, GitFiles& into);
  // What a restore of `directory` changes.
  static Answer<RestoreResult> plan(const GitStore& store, const GitCommit& parent, const GitCommit& source,
                                    const std::string& directory);
  // A restore that fails after the branch has moved cannot be repeated, so locked files are looked for beforehand.
  Answer<void> check_unlocked(const Context& ctx, const std::string& account, const RestoreResult& result);
  void write_back(const Context& ctx, const std::string& account, GitStore& store, RestoreResult& result);

  Client& client_;
  const std::string base_dir_;
};

}  // namespace ragfs::openviking
