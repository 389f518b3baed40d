// GitStore: the git objects and branches of one account, in upstream's layout.
//
// The store is a directory with git's `objects` and `refs`, but without a HEAD. Upstream RAGFS and git can read and
// write it too. git_snapshots.h decides which files are stored.
// Thread-safety: use an object from one thread only. Several objects, also in different processes, may share a
// directory; branch updates are serialized.
#pragma once

#include <git2/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"
#include "ragfs/base/posix_files.h"

namespace ragfs::openviking {

// An object ID in hexadecimal.
using Oid = std::string;
// The files below a tree: path -> blob.
using GitFiles = std::map<std::string, Oid>;

struct GitAuthor {
  std::string name;
  std::string email;
  int64_t time_seconds = 0;
};

struct GitCommit {
  Oid oid;
  Oid tree;
  std::vector<Oid> parents;
  GitAuthor author;
  GitAuthor committer;
  std::string message;
};

class GitStore {
 public:
  // Opens the store of `account` in `base_dir`. `files` is used only for refs; libgit2 accesses the objects directly.
  // Errors of all methods, with upstream's messages: AGFSInvalidPathError (invalid account name), AGFSNotFoundError,
  // RuntimeError (I/O failure or corruption).
  static ClientResult<std::unique_ptr<GitStore>> open(const std::string& base_dir, const std::string& account,
                                                      PosixFiles& files = PosixFiles::system());
  ~GitStore();
  GitStore(const GitStore&) = delete;
  GitStore& operator=(const GitStore&) = delete;

  // Returns the head of a branch, or nothing if the branch does not exist.
  // Errors: AGFSInvalidOperationError for an invalid name; RuntimeError if the ref cannot be read.
  ClientResult<std::optional<Oid>> branch(const std::string& name) const;
  // Returns the head commit of a branch. Errors: as branch(); AGFSNotFoundError if the branch does not exist.
  ClientResult<GitCommit> head(const std::string& name) const;
  // Commits `files` and moves or creates the branch. The objects are synced before the branch moves, and the branch is
  // synced before this returns. Errors: GitConcurrentCommitError if the branch is no longer at `before`.
  ClientResult<Oid> advance(const std::string& name, const std::optional<Oid>& before, const GitFiles& files,
                            const GitAuthor& author, const std::string& message);
  // `reference` is a branch name or a commit ID, which may be abbreviated to four digits.
  ClientResult<GitCommit> resolve(const std::string& reference) const;

  ClientResult<GitCommit> commit(const Oid& oid) const;
  // Returns the files below the directory `path` ("" = the whole tree), or nothing if there is no such directory.
  ClientResult<std::optional<GitFiles>> files(const Oid& tree, const std::string& path) const;
  struct Entry {
    Oid oid;
    bool is_dir = false;
  };
  // Returns nothing if `path` is not in the tree.
  ClientResult<std::optional<Entry>> find(const Oid& tree, const std::string& path) const;

  static ClientResult<Oid> hash(std::string_view content);
  ClientResult<Oid> write_file(std::string_view content);
  // Errors: AGFSResourceExhaustedError if the blob is larger than `max_bytes`.
  ClientResult<std::string> read_file(const Oid& oid, std::optional<uint64_t> max_bytes) const;

 private:
  ClientResult<std::optional<Oid>> packed_branch(const std::string& name) const;
  ClientResult<void> move_branch(const std::string& name, const std::optional<Oid>& before, const Oid& after);
  ClientResult<Oid> write_commit(const Oid& tree, const std::optional<Oid>& parent, const GitAuthor& author,
                                 const std::string& message);
  GitStore(std::string directory, PosixFiles& files, git_odb* objects, git_repository* repository);
  ClientResult<Oid> write_directory(GitFiles::const_iterator& next, GitFiles::const_iterator end,
                                    const std::string& prefix);

  const std::string directory_;
  PosixFiles& files_;
  git_odb* const objects_;
  git_repository* const repository_;  // wraps objects_ only
};

// Checks that `path` is relative and normalized. Errors: AGFSInvalidPathError `<prefix>: <name> <problem>`.
ClientResult<void> check_git_path(const std::string& path, const std::string& prefix, const std::string& name);

}  // namespace ragfs::openviking
