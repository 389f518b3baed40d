// BackendDomain: the coherence state of one backend identity, shared by all its mounts. CachePath: a path in it.
//
// The directory of one mount can contain that of another. If both mounts are in one configuration, they share the outer
// identity, and the inner mount is "nested" (nested_roots.h). If they belong to independent clients of this process,
// each has its own identity, and the two identities "overlap" (overlapping_roots.h).
//
// Thread-safety: a BackendDomain may be used from any thread. A CachePath belongs to one call.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/cache/coherence/nested_roots.h"
#include "ragfs/cache/coherence/path_trail.h"
#include "ragfs/cache/prefetch/hot_keys.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs {

// How a backend identity is used. Its first mount decides.
struct IdentityUse {
  bool verify_earlier_runs = false;  // `warm: verify`: revalidate entries of earlier runs, even after a warm start
  bool shared = false;               // other processes write it too, so every hit is revalidated
  bool process_local = false;        // unreachable for other processes: no writer lock, no last-writer record
  // Identity hashes of the parent directories or shorter S3 prefixes, whether or not they are mounted. They are used to
  // detect overlaps, and to make the writer lock conflict with the locks on those trees.
  std::vector<uint64_t> enclosing;
  // The local directories on which the writer lock is taken (recovery/identity_lock.h), by identity hash.
  std::map<uint64_t, std::string> directories;
  // Set if other identities can show the same stored objects under other paths, as S3 mounts with different key
  // encodings do. It is equal for all of them, and replaces the identity hash in writer locks and overlap checks.
  std::optional<uint64_t> storage_hash;
};

struct BackendDomain {
  BackendDomain(uint64_t identity_hash_in, PathSeeds seeds_in, uint64_t salt_in, uint64_t write_salt_in,
                IdentityUse use_in)
      : identity_hash(identity_hash_in),
        seeds(seeds_in),
        salt(salt_in),
        write_salt(write_salt_in),
        use(std::move(use_in)) {}

  uint64_t storage_hash() const { return use.storage_hash.value_or(identity_hash); }

  const uint64_t identity_hash;  // stable across runs; part of keys and envelopes
  const PathSeeds seeds;         // for hashing paths to the IDs under which their records are stored
  // A salt changes the effective epoch of this identity alone. Entries are valid if they carry the epoch XOR `salt`,
  // and are written with the epoch XOR `write_salt`. The two differ if `use.shared` is set. Every entry then appears to
  // be of another epoch, so it is revalidated before each use.
  const uint64_t salt;
  const uint64_t write_salt;
  // The number of mounted identities that overlap this one. Reads bypass the cache while it is above 0.
  std::atomic<uint32_t> overlaps{0};
  const IdentityUse use;
  // The MutationGate generation in which EpochSource::admit() last succeeded for this identity. Mutations skip admit()
  // while that generation is current. MutationGate::close() starts a new one.
  std::atomic<uint64_t> admitted{0};
  // A clean shutdown saves `salt` only if both flags are true and `use.shared` is not set (BackendRegistry::save()).
  // The next run needs that salt to accept this run's entries as valid.
  std::atomic<bool> cached{false};            // some mount of this identity started with the cache enabled
  std::atomic<bool> saw_all_mutations{true};  // false once files may have changed through an overlapping identity
  // Serializes conflicting mutations, so that their puts reach the provider in the order of their backend writes
  // (mutation.h). These locks are internal to the cache and independent of the users' path locks.
  PathLockTable mutation_locks;
  NestedRoots nested;  // mounts whose root is a subdirectory of this identity
  HotKeys hot;         // the most frequently read entries, for warming the cache
};

// The text of the path must outlive this object.
class CachePath {
 public:
  CachePath(const BackendDomain& backend_in, PathView path_in) : backend(&backend_in), path(path_in) {}

  // The hashed IDs of the path and its ancestors. Computed on first use, because most hits do not need them.
  const PathTrail& trail() const {
    if (!trail_) trail_.emplace(backend->seeds, path);
    return *trail_;
  }

  const BackendDomain* backend;
  PathView path;  // relative to the identity's root

 private:
  mutable std::optional<PathTrail> trail_;
};

}  // namespace ragfs
