// BackendRegistry: maps each backend identity to its BackendDomain, the coherence state that all its mounts share.
//
// An identity stays registered for the whole run, because its entries may still be in the provider. The exception is a
// process-local identity, whose data is in this process's memory (such as memfs). If only the registry still references
// it, get() drops it when it registers the next identity.
//
// The registry also chooses each identity's salt, a number that is XORed into the epoch of the identity's entries.
// A new salt acts as a new epoch for that identity alone.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/backend_domain.h"
#include "ragfs/cache/coherence/domain_state.h"
#include "ragfs/cache/coherence/mutation_table.h"
#include "ragfs/cache/coherence/overlapping_roots.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/cache/negative_cache.h"

namespace ragfs {

class BackendRegistry {
 public:
  // `resumed`: the state of the previous run, after a warm start. `keys`, `table` and `negatives` must outlive this
  // object. The last two are used to invalidate the entries of overlapping identities.
  BackendRegistry(const KeySpace& keys, MutationTable& table, NegativeCache& negatives,
                  const std::optional<DomainState>& resumed);

  // Returns the state of `identity`, and registers it if it is new. `use` holds the mount's settings that apply to the
  // whole identity. It is ignored if the identity is already registered.
  std::shared_ptr<BackendDomain> get(std::string_view identity, const IdentityUse& use = {});
  // nullptr if no such identity is registered.
  std::shared_ptr<BackendDomain> find(uint64_t identity_hash) const;
  std::vector<std::shared_ptr<BackendDomain>> all() const;
  // Tracks the mounted identities whose directories contain one another.
  OverlappingRoots& roots() { return roots_; }

  // Adds to the clean marker's state the seed of the path hashes, and the identities whose entries stay valid.
  void save(DomainState& state) const;

 private:
  // Returns BackendDomain::salt for a new identity. Entries stored with another salt must be revalidated before use.
  uint64_t choose_salt(uint64_t identity_hash, const IdentityUse& use) const;

  const KeySpace& keys_;
  const uint64_t seed_;  // of the path hashes; kept at a warm start, because the saved records are identified by them
  const std::optional<std::vector<IdentitySalt>> resumed_salts_;  // set only after a warm start
  mutable Mutex mutex_;
  std::map<uint64_t, std::shared_ptr<BackendDomain>> backends_ RAGFS_GUARDED_BY(mutex_);
  OverlappingRoots roots_;
};

}  // namespace ragfs
