#include "ragfs/cache/coherence/backend_registry.h"

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

BackendRegistry::BackendRegistry(const KeySpace& keys, MutationTable& table, NegativeCache& negatives,
                                 const std::optional<DomainState>& resumed)
    : keys_(keys),
      seed_(resumed ? resumed->seed : random_u64()),
      resumed_salts_(resumed ? std::optional(resumed->identities) : std::nullopt),
      roots_([&table, &negatives](const BackendDomain& backend) {  // invalidates all entries of `backend`
        table.record_now(RecordPath(backend.seeds, PathView()), ObjectKind::subtree);
        negatives.clear();
      }) {}

// An entry is valid only if it carries the epoch XOR its identity's salt, so a new salt forces revalidation of all
// earlier entries. After a warm start the epoch is unchanged, and only the identities that the previous run saved keep
// their salt. After a cold start the epoch is new, so 0 is enough. A process-local identity gets a random salt even
// then: get() may drop it and register it again within one epoch. `| 1` keeps a random salt from being 0.
uint64_t BackendRegistry::choose_salt(uint64_t identity_hash, const IdentityUse& use) const {
  const bool revalidates = use.verify_earlier_runs && rule_enabled(Rule::kWarmVerify);
  if (resumed_salts_ && !revalidates) {
    for (const IdentitySalt& listed : *resumed_salts_) {
      if (listed.identity_hash == identity_hash) return listed.salt;
    }
  }
  const bool distrusts = resumed_salts_ && (revalidates || rule_enabled(Rule::kMarkerIdentities));
  return distrusts || use.process_local ? random_u64() | 1 : 0;
}

std::shared_ptr<BackendDomain> BackendRegistry::get(std::string_view identity, const IdentityUse& use) {
  const uint64_t identity_hash = hash64(identity);
  ForkSafeLock lock(mutex_);
  if (const auto found = backends_.find(identity_hash); found != backends_.end()) return found->second;
  std::erase_if(backends_,
                [](const auto& each) { return each.second->use.process_local && each.second.use_count() == 1; });
  const uint64_t salt = choose_salt(identity_hash, use);
  // Entries are written with `write_salt` and validated with `salt`. If other processes write the backend too, the two
  // differ on purpose: every entry then appears to be of another epoch, and is revalidated before each use.
  const uint64_t write_salt = use.shared && rule_enabled(Rule::kSharedVerifies) ? random_u64() | 1 : salt;
  const PathSeeds seeds{.root_id = hash64(identity, seed_), .text = keys_.text_seed(identity_hash)};
  auto backend = std::make_shared<BackendDomain>(identity_hash, seeds, salt, write_salt, use);
  backends_.emplace(identity_hash, backend);
  return backend;
}

std::shared_ptr<BackendDomain> BackendRegistry::find(uint64_t identity_hash) const {
  ForkSafeLock lock(mutex_);
  const auto found = backends_.find(identity_hash);
  return found == backends_.end() ? nullptr : found->second;
}

std::vector<std::shared_ptr<BackendDomain>> BackendRegistry::all() const {
  std::vector<std::shared_ptr<BackendDomain>> all;
  ForkSafeLock lock(mutex_);
  for (const auto& [identity_hash, backend] : backends_) all.push_back(backend);
  return all;
}

void BackendRegistry::save(DomainState& state) const {
  state.seed = seed_;
  ForkSafeLock lock(mutex_);
  for (const auto& [identity_hash, backend] : backends_) {
    // The next run serves the entries of a saved identity without revalidation. So an identity is omitted if this run
    // did not cache it, or if an overlapping identity or another process may have changed its files.
    if (backend->cached.load() && backend->saw_all_mutations.load() && !backend->use.shared) {
      state.identities.push_back({identity_hash, backend->salt});
    }
  }
}

}  // namespace ragfs
