// BackendCacheState: the coherence state of one backend identity, shared by all its mounts. CachePath: a path in it.
//
// If the directory of one client contains that of another, they have separate identities and logs. Presence locks then
// make them revalidate their hits (ragfs/coordination).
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

// How a mount uses its backend identity.
struct IdentityUse {
  bool shared = false;         // other programs write it too, so every hit is revalidated
  bool process_local = false;  // its data ends with its last mount, as that of memfs does
  // Called with `root` set, if the identity has no other mount. Empty = a Coordinator with a private ring.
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

  const uint64_t identity_hash;  // stable across runs; part of keys and envelopes
  // Negative entries do not store their path. A secret seed keeps users from constructing paths with equal hashes.
  const uint64_t absence_seed = random_u64();
  const bool process_local;
  // Set, and constant, while the identity is attached (BackendRegistry::attach()).
  std::shared_ptr<Coordinator> coordinator;
  std::atomic<bool> shared{false};  // some mount has IdentityUse::shared
  std::atomic<bool> cached{false};  // some mount has started with the cache enabled
  // Serializes this process's conflicting mutations, so that each can store its value (mutation.h). These locks are
  // internal to the cache and independent of the users' path locks.
  PathLockTable mutation_locks;
  OwnWrites own_writes;  // distinguishes this process's writes from outside changes
  HotKeys hot;           // the most frequently read entries, for warming the cache
};

// A path of one call. Its text must outlive this object. All methods need the identity to be attached.
class CachePath {
 public:
  // A path outside a mount. It can be compared with the log, but not looked up.
  CachePath(const BackendCacheState& backend_in, PathView path_in) : backend(&backend_in), path(path_in) {}
  CachePath(const BackendCacheState& backend_in, PathView path_in, const AgePolicy& ages_in,
            Confirmations& confirmations_in, ScanListener* scanner_in)
      : backend(&backend_in), path(path_in), ages(&ages_in), confirmations(&confirmations_in), scanner(scanner_in) {}

  // True if the view shows every write that was acknowledged before this call began, so that it can validate entries.
  // Otherwise only the backend can. Only make_current() waits for I/O: it may renew leases and poll the log. It
  // does so at most once per CachePath, because a lease also covers all earlier moments.
  bool is_current() const noexcept { return !is_shared() && backend->coordinator->is_current(); }
  bool try_make_current() const { return !is_shared() && backend->coordinator->try_make_current(); }
  bool make_current(Deadline deadline) const {
    if (!renewal_) renewal_ = renew_leases(deadline);
    return renewal_->is_current;
  }
  // True if make_current() had to read the epoch record.
  bool waited_for_lease() const { return renewal_ && renewal_->waited; }
  // Takes the result of make_current() from another path of the same call and identity.
  void make_current_like(const CachePath& other) const { renewal_ = other.renewal_; }
  const LogView& view() const { return backend->coordinator->view(); }

  // What the view knows about content with this stamp, according to different records:
  // - that of the path's file entry or listing;
  Validity check_own(ObjectKind kind, Stamp stamp) const { return view().check(backend->object_id(path, kind), stamp); }
  // - those of the subtrees at and above the path;
  Validity check_subtrees(Stamp stamp) const;
  // - all that cover one entry;
  Validity check_entry(ObjectKind kind, Stamp stamp) const;
  // - all that cover the path, for results such as not_found, which change when it becomes a file or a directory.
  Validity check_path(Stamp stamp) const;

  uint64_t absence_id() const { return hash64(path.text(), backend->absence_seed); }

  const BackendCacheState* backend;
  PathView path;  // relative to the backend's root
  // These belong to the mount.
  const AgePolicy* ages = nullptr;
  Confirmations* confirmations = nullptr;
  ScanListener* scanner = nullptr;  // nullptr unless it scans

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
