// BulkConfirmer: confirms all entries of an exclusive mount by one listing of the tree, after its floor has risen.
//
// It decides when a ParallelListing runs. Only a reader that has found an unconfirmed entry starts one.
// Bounds: listings are 10 s apart. Beyond a burst of ParallelListing::kMaxRequests, the next listing waits until
// `scan_requests_per_minute` has covered the previous ones. A cache with few entries permits only a short listing.
// Thread-safety: all methods may be called from any thread. Only the destructor waits for a listing.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "ragfs/base/periodic_task.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/scan/parallel_listing.h"

namespace ragfs {

class BulkConfirmer {
 public:
  // The references must outlive this object. `config` must allow scans.
  BulkConfirmer(MountState& mount, const FillCoordinator& fills, const CachedMountConfig& config)
      : mount_(mount),
        fills_(fills),
        lister_(config.key_lister),
        on_failure_(config.on_bulk_failure),
        requests_per_minute_(config.scan_requests_per_minute) {}

  // Call for each read that finds an unconfirmed entry. Starts a listing, unless the last one is still valid.
  void request();
  // Interrupts a running listing, and starts no further one.
  void stop() { task_.request_stop(); }
  // Why the last listing was incomplete and what to do, or "".
  std::string warning() const;

 private:
  Deadline run();
  void confirm_tree();
  // How many requests the cached entries are worth.
  size_t request_limit() const;
  void handle_failure(const Error& error, size_t requests);
  void set_warning(std::string warning);
  size_t allowed_workers() const;
  void delay_next_listing(size_t requests, int64_t min_pause_ns);

  MountState& mount_;
  const FillCoordinator& fills_;
  const std::shared_ptr<KeyLister> lister_;
  const std::function<void(const Error&, int64_t pause_ms)> on_failure_;
  const int64_t requests_per_minute_;
  std::atomic<bool> is_requested_{false};
  // A ring with the estimated ends of the version checks that follow the latest calls of request().
  std::array<std::atomic<int64_t>, ParallelListing::kMaxWorkers> check_ends_ns_{};
  std::atomic<size_t> checks_{0};

  // Used by the thread only.
  Stamp confirmed_at_;            // of the last listing, even an omitted one, unless it has failed
  size_t expected_requests_ = 1;  // for the whole tree, judging by the last listing
  int64_t failures_ = 0;          // in a row
  Deadline next_listing_ = Deadline::at_ns(0);
  Deadline expiry_;         // of the confirmations
  int64_t paid_at_ns_ = 0;  // when the budget will have covered the requests so far, on the clock of Deadline

  mutable Mutex mutex_;
  std::string warning_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-confirm", [this] { return run(); }};
};

}  // namespace ragfs
