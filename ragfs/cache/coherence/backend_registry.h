// BackendRegistry: creates and finds the BackendDomain of each backend identity.
//
// An identity stays registered for the whole run, because its entries may still be in the provider. Only process-local
// identities are dropped after their last mount.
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
  // `resumed`: the state of the previous run, after a warm start.
  BackendRegistry(const KeySpace& keys, MutationTable& table, NegativeCache& negatives,
                  const std::optional<DomainState>& resumed);

  // Registers `identity` on first use. Later calls ignore `use`.
  std::shared_ptr<BackendDomain> get(std::string_view identity, const IdentityUse& use = {});
  // nullptr if no such identity is registered.
  std::shared_ptr<BackendDomain> find(uint64_t identity_hash) const;
  std::vector<std::shared_ptr<BackendDomain>> all() const;
  OverlappingRoots& roots() { return roots_; }

  // Adds to the clean marker's state the seed of the path hashes, and the identities whose entries stay valid.
  void save(DomainState& state) const;

 private:
  uint64_t choose_salt(uint64_t identity_hash, const IdentityUse& use) const;

  const KeySpace& keys_;
  const uint64_t seed_;
  const std::optional<std::vector<IdentitySalt>> resumed_salts_;
  mutable Mutex mutex_;
  std::map<uint64_t, std::shared_ptr<BackendDomain>> backends_ RAGFS_GUARDED_BY(mutex_);
  OverlappingRoots roots_;
};

}  // namespace ragfs
