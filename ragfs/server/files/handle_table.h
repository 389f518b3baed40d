// HandleTable: the open file handles of the HTTP API.
//
// A handle refers to the file that was at its path when it was opened. Renaming, removing or unmounting the path or an
// ancestor makes the handle stale, and later calls fail with stale_handle. To prevent races, a call on a handle holds a
// shared lock on its path, and those mutations lock their subtrees exclusively. Lock waits end at the request's
// deadline. Changes that bypass this server are not detected.
//
// A handle expires if it is not used for `lease_s` seconds (unrelated to path leases). Only its owner can use it: the
// bearer token that opened it, identified by Caller::id. The number of handles is limited in total and per owner.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs::server {

// Open flags, with the values that AGFS uses.
inline constexpr int64_t kOpenWriteOnly = 1;
inline constexpr int64_t kOpenReadWrite = 2;
inline constexpr int64_t kOpenAccessMask = 3;  // both bits clear means read-only
inline constexpr int64_t kOpenAppend = 8;
inline constexpr int64_t kOpenCreate = 16;
inline constexpr int64_t kOpenExclusive = 32;
inline constexpr int64_t kOpenTruncate = 64;

struct HandleInfo {
  int64_t id = 0;
  Path path;
  int64_t flags = 0;
  int64_t lease_s = 60;
  int64_t expires_at_ns = 0;  // wall clock
  uint64_t position = 0;
  bool may_read() const { return (flags & kOpenAccessMask) != kOpenWriteOnly; }
  bool may_write() const { return (flags & kOpenAccessMask) != 0; }
};

class HandleTable {
 public:
  explicit HandleTable(size_t max_handles) : max_handles_(max_handles) {}

  using Guard = PathLockTable::Held;  // releases its locks when destroyed
  // Takes a shared lock on `path`, which delays lock_trees() of the path and its ancestors. Errors: timeout.
  Result<Guard> lock_file(PathView path, Deadline deadline);
  // Locks two subtrees exclusively; `a` and `b` may be equal. Used for renames, removals and mounts, and for writes
  // that check a precondition or read the file back, which must exclude other writes. Errors: timeout.
  Result<Guard> lock_trees(PathView a, PathView b, Deadline deadline);

  // Errors: full, if `owner` already has `quota` handles or the table has max_handles.
  Result<HandleInfo> add(size_t owner, size_t quota, PathView path, int64_t flags, int64_t lease_s);

  // Exclusive use of a handle for one call. The destructor saves `info.position` and renews the lease.
  class Use {
   public:
    HandleInfo info;
    ~Use();
    Use(Use&& other) noexcept = default;
    Use& operator=(Use&&) = delete;

   private:
    friend class HandleTable;
    Use() = default;
    HandleTable* table_ = nullptr;
    Guard file_lock_;
    // Serializes the calls on one handle. It is empty in a moved-from Use, whose destructor then does nothing.
    Guard handle_lock_;
  };
  // Errors: not_found if the handle is unknown, has expired or has another owner; stale_handle; timeout.
  Result<Use> use(size_t owner, int64_t id, Deadline deadline);

  // Errors: not_found. A stale handle can be closed.
  Result<void> close(size_t owner, int64_t id);
  // Closes all handles of `owner`.
  void close_all(size_t owner);
  // Errors: not_found, stale_handle.
  Result<HandleInfo> info(size_t owner, int64_t id);
  Result<HandleInfo> renew(size_t owner, int64_t id, int64_t lease_s);
  std::vector<HandleInfo> list(size_t owner);

  // Marks the handles at and below `path` as stale. The caller holds lock_trees().
  void invalidate_below(PathView path);

  size_t size() const;
  uint64_t expired_total() const { return expired_total_.load(std::memory_order_relaxed); }
  uint64_t stale_total() const { return stale_total_.load(std::memory_order_relaxed); }

 private:
  struct Entry {
    HandleInfo info;
    size_t owner = 0;
    int64_t expires_monotonic_ns = 0;
    bool stale = false;
  };
  using Entries = std::map<int64_t, Entry>;

  void drop_expired() RAGFS_REQUIRES(mutex_);
  Result<Entry*> find(size_t owner, int64_t id) RAGFS_REQUIRES(mutex_);
  static void renew(Entry& entry);
  void finish_use(const HandleInfo& info);

  const size_t max_handles_;
  PathLockTable file_locks_;
  PathLockTable handle_locks_;  // keyed by "/ID"
  mutable Mutex mutex_;
  Entries entries_ RAGFS_GUARDED_BY(mutex_);
  int64_t next_id_ RAGFS_GUARDED_BY(mutex_) = 1;
  std::atomic<uint64_t> expired_total_{0};
  std::atomic<uint64_t> stale_total_{0};
};

}  // namespace ragfs::server
