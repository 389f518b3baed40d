// EpochClaims: reads and writes the epoch pointer and the clean marker, and remembers this process's claims.
//
// A claim writes a new run ID to the last-writer record and then to the epoch pointer. The cache may be used only after
// the provider has acknowledged the pointer. Each attempt uses a new run ID, so a delayed write from a failed attempt
// cannot match an active run.
// Thread-safety: not thread-safe; callers hold the StepLock, which serializes the steps of recovery.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "ragfs/cache/recovery/recovery_config.h"
#include "ragfs/clock.h"
#include "ragfs/provider.h"

namespace ragfs {

// How the stored epoch pointer relates to this process's last claim.
//
// An epoch must end if old values may have reappeared in the provider, because deleted entries may be among them.
// - An earlier successful claim can reappear only if the provider lost a later write, so it ends the epoch.
// - A missing pointer does not end the epoch. A provider may evict any key, and eviction restores no old value.
//   Restarts and failovers are detected separately, by provider_replaced().
// - A failed attempt does not end the epoch either. Its put may have timed out and taken effect after a later claim.
enum class PointerState : uint8_t {
  current,      // it holds the last claim
  lost,         // it is missing, damaged, or holds a failed attempt; the epoch is still valid
  rolled_back,  // it holds an earlier successful claim, of this process or of an earlier one; the epoch must end
  foreign,      // another process wrote it after this one started (see is_foreign()); there is a second writer
};

class EpochClaims {
 public:
  // `provider`, `last_writer` and `clock` must outlive this object.
  EpochClaims(const RecoveryConfig& config, CacheProvider& provider, LastWriterFile& last_writer, const Clock& clock);

  // Remembers the last-writer record for find_marker(). Call it before the first claim overwrites the record.
  void load_last_writer();
  // Returns nullopt if the pointer is missing or damaged. Errors: those of the provider.
  Result<std::optional<EpochPointer>> read_pointer() const;
  // Returns the marker of the pointer's run if it can be read and is_warm_start() accepts it. `incarnation` is the
  // provider's current one. A marker written under another incarnation is rejected.
  std::optional<CleanMarker> find_marker(const EpochPointer& pointer, const std::string& incarnation) const;
  void erase_marker(uint64_t run_id) const;
  // Writes the marker of the last claim. Returns false if `state` is of another epoch or too large.
  // Requires has_valid_claim(). Errors: those of the provider.
  Result<bool> write_marker(DomainState state, Deadline deadline) const;

  // Claims `epoch` under a new run ID. Errors: those of the state directory and the provider; unavailable if the
  // provider's incarnation is no longer `incarnation`.
  Result<void> claim(uint64_t epoch, const std::string& incarnation);
  // Claims the same epoch under a new run ID, to restore a pointer that is `lost`.
  Result<void> renew() { return claim(epoch_, incarnation_); }
  // Gives up the claim after another writer was seen, so that this run writes no clean marker.
  void abandon() { run_id_ = 0; }
  // The predecessor is the run named by the epoch pointer at startup or at a rejoin. From now on, a pointer with its
  // run ID is classified as `rolled_back`, not as `foreign`.
  void set_predecessor(uint64_t run_id) { predecessor_ = run_id; }

  PointerState classify(const std::optional<EpochPointer>& pointer) const;
  std::string provider_incarnation() const { return provider_.incarnation(); }
  // True if the provider has restarted or failed over since the last claim.
  bool provider_replaced() const { return provider_incarnation() != incarnation_; }
  bool has_valid_claim() const { return run_id_ != 0 && !provider_replaced(); }
  // The run ID of the last claim; 0 if the last attempt failed or the claim was abandoned.
  uint64_t run_id() const { return run_id_; }

 private:
  // True if the run ID is neither this process's nor the predecessor's, and the pointer was written after this object
  // was created. The second test compares the wall clocks of the two writers. Always false until a claim has succeeded.
  bool is_foreign(const EpochPointer& pointer) const;
  Deadline call_deadline() const { return Deadline::in_ms(call_timeout_ms_); }

  CacheProvider& provider_;
  LastWriterFile& last_writer_;
  const Clock& clock_;
  const int64_t call_timeout_ms_;
  const std::string encoded_namespace_;
  const CacheKey pointer_key_;
  const std::string writer_;     // describes this process for the operator: "pid 4711 on host"
  const int64_t started_at_ns_;  // wall clock at construction

  uint64_t previous_last_writer_ = 0;  // run ID in the last-writer record at the start; 0 = none
  uint64_t predecessor_ = 0;
  uint64_t run_id_ = 0;
  uint64_t epoch_ = 0;
  std::string incarnation_;
  // classify() recognizes a failed attempt by a run ID that is in attempted_ but not in confirmed_.
  std::deque<uint64_t> attempted_;  // run IDs of recent attempts
  std::deque<uint64_t> confirmed_;  // run IDs of recent successful attempts
};

}  // namespace ragfs
