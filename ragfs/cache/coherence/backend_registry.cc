#include "ragfs/cache/coherence/backend_registry.h"

#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"

namespace ragfs {

std::shared_ptr<BackendCacheState> BackendRegistry::get(std::string_view identity, bool process_local) {
  const uint64_t identity_hash = hash64(identity);
  const ForkSafeLock lock(mutex_);
  if (const auto found = entries_.find(identity_hash); found != entries_.end()) return found->second.backend;
  std::erase_if(entries_, [](const auto& each) {
    const Entry& entry = each.second;
    return entry.backend->process_local && entry.attachments == 0 && entry.backend.use_count() == 1;
  });
  return entries_[identity_hash].backend = std::make_shared<BackendCacheState>(identity_hash, process_local);
}

std::shared_ptr<Coordinator> BackendRegistry::make_coordinator(const BackendCacheState& backend,
                                                               const IdentityUse& use) const {
  CoordinatorOptions options;
  options.root = backend.object_id(PathView(), ObjectKind::subtree);
  if (use.make_coordinator) return use.make_coordinator(std::move(options));
  options.clock = &clock_;
  return std::make_shared<Coordinator>(nullptr, std::move(options));
}

std::shared_ptr<BackendCacheState> BackendRegistry::attach(std::string_view identity, const IdentityUse& use) {
  const std::shared_ptr<BackendCacheState> backend = get(identity, use.process_local);
  // Joining a log does I/O, so it must not happen under the mutex. If the first iteration finds no Coordinator, the
  // loop creates one without the mutex and tries again. If another mount has attached the identity in the meantime,
  // that mount's Coordinator is used and ours is discarded.
  for (std::shared_ptr<Coordinator> joined;; joined = make_coordinator(*backend, use)) {
    const ForkSafeLock lock(mutex_);
    Entry& entry = entries_.at(backend->identity_hash);
    if (entry.attachments == 0) {
      if (joined == nullptr) continue;
      backend->coordinator = std::move(joined);
      backend->shared.store(false);
    }
    if (use.shared) backend->shared.store(true);
    return add_attachment(entry);
  }
}

std::shared_ptr<BackendCacheState> BackendRegistry::add_attachment(Entry& entry) {
  ++entry.attachments;
  return {entry.backend.get(), [this](const BackendCacheState* backend) { detach(backend->identity_hash); }};
}

void BackendRegistry::detach(uint64_t identity_hash) {
  std::shared_ptr<Coordinator> last;  // destroyed after the lock is released
  const ForkSafeLock lock(mutex_);
  Entry& entry = entries_.at(identity_hash);
  if (--entry.attachments == 0) last = std::move(entry.backend->coordinator);
}

std::vector<std::shared_ptr<BackendCacheState>> BackendRegistry::attached() {
  std::vector<std::shared_ptr<BackendCacheState>> attached;
  const ForkSafeLock lock(mutex_);
  for (auto& [identity_hash, entry] : entries_) {
    if (entry.attachments > 0) attached.push_back(add_attachment(entry));
  }
  return attached;
}

std::vector<std::shared_ptr<BackendCacheState>> BackendRegistry::all() const {
  std::vector<std::shared_ptr<BackendCacheState>> all;
  const ForkSafeLock lock(mutex_);
  for (const auto& [identity_hash, entry] : entries_) all.push_back(entry.backend);
  return all;
}

void BackendRegistry::abandon_in_child() noexcept {
  const MutexLock lock(mutex_);
  for (const auto& [identity_hash, entry] : entries_) {
    if (entry.attachments > 0) entry.backend->coordinator->abandon_in_child();
  }
}

}  // namespace ragfs
