// LockPlanner: the steps of an acquisition that create no lock file. It chooses the files, prepares their directories,
// and searches for conflicts.
//
// Exclusion depends on one rule: a process searches *after* it has created all its lock files (confirm()). If two
// processes race, at least one of them then finds a file of the other. The steps within each phase need no order, so
// they run in parallel in an object store.
//
// The search before the creation (probe()) keeps a refused process from creating files in another holder's tree, where
// they would block that holder's nested locks.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_file_io.h"

namespace ragfs {

// The errors are those of LockFileIo.
class LockPlanner {
 public:
  // `io` must outlive the object.
  explicit LockPlanner(LockFileIo& io) : io_(io) {}

  // The number of threads for one phase of these locks.
  size_t threads_for(std::span<const LockRequest> requests) const;

  // Begins an attempt. Completes the `hints` of each request, and updates its `lock_path`.
  LockOutcome probe(std::span<LockRequest> requests, std::string_view owner) const;

  // Returns the lock file of the path, if it is shared, and for a tree lock those of the shared mounts below it.
  Result<std::vector<LockTarget>> targets_of(const LockRequest& request) const;
  // Creates the missing directory markers (lock_directories.h). Must precede the creation of all lock files, because a
  // lock file makes the directories above it appear. Errors: also those of creation_error().
  Result<void> make_directories(std::span<const LockTarget> targets, size_t threads) const;
  // Searches for the conflicts of `targets`, whose files have been created. Then checks that these still exist.
  // `read_ahead`, if set, runs together with that check.
  LockOutcome confirm(std::span<const LockTarget> targets, std::string_view owner, size_t threads,
                      const std::function<void()>& read_ahead = {}) const;

  // Returns the error to report if the backend fails to create the file of `target`.
  static Error creation_error(const Error& error, const LockTarget& target);

 private:
  // Finds out whether the path is a directory, if the name of its lock file depends on that.
  LockOutcome choose_file(LockRequest& request) const;
  // The same without a request. Returns false if that is not possible.
  bool try_choose_file(LockRequest& request) const;
  void add_mounts_below(const LockRequest& request, std::vector<LockTarget>& targets) const;

  LockFileIo& io_;
};

}  // namespace ragfs
