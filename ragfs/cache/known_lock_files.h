// KnownLockFiles: answers some reads of lock files in an object store from the invalidation log.
//
// This class remembers that a lock file is absent, or that it holds a token which this process has created. Each entry
// has a stamp: the position in the log at which the entry was true. The table is only in this process's memory.
//
// An absence is only a hint for the first search of an acquisition, because OpenViking's own module creates lock files
// without using the log. An answer about our own token must be right, which these rules ensure:
// - The mount must trust its log (MountCacheState::trusts_log()).
// - Each call first polls the log. A read lease is not enough, because it only guarantees that we see the mutations
//   that have returned. A removal of a tree that is still running may already have deleted our lock file.
// - A later mutation of the file invalidates the entry. So does a mutation of an enclosing subtree, because a recursive
//   removal or a move names only that subtree in the log.
// - Renewals and adoptions replace a token without appending to the log. Our token is therefore forgotten before it is
//   renewed or offered to another process. If the same owner creates an offered file again, the new token is forgotten
//   too, because the earlier handoff can adopt it. A renewed token is remembered only if its owner has neither offered
//   nor adopted a lock, and the previous token had not expired.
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
  // The objects that are passed by reference must outlive this object. `store` is MountCacheConfig::object_locks. If it
  // is nullptr, covers() is always false, and every lock file is read from the object store.
  KnownLockFiles(const MountCacheState& mount, CacheReader& reader, KnownDirectories& directories,
                 std::shared_ptr<ObjectLockSupport> store)
      : mount_(mount), reader_(reader), directories_(directories), store_(std::move(store)) {}

  // Whether this table may answer reads of `file`. Does no I/O.
  bool covers(PathView file) const;
  std::vector<Result<Bytes>> read_many(FileSystem& storage, std::span<const PathView> files,
                                       LockSource source) override;
  Replacement begin_replacement(PathView file) override;
  void forget_token(PathView file) override;
  bool trusts_log() const override { return mount_.trusts_log(); }
  bool is_new(PathView file) const override;
  std::optional<std::optional<FileKind>> last_known_kind(PathView path) const override;

  // Call these two methods after this process has created or removed a lock file. They do nothing unless covers(file)
  // is true. `commit` is the stamp of that mutation's commit, and must come from Mutation::undisturbed_commit().
  void on_created(PathView file, std::string_view token, Stamp commit);
  void on_removed(PathView file, Stamp commit);
  // Call this after this process has created the directory `dir`. Its lock files, and those below it, are then presumed
  // absent until the log shows a change of them.
  void on_mkdir(PathView dir, Stamp commit);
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
    must_be_read,   // the content is unknown, for example another process's token or an offered token of ours
    new_directory,  // the entry is not for a lock file, but for a directory that this process has created
  };
  struct Entry {
    State state = State::must_be_read;
    Stamp stamp = {};
    int64_t time_ns = 0;     // CacheClock::now_ns() at which it was stored
    std::string token = {};  // only in the state `own_token`
    // The token that a renewal has replaced with `token`. A GET that overlaps the renewal may still return it.
    std::string previous_token = {};
  };

  // Returns what a read of `file` would return, or nothing if that is unknown. The caller must have just polled the
  // log, and `polled` is the position that the poll has reached.
  std::optional<Result<Bytes>> answer(PathView file, Stamp polled);
  // Called during our own removal of `file`. Returns true if the log shows that the file still held our `token` when
  // that removal appended its intent.
  bool has_kept_token(PathView file, std::string_view token) const;
  // True if a valid listing in memory shows that `dir` or one of its ancestors is missing.
  bool is_missing_directory(PathView dir) const;
  // True if `file` belongs to a directory that this process has recently created, and has not been mutated since.
  bool is_of_new_directory(PathView file) const;
  // True if the log shows a mutation of `file`, or of a tree around it, after `since`. Does not poll the log.
  bool may_have_been_removed(PathView file, Stamp since) const;
  void on_renewed(PathView file, std::string_view previous, std::string_view token, Stamp before);
  // Returns what is remembered about `file`, or a default Entry if nothing is remembered or the entry is too old.
  Entry find(PathView file) const;
  // Records the result of a GET that was sent after the log had reached `before`.
  void on_read(PathView file, const Result<Bytes>& content, Stamp before);
  void store(PathView file, Entry entry);

  const MountCacheState& mount_;
  CacheReader& reader_;
  KnownDirectories& directories_;
  const std::shared_ptr<ObjectLockSupport> store_;
  mutable Mutex mutex_;
  std::map<std::string, Entry, std::less<>> entries_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
