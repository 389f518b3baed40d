// RecoveryManager: keeps the cache coherent across restarts, provider failovers and competing writers.
//
// It handles one run of a writing process (docs/design.md, sections 3.6 and 3.9):
// 1. lock_backend() locks each cached backend against other writers (WriterLocks).
// 2. start() resumes the previous run's epoch or begins a new one (warm_start.h, EpochClaims).
// 3. attach() starts a thread that watches the epoch pointer (EpochMonitor).
// 4. admit() updates the last-writer record before the first mutation, so that no older clean marker can be used.
// 5. close() drains fills, mutations and deletes, and then writes the clean marker.
//
// The epoch pointer, the marker and the thread are needed only if the provider's entries survive a restart. They are
// not used with RecoveryConfig::shared, which revalidates every hit. The locks and the last-writer record are
// maintained even if the cache is off.
//
// If the epoch pointer shows another writer, this run is "superseded": it bypasses the cache until rejoin().
// epoch_monitor.h lists the stages of a run.
// Thread-safety: all methods may be called from any thread. Call start() and attach() once, in this order, before any
// method except lock_backend().
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/recovery/epoch_claims.h"
#include "ragfs/cache/recovery/epoch_monitor.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "ragfs/cache/recovery/recovery_config.h"
#include "ragfs/cache/recovery/step_lock.h"
#include "ragfs/cache/recovery/writer_locks.h"

namespace ragfs {

class RecoveryManager final : public EpochSource {
 public:
  // `config` must be valid. `files` and `clock` must outlive this object.
  RecoveryManager(RecoveryConfig config, std::shared_ptr<CacheProvider> provider,
                  PosixFiles& files = PosixFiles::system(), const Clock& clock = Clock::system());
  // Stops the thread and releases the locks. The domain must not be used afterwards.
  ~RecoveryManager() override;
  RecoveryManager(const RecoveryManager&) = delete;
  RecoveryManager& operator=(const RecoveryManager&) = delete;

  // Takes the writer lock of a backend that will be cached, and returns the kind that was granted. With the exclusive
  // lock, hits need no backend call. With a shared lock, the caller must revalidate every hit. The lock is shared if:
  // - `preferred` is shared, or RecoveryConfig::shared is set;
  // - another process holds a shared lock, which means that it writes the backend; or
  // - other writers might not see the lock, as on a network file system. `problem` then receives the reason.
  // Errors: read_only if another process holds the exclusive lock (the message names it; before attach(), this also
  // turns the cache off); transient errors of IdentityLocks::acquire().
  Result<LockKind> lock_backend(const LockedTree& tree, LockKind preferred = LockKind::exclusive,
                                std::string* problem = nullptr);
  // Returns the initial state for the domain. If the provider is unreachable, the cache starts bypassed.
  // Lock all initial backends first: a process that may not write must not overwrite the epoch pointer.
  DomainStart start(bool provider_reachable = true);
  // `domain` must have been built from the result of start().
  void attach(CoherenceDomain& domain);
  // True if the cache is disabled, or another process holds one of the initial backends.
  bool off() const { return config_.off || locked_out_.load(); }

  // These four methods implement EpochSource; see epoch_source.h.
  uint64_t next_epoch() override;
  void provider_reconnected() override { monitor_.on_provider_reconnected(); }
  Result<void> admit(const BackendDomain& backend) override;
  // A child of fork() cannot invalidate its parent's cache, so it may write only if that cache is disabled or closed.
  // It then acts as a separate writer and takes its own lock.
  Result<void> admit_in_child(const BackendDomain& backend) const override;

  // Invalidates all entries and waits for the next epoch. Errors: unavailable (off, superseded or closed), timeout.
  Result<void> new_epoch(Deadline deadline);
  // Reactivates the cache after another writer was detected. Errors: unavailable (off or closed), timeout.
  Result<void> rejoin(Deadline deadline);
  // Returns true if the clean marker was written. Later reads and mutations bypass the cache. Idempotent.
  Result<bool> close(Deadline deadline);
  // Call this before destroying the domain without close().
  void stop_thread();

  RecoveryStatus report() const { return monitor_.status(); }
  // For tests: the run ID in the epoch pointer, or 0 if the last claim failed.
  uint64_t run_id();
  void check_now();  // for tests: runs one iteration of the background thread

 private:
  bool uses_epoch_pointer() const { return config_.persistent_entries && !config_.shared && !off(); }
  // Makes the next mutation of each backend call admit() again. Requires steps_.
  void revoke_admissions();
  Result<bool> write_marker(Deadline deadline);
  std::string unavailable_reason(RecoveryStage stage) const;

  const RecoveryConfig config_;
  const std::shared_ptr<CacheProvider> provider_;
  const StateDir state_dir_;
  CoherenceDomain* domain_ = nullptr;

  StepLock steps_;  // serializes the recovery steps, which may do I/O; guards the next three members
  LastWriterFile last_writer_;
  WriterLocks locks_;
  EpochClaims claims_;

  std::atomic<bool> locked_out_{false};  // another process held one of the initial backends
  std::atomic<bool> in_child_{false};
  std::atomic<bool> closed_{false};  // for a child of fork(), which cannot lock the monitor's mutex
  std::unique_ptr<ForkGuard> fork_guard_;
  EpochMonitor monitor_;  // last, because its thread uses the other members
};

}  // namespace ragfs
