// GitSnapshots: commits the files of an account to a GitStore and restores them.
//
// A commit holds every file below /local/ACCOUNT that SnapshotFilter does not exclude. A restore changes only files
// that are in the source commit or in the branch's head.
// Thread-safety: use an object from one thread only. Any number of objects may work on the same account.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "openviking/client/client.h"
#include "openviking/snapshots/git_store.h"

namespace ragfs::openviking {

struct CommitRequest {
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

struct SnapshotFile {
  Oid oid;
  SharedGitObject blob;
};

class GitSnapshots {
 public:
  // Uses the storage in client.options().git, which must be enabled. ctx.account is the account; the rest of `ctx`
  // applies to the reads and writes of its files. Does no I/O. Errors: those of check_git_account().
  static ClientResult<GitSnapshots> open(Client& client, const Context& ctx);

  // All methods can also fail with the errors of GitStore and check_git_path().

  // Errors: those of SnapshotFilter; RuntimeError `vfs: ...` for a file or directory that cannot be read.
  ClientResult<CommitResult> commit(CommitRequest request);
  // Errors: AGFSNotFoundError if the source lacks the directory; LockAcquisitionError.
  ClientResult<RestoreResult> restore(const RestoreRequest& request);
  // `reference` is as for GitStore::resolve(), here and below.
  ClientResult<GitCommit> show_commit(const std::string& reference) { return store_.resolve(reference); }
  // Errors: AGFSPathNotFoundError; AGFSInvalidOperationError for a directory; AGFSResourceExhaustedError.
  ClientResult<SnapshotFile> show_file(const std::string& reference, const std::string& path, uint64_t max_bytes);
  // Returns commits newest first. If `paths` is not empty, returns only commits that changed one of them.
  // Errors: AGFSInvalidOperationError beyond upstream's limits on `paths` and on the commits that are searched.
  ClientResult<std::vector<GitCommit>> log(const std::string& reference, uint64_t limit,
                                           const std::vector<std::string>& paths);
  // Returns each changed file below `directories` with "added", "modified" or "deleted". Without `base`, every file
  // counts as added.
  ClientResult<std::vector<std::pair<std::string, std::string>>> diff(const std::optional<std::string>& base,
                                                                      const std::string& head,
                                                                      const std::vector<std::string>& directories);

 private:
  struct Collection;
  class StallDetector;
  using FileList = std::vector<std::pair<std::string, Oid>>;

  GitSnapshots(Client& client, Context ctx, GitStore store)
      : client_(client), ctx_(std::move(ctx)), store_(std::move(store)) {}

  // Resolves two references. On S3, their requests run in parallel.
  ClientResult<std::pair<GitCommit, GitCommit>> resolve_both(const std::string& first, const std::string& second);
  // Returns the client's path of a file of the account.
  std::string client_path(std::string_view path) const;
  // Returns the attributes of each file at and below `paths`. A path that does not exist is listed with size 0;
  // collect_batch() skips it when the read finds no file.
  ClientResult<std::map<std::string, FileInfo>> list_files(const std::vector<std::string>& paths);
  ClientResult<void> list_directory(const std::string& path, std::map<std::string, FileInfo>& files);
  // Follows links. Returns false if stat() fails.
  bool is_directory(std::string_view path);
  // Adds the files at and below `paths` to `out`, and stores the contents that differ from `known`. Returns the number
  // of ignored files.
  ClientResult<uint64_t> collect(const std::vector<std::string>& paths, const GitFiles& known, GitFiles& out);
  ClientResult<void> collect_batch(Collection& collection);

  // Computes the changes that a restore of `directory` would make.
  ClientResult<RestoreResult> plan(const GitCommit& parent, const GitCommit& source, const std::string& directory);
  // Fails if a file in `changes` is locked. Runs before the branch moves: plan() compares commits, not files, so a
  // repeated restore would find no changes and would not retry the failed writes.
  ClientResult<void> check_unlocked(const GitChanges& changes);
  // Applies the writes and deletions that result.written and result.deleted list. Moves the files that failed from
  // these lists to result.failed_writes and result.failed_deletes.
  void write_back(RestoreResult& result);
  // These two record the outcome for each file in `result`. restore_files() also returns the files that failed.
  FileList restore_files(FileList files, StallDetector& steps, RestoreResult& result);
  void delete_files(std::vector<std::string> files, StallDetector& steps, RestoreResult& result);
  // Returns the error message for each file that has failed.
  std::vector<std::optional<std::string>> restore_batch(std::span<const FileList::value_type> files,
                                                        StallDetector& steps, uint64_t& bytes);
  // Runs the steps concurrently if the files are in an object store.
  void run_steps(size_t count, const std::function<void(size_t)>& step);
  ClientResult<void> delete_file(const std::string& file);
  void remove_empty_ancestors(const std::vector<std::string>& deleted);

  Client& client_;
  Context ctx_;
  GitStore store_;
};

}  // namespace ragfs::openviking
