// LockSearch: finds the lock files that conflict with a lock, and removes the stale ones among them.
//
// lock_file_io.h defines the terms. LockPlanner decides when to search.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_file_io.h"

namespace ragfs {

// How a search treats a stale token: delete it, skip it, or report it as a conflict.
enum class StaleTokens : uint8_t { remove, ignore, count };

// Errors of all methods: those of LockFileIo, and internal `invalid lock token: ...` if a lock file is damaged and not
// yet stale.
class LockSearch {
 public:
  struct Query {
    std::string_view owner = {};  // the tokens of this owner are no conflicts
    StaleTokens stale = StaleTokens::remove;
    LockSource source = LockSource::storage;
    // If set, the search omits the lock files of this path and of its ancestors. It must be above all targets.
    std::string_view outer_path = {};
  };

  // `io` must outlive the object.
  explicit LockSearch(LockFileIo& io) : io_(io) {}

  // Searches for another owner's lock on the path of any target, or for another owner's tree lock on an ancestor of
  // such a path. Reads each lock file once. Skips a target's own lock file in two cases: if the target has
  // `is_presumed_absent` set, or if we have created that file, which check_created() then reads.
  LockOutcome find_at_or_above(std::span<const LockTarget> targets, const Query& query) const;
  // Searches for a lock of another owner strictly below `dir`. Does not descend into other mounts.
  LockOutcome find_below(const std::string& dir, const Query& query) const;
  // Reads the lock files that this process has created for `targets`. Returns a conflict if one of them is missing or
  // belongs to another owner.
  LockOutcome check_created(std::span<const LockTarget> targets, std::string_view owner, LockSource source) const;
  // Removes a lock file if it is stale. Returns whether the file is gone.
  bool remove_if_stale(const std::string& file) const;

 private:
  using Location = LockFileIo::Location;
  struct Candidate {
    std::string file;
    bool trees_only = false;          // only a tree lock in this file conflicts; set for the lock files of ancestors
    bool must_exist = false;          // if this lock file is missing, report a conflict
    std::string_view holder_id = {};  // with `must_exist`, also if the file lacks this holder
  };

  bool is_link(std::string_view path) const;
  // Reads the possible lock files `candidates`, and returns the first lock of another owner that conflicts.
  LockOutcome check_all(std::span<const Candidate> candidates, const Query& query) const;
  // Reads the possible lock files `candidates` on this thread, and returns the first conflict. Reads consecutive files
  // of one mount in one call, which is one round trip on S3 and SQL.
  LockOutcome check_batch(std::span<const Candidate> candidates, const Query& query) const;
  // Returns the conflict, if any, for one lock file. `content` is the result of reading it.
  LockOutcome check(const Location& file, const Result<Bytes>& content, bool trees_only, const Query& query) const;
  // The part of check() that handles a conflicting lock. Returns the conflict, unless the token has expired and `stale`
  // says to remove or ignore expired tokens. `token` is the result of parsing the file's content `text`.
  LockOutcome conflict_unless_expired(const Location& file, std::string_view text, const Result<LockToken>& token,
                                      StaleTokens stale) const;
  // Removes a stale lock file, ignores it, or treats it as a conflict, as `stale` selects. `text` is the file's
  // content. Returns true if the file no longer counts as a conflict.
  bool dismiss_stale(const Location& file, std::string_view text, bool tree, StaleTokens stale) const;
  LockConflict conflict_with(const std::string& file, const LockToken& token) const;
  Result<std::vector<Candidate>> lock_files_below(const std::string& dir) const;

  LockFileIo& io_;
};

}  // namespace ragfs
