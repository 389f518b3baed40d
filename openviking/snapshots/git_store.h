// GitStore: the branches, commits and trees of one account, on top of a GitStorage.
//
// It reads only the trees that a call needs, and batches objects so that S3 transfers them in parallel.
// With a cache, branch(), head() and resolve() still ask the storage, so they fail once its data has been deleted.
// git_snapshots.h decides which files are stored.
// Errors of all methods: those of GitStorage and check_git_ref().
// Thread-safety: use an object from one thread only.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "openviking/snapshots/git_object_cache.h"
#include "openviking/snapshots/git_storage.h"

namespace ragfs::openviking {

// The files below a tree: path -> blob.
using GitFiles = std::map<std::string, Oid>;
// Changes to the files below a tree: path -> new blob, or nothing for a deletion.
using GitChanges = std::map<std::string, std::optional<Oid>>;

class GitStore {
 public:
  // `cache` may be nullptr. Otherwise it must outlive this object, and keeps the objects under the name `account`.
  explicit GitStore(std::unique_ptr<GitStorage> storage, GitObjectCache* cache = nullptr, std::string account = "")
      : storage_(std::move(storage)), cache_(cache), account_(std::move(account)) {}
  GitStorage& storage() { return *storage_; }

  // Returns the head of a branch, or nothing if the branch does not exist.
  ClientResult<std::optional<GitCommit>> branch(const std::string& name);
  // Like branch(). Errors: AGFSNotFoundError if the branch does not exist.
  ClientResult<GitCommit> head(const std::string& name);
  // `reference` is a branch, a full ref name, or a commit ID, which may be abbreviated to four digits.
  // Errors: AGFSNotFoundError; AGFSInvalidOperationError if the abbreviation is ambiguous.
  ClientResult<GitCommit> resolve(const std::string& reference);
  ClientResult<GitCommit> commit(const Oid& oid);

  // Returns nothing if `path` is not in the tree. The path "" is the tree itself.
  ClientResult<std::optional<GitEntry>> find(const Oid& tree, const std::string& path);
  // Returns all files below a tree. `prefix` is put in front of each path.
  ClientResult<GitFiles> files(const Oid& tree, const std::string& prefix = "");
  // Errors: AGFSResourceExhaustedError if the blob is larger than `max_bytes`.
  ClientResult<SharedGitObject> read_file(const Oid& oid, uint64_t max_bytes = UINT64_MAX);

  // Adds a blob whose ID is `oid`. It may stay in memory until advance().
  ClientResult<void> add_file(const Oid& oid, std::string_view content) { return add_object(oid, "blob", content); }
  // Commits `changes` on top of `parent`, and moves or creates the branch. Returns the new commit.
  // Errors: GitConcurrentCommitError if the branch is no longer at `parent`.
  ClientResult<Oid> advance(const std::string& name, const std::optional<GitCommit>& parent, const GitChanges& changes,
                            const GitAuthor& author, const std::string& message);

 private:
  ClientResult<std::optional<GitCommit>> commit_at_ref(const std::string& ref);
  ClientResult<GitCommit> existing_commit_at_ref(const std::string& ref);
  ClientResult<GitCommit> resolve_abbreviation(const std::string& reference);
  // Like GitStorage::read_objects(), through the cache.
  ClientResult<std::vector<SharedGitObject>> read_objects(std::span<const Oid> oids, uint64_t max_bytes = UINT64_MAX);
  // Returns the trees in the order of `oids`.
  ClientResult<std::vector<std::shared_ptr<const GitTree>>> read_trees(const std::vector<Oid>& oids);

  // Applies the changes below `prefix` to the tree `base`. `next` points to the first of them and is advanced past the
  // last. Returns the new tree, or nothing for an empty subdirectory.
  ClientResult<std::optional<Oid>> edit_tree(const std::optional<Oid>& base, const std::string& prefix,
                                             GitChanges::const_iterator& next, GitChanges::const_iterator end);
  // Adds an encoded tree or commit and returns its ID. If `data` is an error, returns that error.
  ClientResult<Oid> add_encoded(std::string_view type, const ClientResult<std::string>& data);
  // Buffers an object in `unwritten_`. flush() writes the buffered objects to the storage as one batch.
  ClientResult<void> add_object(const Oid& oid, std::string_view type, std::string_view data);
  ClientResult<void> flush();

  std::unique_ptr<GitStorage> storage_;
  GitObjectCache* cache_;
  std::string account_;
  std::map<Oid, std::shared_ptr<const GitTree>> trees_;  // a bounded cache
  size_t cached_entries_ = 0;                            // directory entries of all trees in `trees_`
  std::vector<LooseObject> unwritten_;
  size_t unwritten_bytes_ = 0;
};

}  // namespace ragfs::openviking
