// Scanner: revalidates the cached entries of an object store in the background (docs/internals/consistency.md,
// "Scans").
//
// Readers report their entries, and one thread lists keys, which confirms the entries whose versions are unchanged. In
// a mount that is not exclusive, it sends these requests (ScanPlan chooses where a page starts):
//
// - One page for a read that has waited, or whose confirmation is in the second half of its lifetime. The reads
//   pay for these pages with the confirmations that they use (ScanBudget).
// - While tokens are left, the ten pages that were used last, each before its confirmations expire. That covers pauses
//   of up to kInUseMs, during which the thread also keeps the epoch lease renewed.
// - A *sweep* of the first 60 pages after a start, a gap or a new epoch, when all entries need a revalidation at once.
//   A sweep costs no tokens, so it is not repeated in a tree that has turned out to be larger.
//
// In an exclusive mount, the thread instead lists the whole tree (a *tree scan*) after a read has waited. These
// confirmations last for a day, or until the floor rises.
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
  // A mount counts as in use for this long after a read. Afterwards, it sends no requests for scans.
  static constexpr int64_t kInUseMs = 15 * 60'000;

  // Returns the maximum number of pages within the lifetime of a confirmation, or 0 if the mount does not scan.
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
    ScanPlan::Entry entry;
    Event event;
    int64_t time_ns;
  };
  struct Sweep {
    ReadStart began;
    std::optional<std::string> after;  // where the next page starts; nullopt unless a sweep is running
    size_t pages = 0;
    size_t allowed_pages = 0;
    size_t insufficient_pages = 0;  // the tree is known to have more pages than this
  };
  // The waiting reads for which the budget had no page.
  struct Refusals {
    size_t count = 0;
    int64_t since_ns = 0;
    int64_t warns_until_ns = 0;
  };
  enum class Payer : uint8_t { reads, none };

  static bool is_wait(Event event) { return event == Event::too_old || event == Event::below_floor; }
  Deadline next_tick() const;
  Deadline run();
  std::vector<Report> take_reports();
  bool shows_use(const Report& report) const;
  void update_use(const std::vector<Report>& reports, int64_t now_ns);
  // These two return true if further requests may be due at once. They send only one request that no reader has asked
  // for, so that new reports do not wait for many of those.
  bool step(const std::vector<Report>& reports);
  bool scan_for_reads(const std::vector<Report>& reports);
  // True if the confirmations of a request that was sent at `sent` need not be renewed yet.
  bool is_fresh(const ReadStart& sent) const;
  bool is_below_floor(Stamp stamp) const;
  void list_for(const Report& report);
  void count_refusal(const Report& report);
  void begin_sweep();
  // These two return true if they have sent a request that has succeeded.
  bool continue_sweep();
  bool send(const ScanPlan::Request& request, Payer payer);

  void scan_tree_if_wanted(bool has_waited);
  // True if the versions that the last scan of the whole tree has recorded can still revalidate entries. That ends when
  // the floor rises, or when a commit covers the whole tree.
  bool is_tree_confirmed() const;
  void scan_tree(const ReadStart& start);
  size_t allowed_tree_requests(size_t limit) const;
  size_t allowed_workers() const;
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
  const int64_t period_ns_;
  std::atomic<int>& active_scanners_;
  // A ring buffer with the estimated end times of the latest version checks that readers have sent. allowed_workers()
  // uses it to estimate how many readers are waiting for the backend.
  std::array<std::atomic<int64_t>, ParallelListing::kMaxWorkers> check_ends_ns_{};
  std::atomic<size_t> checks_{0};

  // Only the scanner's thread uses the members from here to `mutex_`.
  ScanPlan plan_;
  Scan scan_;
  bool was_exclusive_ = false;  // whether the mount was exclusive in the previous step()
  bool is_in_use_ = false;
  int64_t in_use_until_ns_ = 0;
  Deadline next_due_at_ = Deadline::at_ns(0);  // when the plan is next asked for a page that is due
  Sweep sweep_;
  Refusals refusals_;
  ScanBudget budget_;
  int64_t refilled_at_ns_;
  // No request is sent before this time, which lies in the future after a failure or a tree scan.
  int64_t next_scan_ns_ = 0;
  int64_t failures_ = 0;  // the number of consecutive scans that have failed
  // True if a reader has asked for a scan of the whole tree, which may have to wait until the budget allows it.
  bool wants_tree_scan_ = false;
  // The stamp and time at which the last scan of the whole tree began. The stamp is empty if that scan has failed.
  ReadStart tree_scan_;
  size_t tree_requests_ = 1;  // the requests that the next tree scan is expected to need

  mutable Mutex mutex_;
  std::vector<Report> reports_ RAGFS_GUARDED_BY(mutex_);
  std::string warning_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-scan", [this] { return run(); }};
};

}  // namespace ragfs
