// MutationGate: obtains the permission for each mutation and counts the running ones, so that a shutdown can wait.
//
// The first mutation of a backend calls EpochSource::admit(), which takes the writer lock and updates the last-writer
// record. The admission is stored in the backend's BackendDomain, so later mutations cost only a few atomic operations.
//
// close() revokes all admissions but does not block later mutations: the next one of each backend calls admit() again.
// A mutation after close() is not listed in the clean marker, so the next run must not start warm from that marker.
// RecoveryManager::admit() prevents that by writing a new run ID to the last-writer record.
// Thread-safety: all methods may be called from any thread. No lock is held during admit().
#pragma once

#include <atomic>
#include <cstdint>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/epoch_source.h"

namespace ragfs {

class MutationGate {
 public:
  // Held while a mutation runs.
  class Pass {
   public:
    explicit Pass(MutationGate* gate) : gate_(gate) {}
    Pass(Pass&& other) noexcept : gate_(std::exchange(other.gate_, nullptr)) {}
    Pass(const Pass&) = delete;
    Pass& operator=(const Pass&) = delete;
    Pass& operator=(Pass&&) = delete;
    ~Pass() {
      if (gate_ != nullptr) gate_->leave();
    }

   private:
    MutationGate* gate_;
  };

  // Without an EpochSource everything is admitted: generation 0 equals the initial BackendDomain::admitted.
  explicit MutationGate(EpochSource* source) : source_(source), generation_(source == nullptr ? 0 : 1) {}

  // Admits `backend` if necessary, and counts the mutation as running. Retries if close() runs during the admission.
  // Errors: those of EpochSource::admit(), unavailable (too many such retries).
  Result<Pass> enter(BackendDomain& backend);
  // Starts a new generation, which revokes all admissions. Does not wait for running mutations.
  void close() { generation_.fetch_add(1, std::memory_order_seq_cst); }
  // Waits until no mutation is running, including those admitted after close(). Returns false at the deadline.
  bool wait_until_empty(Deadline deadline);
  // Revokes the admissions that a child of fork() inherited. Takes no lock.
  void revoke_in_child() noexcept;

 private:
  void leave();

  EpochSource* const source_;
  std::atomic<uint64_t> generation_;  // close() increments it; a backend is admitted while its `admitted` equals it
  std::atomic<uint64_t> running_{0};
  std::atomic<bool> in_child_{false};  // this is a child of fork(), so enter() calls EpochSource::admit_in_child()
  std::atomic<bool> awaited_{false};   // wait_until_empty() is waiting, so leave() must notify empty_
  Mutex mutex_;
  CondVar empty_;
};

}  // namespace ragfs
