// LockFileIo: reads and changes individual lock files. LockSearch uses it to find those that conflict with a lock.
//
// Lock files are accessed directly in the backend, below the cache and the encryption. There is one exception: in a
// backend with implicit directories (S3), creating or removing a lock file can make its parent directories appear or
// disappear. These two operations then pass through the mount's cache, which invalidates the affected listings.
// All paths are absolute paths of the mount table. FileLockStore, not this class, remembers which locks are held.
// A tree lock covers a path and everything below it. An exact lock covers the path alone. "Upstream" is OpenViking's
// own module, which uses the same lock files.
//
// A lock file holds a token (lock_token.h), or one for each holder of its owner. A method that changes a token keeps
// the valid tokens of the other holders. A token is stale if it has not been renewed for `expire_ms`, if this
// object has abandoned it (abandoned_tokens.h), or if KernelLocks prove that the process that acquired it has exited.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/locks/manager/abandoned_tokens.h"
#include "ragfs/locks/manager/kernel_locks.h"
#include "ragfs/locks/manager/lock_file_cache.h"
#include "ragfs/locks/manager/lock_request.h"
#include "ragfs/locks/manager/lock_token.h"
#include "ragfs/locks/manager/object_lock_support.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs {

// One lock file that a LockRequest needs.
struct LockTarget {
  std::string path;  // the locked path
  std::string file;  // the path of the lock file
  // `tree`: the lock also covers everything below `path`. `make_parents`: create the directory of `file` if it is
  // missing.
  bool tree = false;
  bool make_parents = true;
  bool has_directory = false;  // the directory of `file` is known to exist
  bool of_lock_set = false;
  bool is_created = false;  // this process has created `file`
  // If true, the first search for conflicts (LockPlanner::probe()), which runs before we create `file`, does not read
  // `file`. If another holder has that file, our conditional PUT fails anyway.
  bool is_presumed_absent = false;
  bool is_directory = false;   // `path` is, or was last known to be, a directory
  std::string holder_id = {};  // as in LockRequest
};

// Unless stated otherwise, the error of a method is internal `lock I/O error: ...`.
class LockFileIo {
 public:
  // The result of replace() and remove(). `foreign` means that the lock file holds another owner's token. If replace()
  // was called with TokenUse::offered, it means any token other than the expected one. After `recreated`, the file
  // holds our token, but another process may have held the lock since the previous token expired.
  enum class Update : uint8_t { done, missing, foreign, recreated };
  // Who else may replace a token that this process is about to replace.
  enum class TokenUse : uint8_t {
    only_ours,  // nobody while it is valid, so the LockFileCache may remember the new token
    shared,     // the receiver of an earlier handoff
    offered,    // the receiver of a handoff that is in progress
  };
  struct Location {
    Path path;
    Mount mount;                          // the mount in table_ that contains `path`, with all its layers
    std::shared_ptr<FileSystem> backend;  // the same mount's unwrapped backend, from backends_
    // The path relative to the mount.
    PathView within() const { return path.view().relative_to(mount.path); }
    // Returns the file system that creates and removes lock files. Normally that is `backend`. Where directories are
    // implicit (S3), a lock file can make its parent directories appear or disappear, and the cache must see that. The
    // result is then the layer below the mount's StatsFileSystem, which includes the cache.
    FileSystem& writer() const;
    // May set `replacement` to the result of LockFileCache::begin_replacement().
    FlaggedResult<bool> compare_and_write(const Context& ctx, std::string_view expected, std::string_view next,
                                          std::optional<LockFileCache::Replacement>* replacement = nullptr) const;
    std::shared_ptr<KernelLocks> kernel_locks() const;
    const ObjectLockSupport* object_locks() const;  // nullptr unless the backend is an object store
    std::shared_ptr<LockFileCache> cache() const;   // nullptr if the mount has no LockFileCache
    // Reads lock files of this mount, through its LockFileCache if it has one.
    std::vector<Result<Bytes>> read_many(std::span<const PathView> files, LockSource source) const;
    // Whether the storage is known to enforce the condition of compare_and_remove(), so that the call can never remove
    // a token other than the expected one.
    bool enforces_removal_condition() const;
  };

  // `table` is the instance's mount table, used for the changes that the cache must see. `backends` maps the same mount
  // points to the unwrapped backends. It contains only the shared mounts: those that other processes can reach.
  LockFileIo(std::shared_ptr<MountTable> table, std::shared_ptr<MountTable> backends, int64_t expire_ms)
      : table_(std::move(table)), backends_(std::move(backends)), expire_ms_(expire_ms) {}

