// Scanner: revalidates the cached entries of an object store in the background (docs/internals/consistency.md,
// "Scans").
//
// Readers report the entries that need revalidation, for whichever reason, and one thread confirms them with a Scan.
// The mount's mode decides only what it lists, and for how long the confirmations last (AgePolicy):
//
// - Exclusive: the whole tree, when a reader needs it. That lasts for a day, or until the floor rises.
//   After this node has found an outside change, it lists the tree twice, a minute apart. The mount stays exclusive
//   only if these listings show that the other program has stopped writing.
// - Otherwise: the cached ranges (ScanPlan), before they are due, for as long as the mount is in use. The thread also
//   keeps the epoch lease, and lists the surroundings of an entry that the plan has missed.
//
// Bounds: ScanBudget limits the requests. Reports are dropped while kMaxReports are queued.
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
#include "ragfs/cache/scan/outside_changes.h"
#include "ragfs/cache/scan/parallel_listing.h"
#include "ragfs/cache/scan/scan.h"
#include "ragfs/cache/scan/scan_budget.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {

class Scanner final : public ScanListener {
 public:
  // A mount is in use for this long after a read.
  static constexpr int64_t kInUseMs = 15 * 60'000;

  // The most requests of one scan. 0 if the mount does not scan.
  static size_t max_requests(const MountCacheConfig& config);

  // The references must outlive this object. `active_scanners` counts the mounts in use, which share the budget
  // equally.
  Scanner(MountCacheState& mount, const CacheClock& clock, const FillCoordinator& fills, const MountCacheConfig& config,
          std::atomic<int>& active_scanners);
  ~Scanner() override;

  // The kind `subtree` stands for a directory in KnownDirectories. The first call starts the thread.
  void report(PathView path, ObjectKind kind, Event event) override;
  // Interrupts a running scan, and starts no further one.
  void stop() { task_.request_stop(); }
  // Why the last scan was incomplete and what to do, or "". Names no server or path.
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
  // True after a tree scan, until the floor or a commit of the root voids its confirmations.
  bool is_tree_confirmed() const;
  void scan_tree(const ReadStart& start);
  // Takes the next step after Event::outside_change.
  void follow_up_outside_change();
  // Lists the tree again. Suspends the mount if that fails, or if another program has written since the last tree scan.
  void compare_with_tree_scan();
  size_t allowed_workers() const;
  void scan_plan();
  void explore(PathView path);
  // Sets the warning and the time of the next attempt. Returns the pause until then.
  int64_t back_off(const Error& error, int64_t max_pause_ns);
  Context scan_context(int64_t timeout_ns) const;
  void set_warning(std::string warning);

  MountCacheState& mount_;
  const OutsideChanges outside_{mount_, /*warn=*/{}};
  const CacheClock& clock_;
  const FillCoordinator& fills_;
  const std::shared_ptr<KeyLister> lister_;
  const std::function<void(const Error&, int64_t pause_ms)> on_tree_scan_failure_;
  const int64_t requests_per_minute_;
  const size_t max_requests_;
  const int64_t period_ns_;
  std::atomic<int>& active_scanners_;
  // A ring with the estimated ends of the readers' latest version checks.
  std::array<std::atomic<int64_t>, ParallelListing::kMaxWorkers> check_ends_ns_{};
  std::atomic<size_t> checks_{0};
  std::atomic<bool> needs_follow_up_{false};  // of an outside change

  // Used by the thread only.
  ScanPlan plan_;
  bool was_exclusive_ = false;  // at the last step
  bool is_in_use_ = false;
  uint64_t lookups_ = 0;  // the mount's hits and misses
  int64_t in_use_until_ns_ = 0;
  int64_t lease_kept_at_ns_ = 0;
  ScanBudget budget_;
  int64_t refilled_at_ns_;
  int64_t next_scan_ns_ = 0;                   // report() sets it before it starts the thread
  int64_t failures_ = 0;                       // of consecutive scans
  bool wants_tree_scan_ = false;               // a reader has asked for one, which may have to wait for the budget
  ReadStart tree_scan_;                        // of the last one; without a stamp if that has failed
  std::optional<int64_t> tree_covered_at_ns_;  // its end, if it has listed every key
  size_t tree_requests_ = 1;                   // that the next one will need, judging from the last one
  Stamp scanned_at_;                           // of the oldest page that the plan counts as covered
  size_t needed_requests_ = 0;                 // by the next scan, judging from the last one
  size_t listing_requests_ = 0;                // the part of those for single directories
  size_t explored_requests_ = 0;               // since the last scan

  mutable Mutex mutex_;
  std::vector<Report> reports_ RAGFS_GUARDED_BY(mutex_);
  std::string warning_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-scan", [this] { return run(); }};
};

}  // namespace ragfs
