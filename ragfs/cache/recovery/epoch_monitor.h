// EpochMonitor: obtains an epoch for a CoherenceDomain, and checks in a background thread that it is still valid.
//
// The epoch pointer is a key in the provider that names the epoch and the run that claimed it. If it shows an earlier
// successful claim, the provider has rolled back and may have lost invalidations. If another process wrote it after
// this one started, there is a second writer. If it is missing or damaged, the epoch is still valid and the pointer is
// written again. See PointerState in epoch_claims.h. The cache is used only in the stage `active`:
//
//   bypassed   -> active       a claim succeeded. Except at the start, the epoch is always a new one.
//   active     -> bypassed     the epoch ended: provider failover or rollback, a lost invalidation, or the
//                              command `ragfs cache new-epoch`
//   any        -> superseded   the epoch pointer shows another writer
//   superseded -> bypassed     request_rejoin()
//   any        -> closed       RecoveryManager::close()
//
// While bypassed, the thread retries with exponential backoff. While active, it reads the epoch pointer every
// `pointer_check_ms` and after each provider outage.
// Thread-safety: all methods may be called from any thread. Call claim_at_start() and start_thread() at most once, in
// this order. The StepLock serializes recovery steps, which do I/O. It must not be acquired while mutex_ is held.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/recovery/epoch_claims.h"
#include "ragfs/cache/recovery/step_lock.h"

namespace ragfs {

class CoherenceDomain;

enum class RecoveryStage : uint8_t { bypassed, active, superseded, closed };
std::string_view stage_name(RecoveryStage stage);

struct RecoveryStatus {
  RecoveryStage stage = RecoveryStage::bypassed;
  bool warm = false;    // this run resumed the previous run's epoch
  uint64_t claims = 0;  // successful writes of the epoch pointer
  uint64_t claims_failed = 0;
  uint64_t rewritten = 0;  // times that the epoch pointer had to be written again (PointerState::lost)
  std::string reason;      // why the cache is bypassed or superseded
};

struct ClaimedEpoch {
  uint64_t epoch = 0;
  std::string incarnation;             // of the provider
  std::optional<DomainState> resumed;  // set for a warm start
};

class EpochMonitor {
 public:
  // All arguments must outlive this object.
  EpochMonitor(const RecoveryConfig& config, EpochClaims& claims, StepLock& steps)
      : config_(config), claims_(claims), steps_(steps) {}
  // Call stop_thread() or detach_thread() first.
  ~EpochMonitor() = default;
  EpochMonitor(const EpochMonitor&) = delete;
  EpochMonitor& operator=(const EpochMonitor&) = delete;

  // Claims the previous run's epoch or a new one. Returns nullopt if all attempts fail. Requires the StepLock.
  std::optional<ClaimedEpoch> claim_at_start();
  // `domain` must stay valid until stop_thread().
  void start_thread(CoherenceDomain& domain);
  void stop_thread();
  // For a child of fork(), where the thread does not exist.
  void detach_thread();

  // Runs one iteration of the thread. Acquires the StepLock.
  void check(CoherenceDomain& domain);
  // Call it after the other writer has stopped. Its run ID in the epoch pointer no longer counts as a second writer, so
  // the thread can claim a new epoch. Requires the StepLock.
  void request_rejoin();
  // Both wake the thread, and do not block.
  void on_epoch_ended();
  void on_provider_reconnected();
  // Errors: timeout; unavailable if superseded or closed.
  Result<void> wait_until_active(Deadline deadline);

  RecoveryStatus status() const;
  RecoveryStage stage() const;
  void set_stage(RecoveryStage stage);
  void set_reason(std::string reason);

 private:
  void run(CoherenceDomain& domain);
  void activate(CoherenceDomain& domain);
  void check_pointer(CoherenceDomain& domain);
  // Ends the epoch and enters `superseded`, because `pointer` shows another writer.
  void yield_to(const EpochPointer& pointer, CoherenceDomain& domain);
  // Like EpochClaims::read_pointer(), but also reports an error in the status.
  Result<std::optional<EpochPointer>> read_pointer();
  // Counts the result of a claim. Returns true if it succeeded.
  bool record_claim(const Result<void>& result);
  void wake() RAGFS_REQUIRES(mutex_);

  const RecoveryConfig& config_;
  EpochClaims& claims_;  // guarded by steps_
  StepLock& steps_;

  mutable Mutex mutex_;
  CondVar changed_;
  bool stop_ RAGFS_GUARDED_BY(mutex_) = false;
  bool woken_ RAGFS_GUARDED_BY(mutex_) = false;
  RecoveryStatus status_ RAGFS_GUARDED_BY(mutex_);
  Thread thread_;  // last, because it uses the other members
};

}  // namespace ragfs
