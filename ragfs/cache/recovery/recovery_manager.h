// Run: one run of the writing process, seen from the provider: how it begins, which epoch it may use, how it ends.
//
// The order of steps is the protocol (docs/design.md 3.6 and 3.9; docs/model.md explores it):
// - start(): reads the last-writer record, the provider's pointer and the marker that the pointer names. Warm, the
// epoch goes on,
//   only if the pointer's run is the last-writer record's, the marker is there and names the provider's incarnation,
//   and the wall clock has not stepped back. Everything else is a new random epoch.
// - A claim: the last-writer record moves to a fresh run ID, then the pointer is written with it. Nothing is served
// before a claim
//   was confirmed. Each attempt takes another fresh run ID, so a write that lands late names a run that never lived.
// - apart: without a confirmed claim reads and mutations go past the cache; a thread tries again, always with a new
//   epoch. Another incarnation, a lost mark or `new-epoch` end an epoch the same way.
// - The pointer is read again every `pointer_check_ms`, and when the provider had been away. A foreign run in it means
//   another writer: left, until rejoin(). An older one of before: the provider was set back, so what it had confirmed
//   may be undone, and the epoch ends.
// - close(): no fill begins, running ones and mutations end, erases that wait are made, then the marker. It is a
//   promise: admit() moves the last-writer record before the next mutation.
// Only a provider whose objects outlive the process needs pointer and marker; the last-writer record and the locks
// belong to the namespace and are kept without a cache too. Thread-safety: all methods may be called from any thread,
// start() and attach() once, before the others. Steps that wait for the disk or the provider run one at a time (a
// turn), under no mutex.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"
#include "ragfs/cache/recovery/identity_lock.h"
#include "ragfs/cache/recovery/last_writer_record.h"

namespace ragfs {

struct RecoveryConfig {
  std::string name_space = "openviking";
  std::string state_dir;             // of this machine; "" = none: every start is cold
  std::string lock_dir;              // a directory that all processes of the host can lock; "" = only state_dir
  bool off = false;                  // no cache: the domain stays apart, last-writer record and locks are kept
  bool outlives = true;              // the provider's objects are there in the next run
  bool shared = false;               // other processes with a cache write too: no pointer, every object is checked
  int64_t pointer_check_ms = 5'000;  // between two looks at the pointer
  int64_t call_timeout_ms = 1'000;   // of one call to the provider made here
  int64_t retry_ms = 250;            // between two attempts to join; doubles up to pointer_check_ms
  int attempts_at_start = 3;         // to write the pointer, before the start goes on without the provider

  // Errors: config, naming field, value and what is allowed.
  Result<void> validate() const;
};

enum class RecoveryStage : uint8_t { bypassed, active, superseded, closed };
std::string_view stage_name(RecoveryStage stage);

struct RecoveryStatus {
  RecoveryStage stage = RecoveryStage::bypassed;
  bool warm = false;    // it began with the epoch of the run before
  uint64_t claims = 0;  // pointers that were confirmed
  uint64_t claims_failed = 0;
  uint64_t rewritten = 0;  // the pointer was missing, or a late write of this process
  std::string reason;      // why it is apart or left; "" otherwise
};

class RecoveryManager final : public EpochSource {
 public:
  // `config` must be valid; `provider`, `files` and `clock` must outlive it.
  RecoveryManager(RecoveryConfig config, std::shared_ptr<CacheProvider> provider, PosixFiles& files = PosixFiles::system(),
       const Clock& clock = Clock::system());
  // Ends the thread, and gives locks back. The domain must be gone, or must not be used any more.
  ~RecoveryManager() override;
  RecoveryManager(const RecoveryManager&) = delete;
  RecoveryManager& operator=(const RecoveryManager&) = delete;

  // Where the domain begins: warm, in a new epoch, or apart when the provider could not be asked (report().why), as
  // when it is known not to answer. After the hold() of every mount: a process that may not write does not claim the
  // pointer.
  DomainStart start(bool provider_answers = true);
  // The domain that was built from start(). Begins the thread.
  void attach(CoherenceDomain& domain);

  // Locks a backend that is to be cached. The lock is shared, so that every hit must be revalidated, if `wish` is
  // shared, if other processes write the backend, or if they might not see the lock; `problem` receives the reason for
  // the last case. Errors: read_only, naming the holder (before start(), this also turns the cache off); transient
  // errors of IdentityLocks::acquire().
  Result<LockKind> lock_backend(const LockedTree& tree, LockKind wish = LockKind::exclusive,
                                std::string* problem = nullptr);
  // The cache is not to be used, or may not be.
  bool off() const { return config_.off || refused_.load(); }
  // Objects of the provider are there in the next run, so pointer, marker and the thread are needed.
  bool keeps_pointer() const { return config_.outlives && !config_.shared && !off(); }

