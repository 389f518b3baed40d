// Scanner: revalidates the cached entries of an object store in the background (docs/internals/consistency.md,
// "Scans").
//
// Readers report what they cache and use. While the mount is in use, one thread runs a Scan of those objects before
// they are due, and keeps the epoch lease. If a reader has needed the backend all the same, it scans the surrounding
// tree. While the mount is exclusive, there are no such scans, and unconfirmed entries go to the BulkConfirmer.
// Bounds: a token bucket limits the requests. Reports are dropped while kMaxReports are queued.
// Thread-safety: all methods may be called from any thread. Only the destructor waits for a scan.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/scan/bulk_confirmer.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {

class Scanner final : public ScanListener {
 public:
  // A mount is in use for this long after a read.
  static constexpr int64_t kInUseMs = 15 * 60'000;

  // The most requests of one scan. 0 if the mount does not scan.
  static size_t max_requests(const CachedMountConfig& config);

  // The references must outlive this object. `active_scanners` counts the mounts in use, which share the budget
  // equally.
  Scanner(MountState& mount, const DomainClock& clock, const FillCoordinator& fills, const CachedMountConfig& config,
          std::atomic<int>& active_scanners);
  ~Scanner() override;

  // The kind `subtree` stands for a directory in KnownDirectories. The first call starts the thread.
  void report(PathView path, ObjectKind kind, Event event) override;
  // Interrupts a running scan, and starts no further one.
  void stop() {
    task_.request_stop();
    bulk_.stop();
  }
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
  void update_use(bool was_read, int64_t now_ns);
  double requests_in(int64_t duration_ns) const;
  void scan_plan();
  void explore(PathView path);
  Context scan_context() const;
  void set_warning(std::string warning);

  MountState& mount_;
  const DomainClock& clock_;
  const std::shared_ptr<KeyLister> lister_;
  const int64_t requests_per_minute_;
  const size_t max_requests_;
  const int64_t period_ns_;
  std::atomic<int>& active_scanners_;
  BulkConfirmer bulk_;

  // Used by the thread only.
  ScanPlan plan_;
  bool is_in_use_ = false;
  uint64_t lookups_ = 0;  // the mount's hits and misses
  int64_t in_use_until_ns_ = 0;
  int64_t lease_kept_at_ns_ = 0;
  double tokens_;
  int64_t refilled_at_ns_;
  int64_t next_scan_ns_ = 0;      // report() sets it before it starts the thread
  Stamp scanned_at_;              // of the oldest page that the plan counts as covered
  size_t needed_requests_ = 0;    // by the next scan, judging from the last one
  size_t listing_requests_ = 0;   // the part of those for single directories
  size_t explored_requests_ = 0;  // since the last scan

  mutable Mutex mutex_;
  std::vector<Report> reports_ RAGFS_GUARDED_BY(mutex_);
  std::string warning_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-scan", [this] { return run(); }};
};

}  // namespace ragfs
