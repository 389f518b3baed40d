// KnownLockFiles: answers the reads of lock files in an object store from the invalidation log.
//
// A search for conflicting locks sends one GET per possible lock file, and nearly all of them find no file. To save
// these requests, this class remembers that a lock file is absent, or that it holds a token which this process has
// created. Each entry has a stamp: the position in the log at which the entry was true. The table is only in this
// process's memory.
//
// The invariant is that **each answer is one that a GET could have returned during the same call.** The protocol of the
// lock files (docs/internals/locks.md) therefore keeps all its steps, and still excludes other processes. Every
// creation and removal of a lock file is a mutation, whose intent is in the log before its request is sent. These rules
// keep the invariant:
// - The mount must be exclusive, and all its writers must use the log (MountCacheConfig::logged_locks).
// - Each call first polls the log. A read lease is not enough, because it only guarantees that we see the mutations
//   that have returned. A removal of a tree that is still running may already have deleted our lock file, and the last
//   step of an acquisition must notice that.
// - An entry for an absent file takes its stamp before the GET, and any later intent for that file invalidates it. A
//   mutation of an enclosing subtree does not invalidate it, because such a mutation grants no lock.
// - An entry for our own token has the stamp of the commit that created the file. A mutation of an enclosing subtree
//   invalidates this entry too, because a recursive removal or a move names only that subtree in the log.
// - Renewals and adoptions replace a token without appending to the log. The tokens of other processes are therefore
//   never remembered, and our own token is forgotten before it is renewed or offered to another process. If the same
//   owner creates an offered file again, the new token is forgotten too, because the earlier handoff can adopt it.
// - On some stores, a renewal or an adoption creates the file again if it was removed between their GET and their PUT.
//   After replacing a token, every process therefore announces the file: it logs a mutation of that file, which
//   invalidates the entries of other processes. It skips this if the log shows that no removal has happened. A failed
//   announcement is ignored, so that locks survive an outage of the log.
// - If a token has expired before its renewal, another process is likely to have removed the file. In that case, the
//   holder must announce the file before it searches for conflicts again, and loses its lock if the announcement fails;
//   see FileLockStore::confirm().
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
  // The objects that are passed by reference must outlive this object. `store` is MountCacheConfig::logged_locks. If it
  // is nullptr, covers() is always false, and every lock file is read from the object store.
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

  // Call these two methods after this process has created or removed a lock file. They do nothing unless covers(file)
  // is true. `commit` is the stamp of that mutation's commit, and must come from Mutation::undisturbed_commit().
  void on_created(PathView file, std::string_view token, Stamp commit);
  void on_removed(PathView file, Stamp commit);
  // Removes the lock file if it holds `token`, like the backend's compare_and_remove(), but omits the GET if the file
  // is known to hold that token. `ctx` must hold the removal's IntentLock, which keeps other processes from removing
  // the enclosing tree. Otherwise another process could remove that tree and lock the path again between our check of
  // the log and our DELETE.
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView file, std::string_view token);

 private:
  static constexpr size_t kMaxEntries = 16'384;

  enum class State : uint8_t {
    absent,
    own_token,
    must_be_read,  // the content is unknown, for example another process's token or a renewed token of ours
  };
  struct Entry {
    State state = State::must_be_read;
    Stamp stamp = {};
    int64_t time_ns = 0;     // CacheClock::now_ns() at which it was stored
    std::string token = {};  // only in the state `own_token`
  };

  // Returns what a read of `file` would return, or nothing if that is unknown. The caller must have just polled the
  // log, and `polled` is the position that the poll has reached.
  std::optional<Result<Bytes>> answer(PathView file, Stamp polled);
  // Appends an intent and a commit for `file` to the log without changing the file, so that other processes read it
  // again. Ignores failures.
  void announce(PathView file, bool may_apply_late);
  // Called during our own removal of `file`. Returns true if the log shows that the file still held our `token` when
  // that removal appended its intent.
  bool has_kept_token(PathView file, std::string_view token) const;
  // True if a valid listing in memory shows that `dir` or one of its ancestors is missing.
  bool is_missing_directory(PathView dir) const;
  // Returns what is remembered about `file`, or a default Entry if nothing is remembered or the entry is too old.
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
