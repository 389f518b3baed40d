// ProcessCache: the provider, recovery manager and coherence domain that all clients of one namespace share within a
// process.
//
// The first client opens it with its configuration. Later clients find it in a process-wide registry and join it, so
// they see each other's mutations. The last client to leave closes it. It exists even if the cache is disabled, because
// the last-writer record and the writer locks belong to the namespace (docs/design.md, sections 3.6 and 3.9).
// A client is one Instance, through its CacheLayer.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/recovery/hot_keys_file.h"
#include "ragfs/cache/recovery/recovery_manager.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// The properties of a backend that determine its writer lock (cache/recovery/identity_lock.h).
//
// A writer lock is exclusive or shared. An exclusive lock keeps other RAGFS processes from writing the backend, so hits
// need no revalidation. Several processes can hold a shared lock and write at the same time.
// A lock on an `enclosing` identity conflicts like a lock on the backend itself, because both cover the same files.
//
// There are no lock files. The lock is set with fcntl() on `directories`, on "/" and on the state directory, if any.
// The last two also serve backends that have no local directory, such as S3.
// An identity hash is hash64() of a backend identity.
struct BackendUse {
  std::string identity;                         // empty if the backend has none
  std::vector<uint64_t> enclosing;              // identity hashes of its parent directories or shorter S3 prefixes
  std::map<uint64_t, std::string> directories;  // local directories to lock, by identity hash
  // Set only for S3: the hash of the endpoint, bucket and prefix. The lock uses it instead of the identity hash.
  // Mounts of one prefix with different key encodings have different identities, but must use the same lock.
  std::optional<uint64_t> storage_hash;
  bool process_local = false;    // no other process can reach it
  bool cached = false;           // its mount wants the cache
  bool changes_outside = false;  // its mount sets `revalidate_ms`: external writers are expected
};

class ProcessCache {
  struct Private {};  // restricts construction to join()

 public:
  explicit ProcessCache(Private) {}
  // Joins the ProcessCache of the configured namespace, opening it if needed. Errors: config, for the provider, the
  // state directory, or settings that differ from the first client's; in strict mode, those of a provider that cannot
  // be started. In bypass mode, that failure only adds to `warnings`.
  static Result<std::shared_ptr<ProcessCache>> join(const Config& config, const std::vector<BackendUse>& backends,
                                                    std::shared_ptr<Log> log, std::vector<std::string>& warnings);
  // Does not close the cache. Unless the last client has called leave(), the next run sees an unclean shutdown.
  ~ProcessCache();
  ProcessCache(const ProcessCache&) = delete;
  ProcessCache& operator=(const ProcessCache&) = delete;

  struct BackendAccess {
    bool enabled = false;       // the mount may use the cache
    bool shared = false;        // other processes may write it and `revalidate_ms` is unset: revalidate every hit
    std::string lock_conflict;  // if another process holds the lock exclusively: a message that names that process
    std::string lock_problem;   // why the lock may not exclude other writers; empty if it is reliable
  };
  // Decides how a mount may use the cache. Takes the writer lock of `backend` if needed, and keeps it until the cache
  // closes. The first case that applies determines the result:
  // - `cached` is false, or the cache is off: not enabled. No lock is taken here; the first mutation takes one.
  // - The backend is `process_local` or has no identity: enabled, and no lock is needed.
  // - Another process holds the lock exclusively: not enabled, and `lock_conflict` is set. The mount is read-only.
  //   If the first client's join() finds the conflict, the whole cache is turned off. Other mounts that want the cache
  //   then get the same `lock_conflict`.
  // - `changes_outside` is set: enabled, with a shared lock. The mount revalidates entries by age.
  // - Only a shared lock is granted: enabled, and BackendAccess::shared is set. This happens if `cache.shared` is set,
  //   if another process holds a shared lock, or if other writers might not see the lock (`lock_problem`).
  // - Otherwise: enabled, with the exclusive lock. Hits need no backend call.
  // Errors: transient errors of IdentityLocks::acquire().
  Result<BackendAccess> acquire(const BackendUse& backend);

  // Removes one client. The last client drains fills, mutations and pending deletes, writes the clean marker and closes
  // the provider, each within a share of the deadline. Errors: those of writing the marker; those of the provider.
  Result<void> leave(Deadline deadline);

  // Seeds the hot keys (most read paths) of `backend` from the previous run, once. Returns false if there are none.
  bool restore_hot_keys(BackendDomain& backend);

  // False if the first client disabled the cache. Nothing is served from the cache then.
  bool with_cache() const { return with_cache_; }
  CoherenceDomain& domain() { return *domain_; }
  // Returns a pointer to the domain that keeps `owner` alive.
  static std::shared_ptr<CoherenceDomain> share_domain(const std::shared_ptr<ProcessCache>& owner) {
    return {owner, owner->domain_.get()};
  }
  RecoveryManager& recovery() { return *recovery_; }
  CacheProvider& provider() { return *provider_; }

 private:
  Result<void> open(const Config& config, const std::vector<BackendUse>& backends, std::vector<std::string>& warnings);
  // Sets provider_. Returns false if the provider is not reachable yet.
  // If the cache is disabled, or the provider cannot be created in bypass mode, installs a DisabledProvider and returns
  // true.
  Result<bool> start_provider(const Config& config, std::vector<std::string>& warnings);
  // Creates the state directory and returns its path, or "" if none is needed or the default is not usable.
  Result<std::string> state_directory(const Config& config, const std::vector<BackendUse>& backends,
                                      std::vector<std::string>& warnings) const;
  // Errors: config if a shared setting in `config` differs from the first client's.
  Result<void> check_joinable(const Config& config, std::vector<std::string>& warnings) const;
  Result<void> close(Deadline deadline);
  void save_hot_keys() const;

  std::string name_space_;
  // The next three members record the three reasons for which the cache can be off from the start.
  bool with_cache_ = false;    // the first client's configuration enables the cache
  bool off_ = false;           // the provider could not be created, so the cache stays off
  std::string lock_conflict_;  // the writer lock conflict that turned the cache off at start-up
  std::vector<std::pair<std::string, std::string>> settings_;  // shared by all clients, by key
  std::string state_dir_;                                      // "" = none
  std::shared_ptr<Log> log_;
  std::shared_ptr<CacheProvider> provider_;
  std::unique_ptr<RecoveryManager> recovery_;  // outlives the domain
  std::unique_ptr<CoherenceDomain> domain_;
  Mutex hot_keys_mutex_;
  std::vector<HotKeysOfBackend> saved_hot_keys_ RAGFS_GUARDED_BY(hot_keys_mutex_);  // not yet restored
};

}  // namespace ragfs
