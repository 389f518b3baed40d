// PendingTombstones: remembers deletes of disk records that are not yet in the DiskIndex, and rejects their insertion.
//
// A record enters the index only after its bucket has been written (BucketWriter) or read at start-up (DiskRecovery).
// A delete before that finds nothing to remove, and the later insertion would restore the deleted value.
// As in the DiskIndex, a record is identified by the hash of its key and by its generation.
//
// Both classes therefore open a Window before they decide which records are live. Deletes of the window's hashes are
// then remembered until all windows are closed. add() and insert_if_live() take the same lock, so a delete either finds
// the entry in the index or prevents its insertion.
//
// Deletes from before the window opened are handled separately. The writer skips records that are no longer in the
// OffloadQueue. Recovery passes the logged tombstones of earlier runs to add().
//
// If more than kMaxEntries hashes are deleted, every record counts as deleted until all windows are closed. This
// bounds the memory. It is safe, because rejecting a live record only causes a cache miss.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <list>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

class PendingTombstones {
 public:
  static constexpr size_t kMaxEntries = size_t{1} << 22;
  using HashSet = std::unordered_set<uint64_t>;

  class Window {
   public:
    // Covers only `hashes`. `oldest_generation` is the lowest generation among their records.
    Window(PendingTombstones& owner, HashSet hashes, uint64_t oldest_generation) : owner_(owner) {
      const MutexLock lock(owner_.mutex_);
      position_ = owner_.windows_.insert(owner_.windows_.end(), {std::move(hashes), oldest_generation, false});
    }
    // Covers all hashes.
    explicit Window(PendingTombstones& owner) : owner_(owner) {
      const MutexLock lock(owner_.mutex_);
      position_ = owner_.windows_.insert(owner_.windows_.end(), {{}, 0, true});
    }
    ~Window() {
      const MutexLock lock(owner_.mutex_);
      owner_.windows_.erase(position_);
      if (!owner_.windows_.empty()) return;
      owner_.deleted_.clear();
      owner_.overflowed_ = false;
    }
    Window(const Window&) = delete;
    Window& operator=(const Window&) = delete;

   private:
    friend class PendingTombstones;
    struct Scope {
      HashSet hashes;
      uint64_t oldest_generation = 0;
      bool all = false;
    };
    PendingTombstones& owner_;
    std::list<Scope>::iterator position_;
  };

  // Records a delete of `hash` up to and including `generation`. Must be called before the entry is removed from the
  // index. Returns true if an open window covers the hash. The record may then be in a bucket on disk, so the caller
  // must log a tombstone even if the index has no entry.
  bool add(uint64_t hash, uint64_t generation) {
    const MutexLock lock(mutex_);
    const auto covers = [&](const Window::Scope& scope) { return scope.all || scope.hashes.contains(hash); };
    if (std::none_of(windows_.begin(), windows_.end(), covers)) return false;
    if (deleted_.size() >= kMaxEntries && !deleted_.contains(hash)) {
      overflowed_ = true;
      return true;
    }
    uint64_t& highest = deleted_[hash];
    highest = std::max(highest, generation);
    return true;
  }

  bool is_deleted(uint64_t hash, uint64_t generation) {
    const MutexLock lock(mutex_);
    return is_deleted_locked(hash, generation);
  }

  // Calls `insert` under the lock unless the record was deleted. Returns true if `insert` ran and returned true.
  template <typename Insert>
  bool insert_if_live(uint64_t hash, uint64_t generation, Insert insert) {
    const MutexLock lock(mutex_);
    return !is_deleted_locked(hash, generation) && insert();
  }

  // The lowest generation in any open window: UINT64_MAX if there is none, and 0 during recovery. Compaction of the
  // tombstone log keeps the tombstones from this generation on, because they may apply to a bucket being written.
  uint64_t oldest_generation() const {
    const MutexLock lock(mutex_);
    uint64_t oldest = UINT64_MAX;
    for (const Window::Scope& scope : windows_) oldest = std::min(oldest, scope.oldest_generation);
    return oldest;
  }

 private:
  bool is_deleted_locked(uint64_t hash, uint64_t generation) RAGFS_REQUIRES(mutex_) {
    if (overflowed_) return true;
    const auto found = deleted_.find(hash);
    return found != deleted_.end() && found->second >= generation;
  }

  mutable Mutex mutex_;
  std::list<Window::Scope> windows_ RAGFS_GUARDED_BY(mutex_);
  std::unordered_map<uint64_t, uint64_t> deleted_ RAGFS_GUARDED_BY(mutex_);  // hash -> highest deleted generation
  bool overflowed_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs
