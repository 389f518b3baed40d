// ProcessCache: owns a provider and a CacheCore. All clients in a process that have equal cache settings share one
// ProcessCache, and thus its memory and connections. A client is the CacheManager of one Instance.
//
// Lifetime: the first client opens the ProcessCache. Later clients find it in a process-wide registry and join it. The
// last client to leave closes it, and the object is destroyed when no client or mount refers to it any more. It exists
// even if the cache is disabled, because mutations must still be announced to other processes.
//
// Thread-safety: all methods may be called from any thread. A child of fork() must not destroy its parent's
// ProcessCache, and may call only is_inherited() on it.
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
  // Joins the ProcessCache that has the settings of `config`, and opens it if necessary.
  // Errors: config, for the provider or the state directory. In strict mode, also the errors of a provider that cannot
  // be started; in bypass mode, such a failure only adds a message to `warnings`.
  static Result<std::shared_ptr<ProcessCache>> join(const Config& config, std::shared_ptr<Log> log,
                                                    std::vector<std::string>& warnings);
  ProcessCache(const ProcessCache&) = delete;
  ProcessCache& operator=(const ProcessCache&) = delete;

  // Removes one client. If it is the last client, this waits for running mutations and pending deletes, and then closes
  // the provider. Each of these steps gets a share of the time until `deadline`. Errors: those of the provider.
  Result<void> leave(Deadline deadline);

  // Returns the TreeWatch of `backend`, which must be a local directory and must be mounted. All mounts of one backend
  // identity share one TreeWatch.
  std::shared_ptr<TreeWatch> watch_of(const std::shared_ptr<Backend>& backend);
  // Returns the backend object through which all mounts with the identity of `backend` read their epoch record. If a
  // pointer from an earlier call for this identity still exists, the result is that earlier backend. Otherwise it is
  // `backend` itself.
  // Errors: config if the earlier backend and `backend` are different copies of a database, because their mounts would
  // wrongly share cache entries; the errors of the two backends.
  Result<std::shared_ptr<Backend>> claim_identity(const std::shared_ptr<Backend>& backend);
  // Call this for each cached backend. If the embedded provider's memory size is not configured, it starts with the
  // small default for local directories. This method raises that size if `backend` is neither a local directory nor in
  // memory. The size cannot be derived from the configuration, because OpenViking adds its mounts after the start.
  void size_memory_for(Backend& backend);
  // Gives `backend` the hot keys (the most frequently read paths) that the previous run has saved. Returns false if
  // there are none, or if they have already been restored.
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
  // True if some cache server of the provider answers a request for one of a few probe keys. Always false for a
  // provider with a single server.
  bool has_working_node(Deadline deadline);
  Result<void> close(Deadline deadline);
  void save_hot_keys() const;

  std::string registry_key_;
  bool caches_ = false;
  bool is_engine_ = false;
  // The number of the probe key that has_working_node() tries first. It stays the same while that key's server answers.
  std::atomic<uint32_t> probe_number_{0};
  std::string state_dir_;  // "" = none
  std::shared_ptr<Log> log_;
  std::shared_ptr<CacheProvider> provider_;
  // The memory tier of provider_, if that is the embedded provider and its size is not configured. Otherwise nullptr.
  MemoryTier* default_memory_ = nullptr;
  std::unique_ptr<CacheCore> core_;
  Mutex mutex_;
  std::vector<HotKeysOfBackend> saved_hot_keys_ RAGFS_GUARDED_BY(mutex_);  // not yet restored
  std::map<std::string, std::weak_ptr<TreeWatch>> watches_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, std::weak_ptr<Backend>> claims_ RAGFS_GUARDED_BY(mutex_);  // by identity
};

}  // namespace ragfs
