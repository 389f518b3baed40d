// ProcessCache: the provider and the CacheCore that the clients of a process share if their settings are equal.
//
// The first client opens it. Later clients find it in a process-wide registry and join it, so that they share its
// memory and connections. The last client to leave closes it. It exists even if the cache is disabled, because
// mutations must still be announced to other processes. A client is one Instance, through its CacheManager. A child of
// fork() must not destroy its parent's object, and may call only is_inherited(). Thread-safety: all methods may be
// called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/prefetch/hot_keys_file.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

class Backend;
class MemoryTier;
class TreeWatch;

class ProcessCache : public std::enable_shared_from_this<ProcessCache> {
  struct Private {};  // restricts construction to join()

 public:
  explicit ProcessCache(Private) {}
  // Joins the ProcessCache with the settings of `config`, opening it if needed. Errors: config, for the provider or the
  // state directory; in strict mode, those of a provider that cannot be started. In bypass mode, that failure only adds
  // to `warnings`.
  static Result<std::shared_ptr<ProcessCache>> join(const Config& config, std::shared_ptr<Log> log,
                                                    std::vector<std::string>& warnings);
  ProcessCache(const ProcessCache&) = delete;
  ProcessCache& operator=(const ProcessCache&) = delete;

  // Removes one client. The last client waits for mutations and pending deletes and closes the provider, each within a
  // share of the deadline. Errors: those of the provider.
  Result<void> leave(Deadline deadline);

  // Returns the watch of `backend`, which must have a local root and be mounted. Mounts of one identity share it.
  std::shared_ptr<TreeWatch> watch_of(const std::shared_ptr<Backend>& backend);
  // Returns the backend from which all mounts with the identity of `backend` read their epoch record. That is `backend`
  // itself, unless an earlier result still exists. Errors: config if the two are different copies of a database, whose
  // mounts would share their entries; those of the backends.
  Result<std::shared_ptr<Backend>> claim_identity(const std::shared_ptr<Backend>& backend);
  // Raises the embedded provider's default memory from the size for local disks, unless the cached `backend` is local.
  // OpenViking adds its mounts after the start, so the size cannot be derived from the configuration.
  void size_memory_for(Backend& backend);
  // Seeds the hot keys (most read paths) of `backend` from the previous run, once. Returns false if there are none.
  bool restore_hot_keys(BackendCacheState& backend);

  // False if the cache is disabled, or if its provider could not be created.
  bool caches() const { return caches_; }
  bool is_inherited() const { return core_->in_child(); }
  CacheCore& core() { return *core_; }
  // The result keeps this object alive.
  std::shared_ptr<CacheCore> share_core() { return {shared_from_this(), core_.get()}; }
  CacheProvider& provider() { return *provider_; }

  // Checks all nodes of the provider. `deadline` must be finite.
  // Errors: those of CacheProvider::health(), with Effect::partial if another node works.
  Result<void> check_health(Deadline deadline);

 private:
  Result<void> open(const Config& config, std::vector<std::string>& warnings);
  // Sets provider_. If it cannot be created in bypass mode, installs a DisabledProvider and clears caches_.
  Result<void> start_provider(const Config& config, std::vector<std::string>& warnings);
  // Tries a few keys. Always false for a provider with a single node.
  bool has_working_node(Deadline deadline);
  Result<void> close(Deadline deadline);
  void save_hot_keys() const;

  std::string registry_key_;
  bool caches_ = false;
  bool is_engine_ = false;
  std::atomic<uint32_t> probe_number_{0};  // of the key that has_working_node() tries first; kept while it works
  std::string state_dir_;                  // "" = none
  std::shared_ptr<Log> log_;
  std::shared_ptr<CacheProvider> provider_;
  MemoryTier* default_memory_ = nullptr;  // of provider_, if it is embedded and its size is not configured
  std::unique_ptr<CacheCore> core_;
  Mutex mutex_;
  std::vector<HotKeysOfBackend> saved_hot_keys_ RAGFS_GUARDED_BY(mutex_);  // not yet restored
  std::map<std::string, std::weak_ptr<TreeWatch>> watches_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, std::weak_ptr<Backend>> claims_ RAGFS_GUARDED_BY(mutex_);  // by identity
};

}  // namespace ragfs
