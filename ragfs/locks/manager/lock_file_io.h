// LockFileIo: reads and changes individual lock files, and searches for lock files that conflict with a lock.
//
// Lock files are accessed directly in the backend, below the cache and the encryption. There is one exception: in a
// backend with implicit directories (S3), creating or removing a lock file can make its parent directories appear or
// disappear. These two operations then pass through the mount's cache, which invalidates the affected listings.
// If the mount has a LockFileCache, that cache answers most reads of lock files without a request.
// All paths are absolute paths of the mount table. FileLockStore, not this class, remembers which locks are held.
// A tree lock covers a path and everything below it. An exact lock covers the path alone.
//
// A lock file holds a token (lock_token.h). The token is stale if it has not been renewed for `expire_ms`, if this
// object has abandoned it (abandoned_tokens.h), or if KernelLocks prove that the process that acquired it has exited.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/fs/mount_table.h"
#include "ragfs/locks/manager/abandoned_tokens.h"
#include "ragfs/locks/manager/kernel_locks.h"
#include "ragfs/locks/manager/lock_file_cache.h"
#include "ragfs/locks/manager/lock_request.h"
#include "ragfs/locks/manager/lock_token.h"
#include "ragfs/locks/manager/object_lock_support.h"

namespace ragfs {

// One lock file that a LockRequest needs.
struct LockTarget {
  std::string path;  // the locked path
  std::string file;  // the path of the lock file
  // As in LockRequest.
  bool tree = false;
  bool make_parents = true;
  bool has_directory = false;  // the directory of `file` is known to exist
  bool of_lock_set = false;
  bool is_created = false;  // this process has created `file`
  // The first search does not read `file`, because the conditional PUT that follows reveals another holder anyway.
  bool is_presumed_absent = false;
};

// Unless stated otherwise, the error of a method is internal `lock I/O error: ...`.
class LockFileIo {
 public:
  // How a search treats a stale token: delete it, skip it, or report it as a conflict.
  enum class StaleTokens : uint8_t { remove, ignore, count };
  // Result of replace() and remove(). `foreign`: the file holds another owner's token, or replace() rejects it.
  enum class Update : uint8_t { done, missing, foreign };

  // `table` is the instance's mount table, used for the changes that the cache must see. `backends` maps the same mount
  // points to the unwrapped backends. It contains only the shared mounts: those that other processes can reach.
  LockFileIo(std::shared_ptr<MountTable> table, std::shared_ptr<MountTable> backends, int64_t expire_ms)
      : table_(std::move(table)), backends_(std::move(backends)), expire_ms_(expire_ms) {}

  // Whether other processes can reach `path`.
  bool is_shared(std::string_view path) const { return locate(path).has_value(); }
  bool has_high_latency(std::string_view path) const;
  // True below the root of a mount with prefix directories. Only such a directory is certain to vanish with all its
  // lock files.
  bool is_key_prefix(std::string_view path) const;
  // The shared mounts strictly below `path`.
  std::vector<Mount> mounts_below(PathView path) const { return backends_->mounts_below(path); }
  // Returns nothing if `path` is missing. Without `follow_link`, a symbolic link is FileKind::other.
  Result<std::optional<FileKind>> kind_of(std::string_view path, bool follow_link) const;
  // These three use the LockFileCache of the mount. They return false or nothing if it has none.
  bool is_cached(std::string_view file) const;
  bool is_new(std::string_view file) const;
  std::optional<std::optional<FileKind>> last_known_kind(std::string_view path) const;
  // Names of all entries of a directory, including lock files.
  Result<std::vector<std::string>> list(std::string_view dir) const;
  // These two are for object stores, and return false if in doubt. The first asks only the cache and does no I/O. The
  // second fills the cache.
  bool is_known_directory(std::string_view path) const;
  bool is_directory(std::string_view path) const;
  // The mount point of a shared path; "/" for any other.
  Path mount_of(std::string_view path) const;
  // Those of the mount of `path`, or nullptr if it has none.
  std::shared_ptr<KernelLocks> kernel_locks(std::string_view path) const;
  // The state of the process that `token` names, which was read from `file`.
  HolderState holder_of(std::string_view file, const LockToken& token) const;

  // Returns another owner's lock of a target's path, or its tree lock of an ancestor. Reads each file once.
  // Leaves the targets' created files to check_created().
  // Errors: additionally internal `invalid lock token: ...` if a lock file is damaged and not yet stale.
  LockOutcome find_at_or_above(std::span<const LockTarget> targets, std::string_view owner, StaleTokens stale);
  // Likewise for a lock strictly below `dir`. Does not descend into other mounts.
  LockOutcome find_below(const std::string& dir, std::string_view owner, StaleTokens stale = StaleTokens::remove);
  // Returns a conflict if a created file is missing, or belongs to another owner.
  LockOutcome check_created(std::span<const LockTarget> targets, std::string_view owner);
  // Removes a lock file if it is stale. Returns whether the file is gone.
  bool remove_if_stale(const std::string& file);
  uint64_t stale_removed() const { return stale_removed_; }
  int64_t expire_ms() const { return expire_ms_; }

