// BackendRegistry: maps each backend identity to its BackendCacheState, the coherence state that all its mounts share.
//
// An identity is "attached" while a pointer from attach() or attached() exists, normally because it is mounted. It has
// a Coordinator only during that time, so that an unmounted backend holds no locks and no thread. Afterwards the
// identity stays registered, in order to keep its list of the most frequently read paths. The exception is a backend
// whose data is lost at the unmount, such as memfs. Once unused, it is dropped when a new identity is registered.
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
  // `clock` must outlive this object. It is used only by the Coordinators whose log is private to this process.
  explicit BackendRegistry(const Clock& clock) : clock_(clock) {}

  // Returns the state of `identity` with a Coordinator, and joins its invalidation log if necessary. The identity stays
  // "attached", that is, keeps its Coordinator, for as long as the returned pointer exists. That pointer must not
  // outlive the registry.
  std::shared_ptr<BackendCacheState> attach(std::string_view identity, const IdentityUse& use);
  // Returns the identities that have a Coordinator, normally because they are mounted. Each returned pointer keeps that
  // Coordinator alive, and must not outlive the registry.
  std::vector<std::shared_ptr<BackendCacheState>> attached();

  // Unlike attach(), get() and all() do not create a Coordinator or keep it alive, so their results may have none.
  // get() registers the identity if it is new.
  std::shared_ptr<BackendCacheState> get(std::string_view identity, bool process_local = false);
  std::vector<std::shared_ptr<BackendCacheState>> all() const;

  // Call this in a child of fork(). It releases the child's inherited references to the locks of the parent's
  // Coordinators.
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
