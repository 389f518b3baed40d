// BackendCacheState: holds the cache's state for one backend identity, which all mounts of that identity in one
// CacheCore share. Its main part is the Coordinator of the identity's invalidation log. CachePath, also in this file,
// is a path within such a backend, and compares stamps with that log.
//
// Lifetime: the BackendRegistry creates it for the first mount of the identity, and keeps it until the CacheCore is
// destroyed. Only the state of a process-local backend, such as memfs, may be dropped earlier, once it is unused. The
// Coordinator exists only while the identity is "attached", which normally means mounted (backend_registry.h).
//
// If the root directory of one client contains the root of another client, the two have separate identities and logs.
// They then detect each other through presence locks, by which each process announces its root directory, and
// revalidate their hits (ragfs/coordination).
//
// Thread-safety: a BackendCacheState may be used from any thread. A CachePath belongs to one call.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "ragfs/base/random.h"
#include "ragfs/cache/coherence/own_writes.h"
#include "ragfs/cache/coherence/scan_listener.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/cache/stats/hot_keys.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/rules.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs {

class AgePolicy;
class Confirmations;
class HardLinkCheck;

// How a mount uses its backend identity.
struct IdentityUse {
  bool shared = false;         // other programs write the backend too, so every hit is revalidated
  bool process_local = false;  // the backend's data is lost when its last mount ends, as in memfs
  // Creates the identity's Coordinator from options in which `root` is already set. It is called only if the identity
  // has no other mount. If it is empty, the Coordinator gets a log that is private to this process.
  std::function<std::shared_ptr<Coordinator>(CoordinatorOptions)> make_coordinator = {};
};

// The name of an object in the invalidation log, given its KeySpace::key_hash().
constexpr ObjectId object_id_of(uint64_t key_hash, ObjectKind kind) {
  return kind == ObjectKind::subtree ? key_hash | 1 : key_hash & ~uint64_t{1};
}

struct BackendCacheState {
  BackendCacheState(uint64_t identity_hash_in, bool process_local_in)
      : identity_hash(identity_hash_in), process_local(process_local_in) {}

  ObjectId object_id(PathView path, ObjectKind kind) const {
    return object_id_of(KeySpace::key_hash(kind, identity_hash, path), kind);
  }

  // A hash of the backend identity that is stable across runs. Each entry's key depends on it, and each entry's header
  // contains it.
  const uint64_t identity_hash;
  // The seed of the path hash CachePath::absence_id(). The negative cache stores only that hash and not the path, so
  // the seed is secret. Otherwise users could construct two paths with the same hash.
  const uint64_t absence_seed = random_u64();
  const bool process_local;
  // Non-null and unchanged while a pointer from BackendRegistry::attach() exists, normally because the identity is
  // mounted.
  std::shared_ptr<Coordinator> coordinator;
  std::atomic<bool> shared{false};  // true if a mount has declared that other programs write the backend too
  std::atomic<bool> cached{false};  // some mount has started with the cache enabled
  // Serializes the conflicting mutations of this process, so that each write can store its content in the cache
  // (mutation.h). These locks are internal to the cache and independent of the users' path locks.
  PathLockTable mutation_locks;
  OwnWrites own_writes;  // distinguishes this process's writes from outside changes
  HotKeys hot;           // the most frequently read entries, for warming the cache
};

// A path within a backend, for the duration of one file system call. The text of the path must outlive this object. All
// methods require that the backend identity has a Coordinator, as it does while it is mounted.
class CachePath {
 public:
  // Creates a path that belongs to no mount. It can compare stamps with the log, but cannot be used to look up entries.
  CachePath(const BackendCacheState& backend_in, PathView path_in) : backend(&backend_in), path(path_in) {}
  CachePath(const BackendCacheState& backend_in, PathView path_in, const AgePolicy& ages_in,
            Confirmations& confirmations_in, ScanListener* scanner_in, HardLinkCheck* hard_links_in)
      : backend(&backend_in),
        path(path_in),
        ages(&ages_in),
        confirmations(&confirmations_in),
        scanner(scanner_in),
        hard_links(hard_links_in) {}

  // These three methods return true if this process's view of the log shows every write that was acknowledged before
  // the file system call began. The view can then validate entries; otherwise only the backend can.
  // Only make_current() waits for I/O, because it may renew leases and poll the log. It does so at most once per
  // CachePath: a view that was current at any time after the start of the call is sufficient for the whole call.
  bool is_current() const noexcept { return !is_shared() && backend->coordinator->is_current(); }
  bool try_make_current() const { return !is_shared() && backend->coordinator->try_make_current(); }
  bool make_current(Deadline deadline) const {
    if (!renewal_) renewal_ = renew_leases(deadline);
    return renewal_->is_current;
  }
  // True if make_current() had to wait for a backend request. That request reads the epoch record, which is stored in
  // the backend and says which invalidation log all processes must use.
  bool waited_for_lease() const { return renewal_ && renewal_->waited; }
  // Makes make_current() return false instead of waiting for the epoch record, which is then read in the background.
  // This is for a call that must ask the backend anyway, and would otherwise need two round trips.
  void skip_lease_wait() const;
  // Copies the result of an earlier `other.make_current()`, so that make_current() of this object returns that result
  // instead of renewing the leases again. `other` must belong to the same file system call and backend identity.
  void make_current_like(const CachePath& other) const { renewal_ = other.renewal_; }
  const LogView& view() const { return backend->coordinator->view(); }

  // The four check_*() methods return the validity of content with `stamp` according to the view of the log. The view
  // has one record of the last change for each file, listing and subtree, and the methods differ in the records that
  // they use. If the mark of a lock rejects the content, that mark stays in effect for it after the lock has ended
  // (lock_mark.h).
  //
  // check_own() uses only the record of the object of this `kind` at the path.
  Validity check_own(ObjectKind kind, Stamp stamp) const;
  // Compares `stamp` with the last logged changes of the subtrees at and above the path. `entry` is as in
  // LogView::check().
  Validity check_subtrees(Stamp stamp, ObjectId entry = LockMarkTable::kNoEntry) const;
  // Compares `stamp` with all logged changes that invalidate one entry: those of the object of this `kind` at the path,
  // and those of the subtrees at and above the path.
  Validity check_entry(ObjectKind kind, Stamp stamp) const;
  // Compares `stamp` with the logged changes of the path as a file, as a listing, and of the subtrees at and above it.
  // This is for results such as not_found, which change when the path becomes either a file or a directory.
  Validity check_path(Stamp stamp) const;
  // True if check_path() would return `valid` without the marks of locks. Such content can become valid again when a
  // lock ends, so it must still be compared with the backend's replies.
  bool is_valid_without_locks(Stamp stamp) const;

  uint64_t absence_id() const { return hash64(path.text(), backend->absence_seed); }

  const BackendCacheState* backend;
  PathView path;  // relative to the backend's root
  // These four point to objects of the mount. They are nullptr if the path belongs to no mount.
  const AgePolicy* ages = nullptr;
  Confirmations* confirmations = nullptr;
  ScanListener* scanner = nullptr;      // also nullptr if the mount does not scan, or scans cannot help the call
  HardLinkCheck* hard_links = nullptr;  // also nullptr unless the mount is a watched local directory

 private:
  struct Renewal {
    bool is_current = false;
    bool waited = false;
  };

  Renewal renew_leases(Deadline deadline) const;
  bool is_shared() const {
    return backend->shared.load(std::memory_order_relaxed) && rule_enabled(Rule::kSharedVerifies);
  }

  mutable std::optional<Renewal> renewal_;
};

}  // namespace ragfs
