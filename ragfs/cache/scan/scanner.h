// Scanner: revalidates the cached entries of an object store in the background (docs/internals/consistency.md,
// "Scans").
//
// A reader reports an entry that it must revalidate for a reason that other entries probably share: the entry is too
// old, below the floor, or of another epoch. One thread then lists keys with a Scan, which confirms the entries whose
// versions are unchanged. Which keys it lists, and how long the confirmations last (AgePolicy), depends on the mount:
//
// - In an exclusive mount, the thread lists the whole tree (a *tree scan*) after such a report. These confirmations
//   last for a day, or until the floor rises.
// - In other mounts, the thread periodically lists the ranges of keys that were read in the last 15 minutes (ScanPlan),
//   before their entries need revalidation. Meanwhile, it keeps the epoch lease renewed. If a reader reports an entry
//   outside the planned ranges, the thread also lists the keys around that entry.
//
// Bounds: ScanBudget limits the requests. New reports are dropped while kMaxReports are queued.
// Thread-safety: all methods may be called from any thread. Only the destructor waits for a scan.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/scan/parallel_listing.h"
#include "ragfs/cache/scan/scan.h"
#include "ragfs/cache/scan/scan_budget.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {

class Scanner final : public ScanListener {
 public:
  // A mount counts as in use for this long after a read. Periodic scans run only while it is in use.
  static constexpr int64_t kInUseMs = ScanPlan::kInUseMs;

  // Returns the maximum number of requests of one periodic scan, or 0 if the mount does not scan.
  static size_t max_requests(const MountCacheConfig& config);

  // The references must outlive this object. `active_scanners` is shared by the scanners of all mounts, and counts
  // those whose mount is in use. Each of them gets an equal share of `scan_requests_per_minute`.
  Scanner(MountCacheState& mount, const CacheClock& clock, const FillCoordinator& fills, const MountCacheConfig& config,
          std::atomic<int>& active_scanners);
  ~Scanner() override;

  // Tells the scanner about an `event` of the entry at `path`, for example that a reader had to revalidate it. The kind
  // `subtree` stands for a directory in KnownDirectories. The scanner's thread starts when the first report is queued.
  void report(PathView path, ObjectKind kind, Event event) override;
  // Interrupts a running scan, and starts no further one.
  void stop() { task_.request_stop(); }
  // Returns a message that says why the last scan was incomplete and what the operator can do, or "" if there is no
  // problem. The message names no server and no path.
  std::string warning() const;

 private:
  static constexpr size_t kMaxReports = 16'384;
  struct Report {
    Path path;
    ObjectKind kind;
    Event event;
  };

  Deadline run();
  std::vector<Report> take_reports();
  void step(const std::vector<Report>& reports);
  void add_to_plan(const Report& report, int64_t now_ns);
  void update_use(bool was_read, int64_t now_ns);
  double requests_in(int64_t duration_ns) const;
  // True if the versions that the last scan of the whole tree has recorded can still revalidate entries. That ends when
  // the floor rises, or when a commit covers the whole tree.
  bool is_tree_confirmed() const;
  void scan_tree(const ReadStart& start);
  size_t allowed_workers() const;
  void scan_plan();
  void explore(PathView path);
  // Handles a failed scan: sets the warning and the time of the next attempt. Returns the pause until that attempt, in
  // nanoseconds.
  int64_t back_off(const Error& error, int64_t max_pause_ns);
  Context scan_context(int64_t timeout_ns) const;
  void set_warning(std::string warning);

  MountCacheState& mount_;
  const CacheClock& clock_;
  const FillCoordinator& fills_;
  const std::shared_ptr<KeyLister> lister_;
  const std::function<void(const Error&, int64_t pause_ms)> on_tree_scan_failure_;
  const int64_t requests_per_minute_;
  const size_t max_requests_;
  const int64_t period_ns_;
  std::atomic<int>& active_scanners_;
  // A ring buffer with the estimated end times of the latest version checks that readers have sent. allowed_workers()
  // uses it to estimate how many readers are waiting for the backend.
  std::array<std::atomic<int64_t>, ParallelListing::kMaxWorkers> check_ends_ns_{};
  std::atomic<size_t> checks_{0};

  // Only the scanner's thread uses the members from here to `mutex_`.
  ScanPlan plan_;
  bool was_exclusive_ = false;  // whether the mount was exclusive in the previous step()
  bool is_in_use_ = false;
  uint64_t lookups_ = 0;  // the sum of the mount's hits and misses at the previous step()
  int64_t in_use_until_ns_ = 0;
  int64_t lease_kept_at_ns_ = 0;
  ScanBudget budget_;
  int64_t refilled_at_ns_;
  // The time at which the next scan is due. report() sets the first value, before it starts the scanner's thread.
  int64_t next_scan_ns_ = 0;
  int64_t failures_ = 0;  // the number of consecutive scans that have failed
  // True if a reader has asked for a scan of the whole tree, which may have to wait until the budget allows it.
  bool wants_tree_scan_ = false;
  // The stamp and time at which the last scan of the whole tree began. The stamp is empty if that scan has failed.
  ReadStart tree_scan_;
  size_t tree_requests_ = 1;  // the requests that the next tree scan is expected to need
  // The stamp from just before the last periodic scan. Before the first one, it is the stamp from just before the first
  // explore(). If the floor rises above this stamp, the scans' results are useless, so the keys must be listed again.
  Stamp scanned_at_;
  size_t needed_requests_ = 0;    // the requests that the next periodic scan is expected to need
  size_t listing_requests_ = 0;   // the part of `needed_requests_` that is for cover_listings()
  size_t explored_requests_ = 0;  // the requests that explore() has sent since the last periodic scan

  mutable Mutex mutex_;
  std::vector<Report> reports_ RAGFS_GUARDED_BY(mutex_);
  std::string warning_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-scan", [this] { return run(); }};
};

}  // namespace ragfs