  // Returns the mount and the backend of `path`, or nullopt if `path` is invalid or other processes cannot reach it.
  std::optional<Location> locate(std::string_view path) const;
  // Whether other processes can reach `path`.
  bool is_shared(std::string_view path) const { return locate(path).has_value(); }
  // See FileLockStore::check_right_to_release().
  Result<void> check_right_to_release(const Context& ctx, PathView path, bool tree) const;
  bool has_high_latency(std::string_view path) const;
  // Whether `path` is strictly below the root of a mount whose directories are only key prefixes, as in S3. Only for
  // such a directory is it certain that a successful removal has deleted all lock files inside it.
  bool is_key_prefix(std::string_view path) const;
  // Whether the backend of `path` has ObjectLockSupport.
  bool is_in_object_store(std::string_view path) const;
  // Returns the mounts strictly below `path` that other processes can reach.
  std::vector<Mount> mounts_below(PathView path) const { return backends_->mounts_below(path); }
  // Returns nothing if `path` is missing. Without `follow_link`, a symbolic link is FileKind::other.
  Result<std::optional<FileKind>> kind_of(std::string_view path, bool follow_link) const;
  // These two methods ask the mount's LockFileCache: whether this process has not read or created `file` recently, and
  // which kind `path` last had. They return false or nothing if the mount has no such cache.
  bool is_new(std::string_view file) const;
  std::optional<std::optional<FileKind>> last_known_kind(std::string_view path) const;
  // Whether the mount of `path` has a LockFileCache that trusts the invalidation log.
  bool trusts_log(std::string_view path) const;
  // Names of all entries of a directory, including lock files.
  Result<std::vector<std::string>> list(std::string_view dir) const;
  // These two methods tell whether `path` is a directory in an object store, and return false if in doubt.
  // is_known_directory() asks only the mount's cache and does no I/O. is_directory() may ask the backend, and the cache
  // then stores the answer.
  bool is_known_directory(std::string_view path) const;
  bool is_directory(std::string_view path) const;
  // Returns the mount point of the mount that contains `path`, or "/" if other processes cannot reach that mount.
  Path mount_of(std::string_view path) const;
  // Returns the KernelLocks of the mount that contains `path`, or nullptr if that mount has none.
  std::shared_ptr<KernelLocks> kernel_locks(std::string_view path) const;
  // Returns whether the process that `token` names is running or has exited. `file` is the lock file that holds
  // `token`.
  HolderState holder_of(std::string_view file, const LockToken& token) const;

  // Whether the token is stale although it may not have expired: this process has given it up, or the process that
  // first acquired the lock still holds it and has provably exited. The exit of a process that got the token through a
  // handoff does not make it stale. OpenViking delivers that process's job again, and the job then needs the token.
  bool is_abandoned(const std::string& file, const LockToken& token);
  // Removes the lock file if it still contains `text`. Returns false if it has changed or an error occurred.
  // Some S3 servers ignore the condition of a DELETE, so two processes that both saw the stale token could delete each
  // other's new token. Unless the storage enforces that condition, this method therefore first replaces `text` with a
  // temporary token, which is a tree lock if `tree` is true. That conditional write selects the one process that may
  // delete.
  bool remove_stale(const Location& file, std::string_view text, bool tree);
  uint64_t stale_removed() const { return stale_removed_; }
  int64_t expire_ms() const { return expire_ms_; }
  // A token from before this wall clock time has expired.
  int64_t oldest_valid_ns() const { return Clock::system().wall_ns() - expire_ms_ * kNsPerMs; }
  // The durations of the searches below tree locks.
  LatencyHistogram& scans() { return scans_; }
  const LatencyHistogram& scans() const { return scans_; }