  // Returns nothing if the file is missing or contains no token.
  Result<std::optional<LockToken>> read(const std::string& file) const;
  // Calls make_marker_parents() for the lock file `file`.
  Result<void> make_markers(const std::string& file) const;
  // Creates the file exclusively. Errors: those of the backend, such as already_exists and not_found.
  Result<void> create(const std::string& file, const LockToken& token, bool make_parents);
  // Replaces the token `stored` by `next` with a compare-and-swap, and updates `stored`.
  // The file may hold a different token of the same owner, because an earlier call took effect but reported an error.
  // That token is replaced too, unless `exact` requires the file to equal `stored`; the result is then `foreign`.
  // `exact` is unrelated to exact locks. Set it while the lock set is offered to other processes (a handoff; see
  // file_lock_store.h). Upstream takes over such a lock set without changing the token's owner, so a changed token may
  // belong to the new holder. Replacing it would let both processes consider the lock theirs.
  // `stop` is a cancellation flag or nullptr. Once it is true, the call stops retrying and returns an error.
  Result<Update> replace(const std::string& file, LockToken& stored, const LockToken& next, bool exact,
                         const Cancellation* stop);
  // Makes the next read of `file` ask the storage. Call it before another process can adopt the token in that file.
  void forget_token(const std::string& file) const;
  // Tells the invalidation log that `file` exists, so that other processes no longer presume its absence. In an object
  // store, this rewrites the token `stored` as a mutation. Returns false if that fails or the file has another token.
  bool announce(const std::string& file, const LockToken& stored);
  // Removes the file if it still belongs to the owner of `stored`.
  Result<Update> remove(const std::string& file, LockToken stored);
  // Declares that `token` holds no lock of `file` any more, and is stale if a late PUT brings it back.
  void retire(const std::string& file, const LockToken& token);
  // Ends the background removal of abandoned tokens permanently.
  void stop_watching() { abandoned_.stop(); }

 private:
  struct Location {
    Path path;
    Mount mount;                          // of table_
    std::shared_ptr<FileSystem> backend;  // of backends_
    // The path relative to the mount.
    PathView within() const { return path.view().relative_to(mount.path); }
    // Returns the file system that creates and removes lock files: `backend`, or, if its directories are implicit, the
    // layer below the mount's StatsFileSystem, which includes the cache.
    FileSystem& writer() const;
    FlaggedResult<bool> compare_and_write(const Context& ctx, std::string_view expected, const LockToken& next) const;
    std::shared_ptr<KernelLocks> kernel_locks() const;
    const ObjectLockSupport* object_locks() const;  // or nullptr
    std::shared_ptr<LockFileCache> cache() const;   // or nullptr
    // Reads lock files of this mount, through its LockFileCache if it has one.
    std::vector<Result<Bytes>> read_many(std::span<const PathView> files) const;
    // Whether compare_and_remove() is known never to remove another token.
    bool enforces_removal_condition() const;
  };
  // Why a compare-and-swap had no effect. After `transient`, it must be retried, possibly with a new stored token.
  enum class Mismatch : uint8_t { transient, missing, foreign };
  struct Candidate {
    std::string file;
    bool trees_only = false;  // only a tree lock in this file conflicts; set for the lock files of ancestors
    bool must_exist = false;  // its absence is a conflict
  };

  // Returns nullopt if `path` is invalid or not in a shared mount.
  std::optional<Location> locate(std::string_view path) const;
  bool is_link(std::string_view path) const;
  // Reads the candidates and returns the first conflict.
  LockOutcome check_all(std::span<const Candidate> candidates, std::string_view owner, StaleTokens stale);
  LockOutcome check_batch(std::span<const Candidate> candidates, std::string_view owner, StaleTokens stale);
  // Returns the conflict, if any, for one lock file. `content` is the result of reading it.
  LockOutcome check(const Location& file, const Result<Bytes>& content, bool trees_only, std::string_view owner,
                    StaleTokens stale);
  // The part of check() for a lock that is in the way. `token` is the result of parsing the file's content `text`.
  LockOutcome conflict_unless_expired(const Location& file, std::string_view text, const Result<LockToken>& token,
                                      StaleTokens stale);
  // Applies `stale` to a file with the stale content `text`. Returns whether the search may pass the file.
  bool dismiss_stale(const Location& file, std::string_view text, bool tree, StaleTokens stale);
  LockConflict conflict_with(const std::string& file, const LockToken& token) const;
  Result<std::vector<Candidate>> lock_files_below(const std::string& dir) const;
  // Removes the lock file if it still contains `text`. Returns false if it has changed or an error occurred.
  // Unless the storage enforces that condition, first replaces `text` with a temporary token of the kind `tree`.
  bool remove_stale(const Location& file, std::string_view text, bool tree);
  void remove_if_abandoned(const std::string& file);
  // After a request for `file` whose outcome is in doubt. Needs an object store with a conditional DELETE.
  void watch(const std::string& file);
  // Marks `token`, and all others that its owner has written to `file` so far, as stale.
  void abandon_token(const std::string& file, const LockToken& token);
  // Whether the token is stale at any age.
  bool is_abandoned(const std::string& file, const LockToken& token);
  // The I/O of remove(). Sets `stored` to the last token that the file was known to contain.
  Result<Update> remove_token(const std::string& file, LockToken& stored);
  Result<Update> renew_if_half_expired(const std::string& file, LockToken& stored);
  // Reads the file after a compare-and-swap of `stored` had no effect. A token of `next_owner` is ours too.
  // `exact`: see replace().
  static Result<Mismatch> resolve_mismatch(const Context& ctx, const Location& file, LockToken& stored,
                                           std::string_view next_owner, bool exact);

  const std::shared_ptr<MountTable> table_;
  const std::shared_ptr<MountTable> backends_;
  const int64_t expire_ms_;
  std::atomic<uint64_t> stale_removed_{0};
  AbandonedTokens abandoned_{expire_ms_, [this](const std::string& file) { remove_if_abandoned(file); }};
};

// The maximum number of attempts of an operation on a lock file that another process is changing.
inline constexpr int kMaxLockFileAttempts = 20;
// Sleeps for `attempt` milliseconds.
void pause_before_retry(int attempt);

}  // namespace ragfs
