// BackendRegistry: maps each backend identity to its BackendCacheState, the coherence state that all its mounts share.
//
// An identity has a Coordinator only while it is attached, so that an unmounted tree holds no locks and no thread. It
// stays registered afterwards, for its hot keys. An unused process-local identity is dropped when another is added.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/backend_cache_state.h"

namespace ragfs {

class BackendRegistry {
 public:
  // `clock` must outlive this object. It is for private rings.
  explicit BackendRegistry(const Clock& clock) : clock_(clock) {}

  // Returns the state of `identity` with a Coordinator, and joins the tree's log if necessary. The identity stays
  // attached while the result exists, which must not outlive this object.
  std::shared_ptr<BackendCacheState> attach(std::string_view identity, const IdentityUse& use);
  // The attached identities. The same holds for each element.
  std::vector<std::shared_ptr<BackendCacheState>> attached();

  // The results of these two need not have a Coordinator. get() registers the identity if it is new.
  std::shared_ptr<BackendCacheState> get(std::string_view identity, bool process_local = false);
  std::vector<std::shared_ptr<BackendCacheState>> all() const;

  // For a child of fork(): releases the child's share of the parent's locks.
  void abandon_in_child() noexcept;

 private:
  struct Entry {
    std::shared_ptr<BackendCacheState> backend;
    size_t attachments = 0;
  };

  std::shared_ptr<Coordinator> make_coordinator(const BackendCacheState& backend, const IdentityUse& use) const;
  std::shared_ptr<BackendCacheState> add_attachment(Entry& entry) RAGFS_REQUIRES(mutex_);
  void detach(uint64_t identity_hash);

  const Clock& clock_;
  mutable Mutex mutex_;
  std::map<uint64_t, Entry> entries_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
