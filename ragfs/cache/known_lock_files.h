// KnownLockFiles: answers the reads of lock files in an object store from the invalidation log.
//
// Nearly every request of a search for conflicting locks finds no file. This class remembers, with a stamp, that a lock
// file is absent or that it holds a token which this process has created. The table is only in this process's memory.
//
// The invariant is that **each answer is one that a GET could have returned during the same call.** The protocol of the
// lock files (docs/internals/locks.md) therefore keeps all its steps, and excludes other processes as before.
// Every creation and removal of a lock file is a mutation, whose intent is in the log before its request is sent.
// These rules keep the invariant:
// - The mount must be exclusive, and all its writers must use the log (MountCacheConfig::logged_locks).
// - Each call first polls the log. A read lease is not enough: a removal of a tree may have deleted our lock file
//   although it has not returned yet, and the last step of an acquisition must notice that.
// - An absence takes its stamp before its GET, and ends with any later intent for that file. The records of subtrees
//   do not end it, because a mutation of a subtree grants no lock.
// - Our token has the stamp of the commit that created it. It also ends with a mutation of an enclosing subtree,
//   because a recursive removal or a move names only that subtree in the log.
// - Renewals and adoptions replace a token without an item in the log. The tokens of other processes are therefore
//   never remembered, and our own token is forgotten before it is renewed or offered to another process. So is a
//   new token of the same owner in a file that was offered, because the old handoff can adopt it too.
// - On some stores, a renewal or an adoption creates the file again if it was removed between their GET and their PUT.
//   Every process therefore announces a replaced file, unless the log rules out such a removal. A failure to announce
//   is ignored, so that locks survive an outage of the log.
// - After a gap in its renewals, such a removal is likely. The holder then loses its lock unless it can announce its
//   file before it searches again; see FileLockStore::confirm().
//
// Bounds: 16,384 lock files; a full table is cleared. An entry lasts for at most `revalidate_ms`.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/known_directories.h"
#include "ragfs/locks/manager/lock_file_cache.h"

namespace ragfs {

// Paths are relative to the mount.
class KnownLockFiles final : public LockFileCache {
 public:
  // The references must outlive this object. `store` is MountCacheConfig::logged_locks; with nullptr, no file is
  // covered.
  KnownLockFiles(const MountCacheState& mount, CacheReader& reader, KnownDirectories& directories,
                 std::shared_ptr<ObjectLockSupport> store)
      : mount_(mount), reader_(reader), directories_(directories), store_(std::move(store)) {}

  bool covers(PathView file) const override;
  std::vector<Result<Bytes>> read_many(FileSystem& storage, std::span<const PathView> files) override;
  FlaggedResult<bool> replace_token(FileSystem& storage, const Context& ctx, PathView file, std::string_view expected,
                                    std::string_view replacement) override;
  void forget_token(PathView file) override;
  bool is_new(PathView file) const override;
  std::optional<std::optional<FileKind>> last_known_kind(PathView path) const override;

  // Call these two after a successful mutation. They ignore the files that are not covered.
  // `commit` must come from Mutation::undisturbed_commit().
  void on_created(PathView file, std::string_view token, Stamp commit);
  void on_removed(PathView file, Stamp commit);
  // Returns the same as the backend's compare_and_remove(), but omits its GET if `file` is known to hold `token`.
  // `ctx` must hold the IntentLock of the removal. Otherwise another process could remove the enclosing tree and lock
  // the path again, after this method has checked the log and before its DELETE arrives.
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView file, std::string_view token);

 private:
  static constexpr size_t kMaxEntries = 16'384;

  enum class State : uint8_t {
    absent,
    own_token,
    must_be_read,  // it had the token of another process, or ours was renewed
  };
  struct Entry {
    State state = State::must_be_read;
    Stamp stamp = {};
    int64_t time_ns = 0;     // CacheClock::now_ns() at which it was stored
    std::string token = {};  // only in the state `own_token`
  };

  // Returns the result of reading `file`, or nothing if it is unknown. The view must have been polled at `polled`.
  std::optional<Result<Bytes>> answer(PathView file, Stamp polled);
  // Logs a mutation of `file` without sending a request for it. Ignores failures.
  void announce(PathView file, bool may_apply_late);
  // True if the log shows that `file` has kept our `token` until the intent of its removal.
  bool has_kept_token(PathView file, std::string_view token) const;
  // True if a valid listing in memory shows that `dir` or one of its ancestors is missing.
  bool is_missing_directory(PathView dir) const;
  // Returns a default Entry if there is none, or if it is too old.
  Entry find(PathView file) const;
  void store(PathView file, Entry entry);

  const MountCacheState& mount_;
  CacheReader& reader_;
  KnownDirectories& directories_;
  const std::shared_ptr<ObjectLockSupport> store_;
  mutable Mutex mutex_;
  std::map<std::string, Entry, std::less<>> entries_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
