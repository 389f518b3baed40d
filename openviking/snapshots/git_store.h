// GitStore: commits, trees and files of one account in a git object store, as OpenViking keeps them.
//
// The store is a directory with git's own `objects` and `refs`, without a HEAD; OpenViking's module and `git` itself
// read and write it too. Not for: knowing what of a tree is kept (git_snapshots.h). Thread-safety: an object belongs to
// one call; stores of one directory in several threads and processes are kept apart where a branch moves.
#pragma once

#include <git2/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/answer.h"
#include "ragfs/base/posix_files.h"

namespace ragfs::openviking {

// Hexadecimal.
using Oid = std::string;
// Every file below a tree, by its path.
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
  // `base_dir` holds a store for each account. Errors, here and below, in the original's words: AGFSInvalidPathError
  // (no account can have this name), AGFSNotFoundError, RuntimeError (the store itself).
  // `files` is for the branches; git's objects pass it by.
  static Answer<std::unique_ptr<GitStore>> open(const std::string& base_dir, const std::string& account,
                                                PosixFiles& files = PosixFiles::system());
  ~GitStore();
  GitStore(const GitStore&) = delete;
  GitStore& operator=(const GitStore&) = delete;

  // The commit that a branch is at; nothing for a branch that is not there. Errors: AGFSInvalidOperationError (a name
  // that no branch can have); RuntimeError for what cannot be read, which may well be there.
  Answer<std::optional<Oid>> branch(const std::string& name) const;
  // As branch(), of one that has to be there. Errors: AGFSNotFoundError too.
  Answer<GitCommit> head(const std::string& name) const;
  // Commits `files` as the next state of a branch, or as the first one. Errors: GitConcurrentCommitError when it is not
  // at `before` any more. The objects are synced before the branch moves, and the move before this returns.
  Answer<Oid> advance(const std::string& name, const std::optional<Oid>& before, const GitFiles& files,
                      const GitAuthor& author, const std::string& message);
  // A branch, or the beginning of a commit's name, at least four digits.
  Answer<GitCommit> resolve(const std::string& reference) const;

  Answer<GitCommit> commit(const Oid& oid) const;
  // Of the directory `path` ("" = the whole tree); nothing where there is none.
  Answer<std::optional<GitFiles>> files(const Oid& tree, const std::string& path) const;
  // What is at `path`: nothing, or its name, and whether it is a directory.
  struct Entry {
    Oid oid;
    bool is_dir = false;
  };
  Answer<std::optional<Entry>> find(const Oid& tree, const std::string& path) const;

  static Answer<Oid> hash(std::string_view content);
  Answer<Oid> write_file(std::string_view content);
  // Errors: AGFSResourceExhaustedError for more than `most_bytes`.
  Answer<std::string> read_file(const Oid& oid, std::optional<uint64_t> most_bytes) const;

 private:
  Answer<std::optional<Oid>> packed_branch(const std::string& name) const;
  Answer<void> move_branch(const std::string& name, const std::optional<Oid>& before, const Oid& after);
  Answer<Oid> write_commit(const Oid& tree, const std::optional<Oid>& parent, const GitAuthor& author,
                           const std::string& message);
  GitStore(std::string directory, PosixFiles& files, git_odb* objects, git_repository* repository);
  Answer<Oid> write_directory(GitFiles::const_iterator& next, GitFiles::const_iterator end, const std::string& prefix);

  const std::string directory_;
  PosixFiles& files_;
  git_odb* const objects_;
  git_repository* const repository_;  // of the objects alone
};

// Errors: AGFSInvalidPathError for what is no relative path in one spelling. `what` begins the message.
Answer<void> check_git_path(const std::string& path, const std::string& what, const std::string& name);

}  // namespace ragfs::openviking