  // Returns nothing if the file is missing or contains no token.
  Result<LockTokens> read(const std::string& file, LockSource source = LockSource::storage) const;
  // In an object store, creates the missing directories above the lock file `file`, with make_marker_parents().
  Result<void> make_markers(const std::string& file) const;
  // Creates the file exclusively. Errors: those of the backend, such as already_exists and not_found.
  // After a timeout or a network error, the write may have been applied or may still be applied, so this method tries
  // to remove the token again. It skips the removal if the backend still does not respond, because the caller would
  // have to wait for a second timeout.
  Result<void> create(const std::string& file, const LockToken& token, bool make_parents);
  // Adds `token`, which has a holder, to an existing file of the same owner. Returns `foreign` if the file
  // has another owner, and `missing` if it is gone or has changed meanwhile.
  Result<Update> join(const std::string& file, const LockToken& token);
  // Replaces the token `stored` by `next` with a compare-and-swap, and updates `stored`.
  // The file may hold a different token of the same owner, because an earlier call took effect but reported an error.
  // Normally, that token is replaced too. With TokenUse::offered, any token other than `stored` gives the result
  // `foreign`. OpenViking's own module takes over an offered lock without changing the token's owner, so a changed
  // token may belong to the new holder. Replacing it would let both processes consider the lock theirs. `stop` is a
  // cancellation flag or nullptr. Once it is true, the call stops retrying and returns an error.
  Result<Update> replace(const std::string& file, LockToken& stored, const LockToken& next, TokenUse use,
                         const Cancellation* stop);
  // Makes the next read of `file` ask the backend instead of the LockFileCache. Call it before another process can take
  // over the token in that file.
  void forget_token(const std::string& file) const;
  // Removes the token `stored`, or a later one of the same holder. The last token is removed with its file.
  // After an error, this process normally treats the token as stale at once (abandoned_tokens.h). But if our DELETE may
  // still arrive and the object store may ignore its condition, the token is left to expire. This process could
  // otherwise lock the path again at once, and the late DELETE would remove the new file. Errors: unreleased_lock.h.
  Result<Update> remove(const std::string& file, LockToken stored);
  // Records that `token` no longer holds the lock of `file`. If a delayed PUT writes that token to the file again, this
  // process treats it as stale at once. Does nothing unless the backend has high latency.
  void retire(const std::string& file, const LockToken& token);
  // Permanently ends the background task that removes the tokens which this process has left behind.
  void stop_watching() { abandoned_.stop(); }

 private:
  // The reason why a compare-and-swap had no effect. After `transient`, the caller must retry it; resolve_mismatch()
  // may have updated the expected token.
  enum class Mismatch : uint8_t { transient, missing, foreign };
  // What a compare-and-swap expects in a lock file.
  struct Expected {
    std::string text;
    LockTokens others = {};  // the valid tokens of the other holders
  };

  // Returns the tokens of `file` that are not stale.
  LockTokens without_stale(const std::string& file, LockTokens tokens);
  void remove_if_abandoned(const std::string& file);
  // Call this after a request for the lock file `file` that may still be applied later. A background task then removes
  // the file if a token that this process has given up appears in it.
  // Does nothing unless the mount is an object store that enforces conditional DELETEs. On other stores, the removal
  // must first write a temporary token (remove_stale()), which would block this process's own next lock of that file.
  void watch(const std::string& file);
  // Marks `token`, and all others that its owner has written to `file` so far, as stale.
  void abandon_token(const std::string& file, const LockToken& token);
  // The I/O of remove(). Sets `stored` to the last token that the file was known to contain.
  // An object store may ignore the condition of a DELETE, which could then remove the next holder's file. Our token
  // must therefore stay valid until the DELETE arrives. In an object store, this method first renews a token that is
  // half expired, and sends no DELETE after usable_until().
  Result<Update> remove_token(const std::string& file, LockToken& stored);
  Result<Update> renew_if_half_expired(const std::string& file, LockToken& stored);
  // Reads the lock file to find out why a compare-and-swap that expected `stored` had no effect. The file may hold
  // another token that we wrote ourselves, which is recognized by having the owner of `stored` or `next_owner`. The
  // method then sets `stored` to that token, and returns `transient`. With `exact`, it returns `foreign` instead.
  // After `transient`, `expected` is what the next attempt must expect.
  Result<Mismatch> resolve_mismatch(const Context& ctx, const Location& file, LockToken& stored, Expected& expected,
                                    std::string_view next_owner, bool exact);

  const std::shared_ptr<MountTable> table_;
  const std::shared_ptr<MountTable> backends_;
  const int64_t expire_ms_;
  std::atomic<uint64_t> stale_removed_{0};
  LatencyHistogram scans_;
  mutable PathLockTable marker_turns_;  // the directories for which make_markers() is running
  AbandonedTokens abandoned_{expire_ms_, [this](const std::string& file) { remove_if_abandoned(file); }};
};

// The maximum number of attempts of an operation on a lock file that another process is changing.
inline constexpr int kMaxLockFileAttempts = 20;
// Converts an error of the backend to the one that users of path locks get.
std::unexpected<Error> lock_io_error(const Error& error);
// Sleeps for `attempt` milliseconds.
void pause_before_retry(int attempt);

}  // namespace ragfs
