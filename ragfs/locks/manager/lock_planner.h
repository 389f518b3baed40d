// LockPlanner: the steps of an acquisition that create no lock file. It chooses the files, prepares their directories,
// and searches for conflicts.
//
// Exclusion depends on one rule: a process searches *after* it has created all its lock files (search()). If two
// processes race, at least one of them then finds a file of the other. The steps within each phase need no order, so
// they run in parallel in an object store.
//
// A process also searches before it creates its files (probe()). Without that search, a process whose request will be
// refused would briefly create files in another holder's tree, and those files would block the locks that the holder
// takes inside its tree. Exclusion does not depend on that first search, so the LockFileCache may answer it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_search.h"

namespace ragfs {

// Unless stated otherwise, the methods of this class return the errors of LockFileIo.
class LockPlanner {
 public:
  // `io` must outlive the object.
  explicit LockPlanner(LockFileIo& io) : io_(io) {}

  // Returns how many threads should run the steps of one phase: kMaxLockThreads if any of the paths is on a backend
  // with high latency, and 1 otherwise.
  size_t threads_for(std::span<const LockRequest> requests) const;

  // The first phase of an attempt: searches for conflicts before any lock file is created. Also fills in the `hints` of
  // each request, and updates its `lock_path`. `outer_path` is that of LockSearch::Query, here and in search().
  LockOutcome probe(std::span<LockRequest> requests, std::string_view owner, std::string_view outer_path) const;

  // Returns the lock files that `request` needs: one for its path, and for a tree lock also one for each mount below
  // the path. Mounts that no other process can reach get no lock file.
  Result<std::vector<LockTarget>> targets_of(const LockRequest& request) const;
  // In an object store, creates the objects "dir/" (directory markers) for the missing directories above `targets`.
  // Call it before creating any lock file, because a lock file makes those directories appear to exist, so that their
  // markers would no longer be created.
  // Errors: also those of creation_error().
  Result<void> make_directories(std::span<const LockTarget> targets, size_t threads) const;
  // Searches the storage for locks that conflict with `targets`, whose lock files have been created.
  LockOutcome search(std::span<const LockTarget> targets, std::string_view owner, size_t threads,
                     std::string_view outer_path = {}) const;

  // Returns the error to report if the backend fails to create the file of `target`.
  static Error creation_error(const Error& error, const LockTarget& target);

 private:
  // Finds out whether the path is a directory, if the name of its lock file depends on that.
  LockOutcome choose_file(LockRequest& request) const;
  // Chooses the lock file of `request` without asking the backend. Returns false if the choice depends on whether the
  // path is a directory, and the cache does not know that.
  bool try_choose_file(LockRequest& request) const;
  void add_mounts_below(const LockRequest& request, std::vector<LockTarget>& targets) const;

  LockFileIo& io_;
  const LockSearch search_{io_};
};

}  // namespace ragfs