  uint64_t next_epoch() override;
  void provider_returned() override;
  Result<void> admit(const BackendDomain& backend) override;
  // A child of a process without the cache goes on as one: with a lock of its own, until it ends, and its own
  // last-writer record.
  Result<void> admit_in_child(const BackendDomain& backend) const override;

  // A new epoch for all objects, in place by the deadline. Errors: unavailable (left, closed), timeout.
  Result<void> new_epoch(Deadline deadline);
  // Back into the cache after another writer was seen. Errors: timeout; unavailable when closed.
  Result<void> rejoin(Deadline deadline);
  // The orderly end; true when the marker was written. Reads and mutations may go on, past the cache. Idempotent.
  Result<bool> close(Deadline deadline);

  RecoveryStatus report() const;
  // The run that the pointer names since the last claim; 0 while that is in doubt. For tests.
  uint64_t run_id();
  // Ends the thread, and nothing else: before the domain goes without a close().
  void stop_thread();
  // One round of what the thread does: joins, or looks at the pointer. For tests, which need not wait then.
  void check_now();

 private:
  class Turn;  // one step at a time
  std::optional<EpochPointer> read_pointer(bool& asked);
  std::optional<CleanMarker> find_marker(const std::optional<EpochPointer>& pointer, const std::string& incarnation);
  bool is_warm(const EpochPointer& pointer, const CleanMarker& marker, const std::string& incarnation) const;
  Result<void> claim(uint64_t epoch, const std::string& incarnation);
  DomainStart join_at_start();
  void join();
  void look_at_pointer();
  bool is_foreign(const EpochPointer& pointer) const;
  // It names what had been replaced by a pointer of this run that was confirmed.
  bool is_set_back(const EpochPointer& pointer) const;
  void leave(const EpochPointer& pointer);
  Result<void> move_witness(uint64_t run_id);
  Result<void> lock_for_mutations(IdentityLocks& locks, const BackendDomain& backend) const;
  Result<void> wait_until_joined(Deadline deadline);
  Result<bool> write_marker(Deadline deadline);
  void run();
  void say_why(std::string why);
  // What an operator's command is told that finds no cache to act on.
  std::string why_not(RecoveryStage stage) const;
  void set_stage(RecoveryStage stage);
  void let_go_in_child() noexcept;
  Deadline call_deadline() const { return Deadline::in_ms(config_.call_timeout_ms); }

  const RecoveryConfig config_;
  const std::shared_ptr<CacheProvider> provider_;
  const Clock& clock_;
  const StateDir directory_;
  const LastWriterFile witness_;
  const KeySpace keys_;
  const CacheKey pointer_key_;
  const std::string writer_;  // how this process names itself
  const int64_t began_ns_;    // wall clock
  CoherenceDomain* domain_ = nullptr;

  // Under a turn:
  uint64_t old_witness_ = 0;   // what the last-writer record named at the start; 0 = nothing
  uint64_t claimed_life_ = 0;  // of the last confirmed claim; 0 = the last attempt is in doubt
  uint64_t claimed_epoch_ = 0;
  uint64_t seen_at_start_ = 0;  // the run in the pointer that was there before this one
  bool witness_moved_ = false;  // it names a run of this process, and no promise stands against a mutation
  std::string incarnation_;
  std::deque<uint64_t> attempted_;
  std::deque<uint64_t> confirmed_;  // of those
  IdentityLocks locks_;

  std::atomic<bool> refused_{false};  // another process holds a backend of this one, so it may not claim the pointer
  std::atomic<bool> in_child_{false};
  std::atomic<bool> closed_{false};  // for the child, which cannot lock mutex_ to read the stage

  mutable Mutex mutex_;
  CondVar changed_;
  bool turn_taken_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stop_ RAGFS_GUARDED_BY(mutex_) = false;
  bool woken_ RAGFS_GUARDED_BY(mutex_) = false;
  RecoveryStatus report_ RAGFS_GUARDED_BY(mutex_);
  std::unique_ptr<ForkGuard> fork_guard_;
  Thread thread_;  // last: it uses all of the above
};

}  // namespace ragfs
