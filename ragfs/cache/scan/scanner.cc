#include "ragfs/cache/scan/scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <utility>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

constexpr int64_t kNsPerMinute = 60 * kNsPerSec;
// While a mount with periodic scans is in use, the scanner calls Coordinator::keep_epoch_lease() at this interval, so
// that a hit after a pause need not wait for that lease. Each call keeps the lease renewed for at least a minute.
constexpr int64_t kKeepLeaseEveryNs = 30 * kNsPerSec;
constexpr int64_t kMinScanPeriodNs = 100 * kNsPerMs;
constexpr int64_t kScannerTickNs = 5 * kNsPerSec;
// The versions from this many listed pages fit in the table that records them (Confirmations::kMaxSlots).
constexpr size_t kMaxScanRequests = 2'000;
constexpr int64_t kTreeScanTimeoutNs = 60 * kNsPerMinute;
constexpr int64_t kTreeScanPauseNs = 10 * kNsPerSec;
constexpr int64_t kMaxTreeScanPauseNs = 5 * kNsPerMinute;
// A scan of the whole tree may send at most this many listing requests per cached entry, so that a node with few
// entries does not list a large tree. The limit only excludes extreme cases. A scan within it can still cost more than
// the version checks that it saves, which are at most one per entry.
constexpr size_t kMaxTreeRequestsPerEntry = 2;
constexpr int64_t kTypicalVersionCheckNs = 20 * kNsPerMs;

// Scans repeat after three quarters of `revalidate_ms`. The last quarter leaves time for a scan that takes longer than
// the previous one, or for a retry, before the entries need revalidation.
int64_t scan_period_ns(const MountCacheConfig& config) {
  return std::max(config.revalidate_ms * kNsPerMs / 4 * 3, kMinScanPeriodNs);
}

}  // namespace

size_t Scanner::max_requests(const MountCacheConfig& config) {
  const bool may_confirm = config.enabled && config.revalidate_ms != 0 && !config.use.shared;
  if (config.key_lister == nullptr || !may_confirm) return 0;
  const int64_t seconds = std::max(scan_period_ns(config), kNsPerMinute) / kNsPerSec;
  return std::min(static_cast<size_t>(config.scan_requests_per_minute * seconds / 60), kMaxScanRequests);
}

Scanner::Scanner(MountCacheState& mount, const CacheClock& clock, const FillCoordinator& fills,
                 const MountCacheConfig& config, std::atomic<int>& active_scanners)
    : mount_(mount),
      clock_(clock),
      fills_(fills),
      lister_(config.key_lister),
      on_tree_scan_failure_(config.on_tree_scan_failure),
      requests_per_minute_(config.scan_requests_per_minute),
      max_requests_(max_requests(config)),
      period_ns_(scan_period_ns(config)),
      active_scanners_(active_scanners),
      budget_(max_requests_, ParallelListing::kMaxRequests),
      refilled_at_ns_(clock.now_ns()) {}

Scanner::~Scanner() {
  task_.stop();
  if (is_in_use_) --active_scanners_;
}

void Scanner::report(PathView path, ObjectKind kind, Event event) {
  const bool has_waited = event == Event::needs_revalidation;
  if (!has_waited && mount_.ages().is_exclusive()) return;
  if (has_waited) check_ends_ns_[checks_++ % check_ends_ns_.size()] = clock_.now_ns() + kTypicalVersionCheckNs;

  const MutexLock lock(mutex_);
  if (reports_.size() < kMaxReports) reports_.push_back({Path(path), kind, event});
  if (!task_.has_thread()) {
    next_scan_ns_ = clock_.now_ns() + period_ns_;
    // If the thread cannot be started, the next report() tries again.
    (void)task_.wake_at(Deadline::in_ns(std::min(period_ns_, kScannerTickNs)));
  }
  if (has_waited || reports_.size() >= kMaxReports / 4) (void)task_.wake();
}

std::string Scanner::warning() const {
  const MutexLock lock(mutex_);
  return warning_;
}

void Scanner::set_warning(std::string warning) {
  const MutexLock lock(mutex_);
  warning_ = std::move(warning);
}

Deadline Scanner::run() {
  try {
    step(take_reports());
  } catch (const std::exception&) {
    set_warning("the last scan was aborted, so reads may wait for a version check; check the memory limit");
  }
  const int64_t until_scan_ns = next_scan_ns_ - clock_.now_ns();
  const int64_t poll_ns = is_in_use_ ? period_ns_ / 8 : period_ns_;
  const int64_t wait_ns = until_scan_ns > 0 ? until_scan_ns : poll_ns;
  return Deadline::in_ns(std::min(wait_ns, kScannerTickNs));
}

std::vector<Scanner::Report> Scanner::take_reports() {
  const MutexLock lock(mutex_);
  return std::exchange(reports_, {});
}

void Scanner::step(const std::vector<Report>& reports) {
  const int64_t now_ns = clock_.now_ns();
  const bool is_exclusive = mount_.ages().is_exclusive();
  if (std::exchange(was_exclusive_, is_exclusive) != is_exclusive) next_scan_ns_ = now_ns;
  std::vector<PathView> unconfirmed;
  for (const Report& report : reports) {
    if (!is_exclusive) add_to_plan(report, now_ns);
    if (report.event == Event::needs_revalidation) unconfirmed.push_back(report.path);
  }
  update_use(!unconfirmed.empty(), now_ns);
  budget_.refill(requests_in(now_ns - std::exchange(refilled_at_ns_, now_ns)));

  const CachePath root = mount_.cache_path(PathView());
  if (tree_scan_.time_ns != 0 && mount_.ages().is_expired(tree_scan_.time_ns)) {
    tree_scan_ = {};
    root.confirmations->reset_bulk({});  // frees the expired versions from the last scan of the tree
  }
  wants_tree_scan_ = is_exclusive && (wants_tree_scan_ || !unconfirmed.empty()) && !is_tree_confirmed();
  const bool is_time = now_ns >= next_scan_ns_;
  const bool has_work = is_exclusive ? wants_tree_scan_ && is_time && budget_.has_reserve()
                                     : is_in_use_ && (is_time || !unconfirmed.empty());
  if (!has_work || task_.stopping()) return;

  const ReadStart start = fills_.begin_fill(root, Deadline::in_ns(kScannerTickNs));
  if (start.stamp.epoch == 0) return;
  if (is_exclusive) return scan_tree(start);
  if (scanned_at_.epoch == 0) scanned_at_ = start.stamp;
  // Also scan ahead of time if the floor has risen, because the versions that earlier scans have recorded can then no
  // longer revalidate any entry.
  if (is_time || root.check_subtrees(scanned_at_) == Validity::unconfirmed) {
    scanned_at_ = start.stamp;
    scan_plan();
  }
  for (const PathView path : unconfirmed) explore(path);
}

void Scanner::add_to_plan(const Report& report, int64_t now_ns) {
  const Result<std::string> key = lister_->key_of(report.path);
  if (!key) return;
  const double uses = report.event == Event::stored ? 0 : 1;
  plan_.add_key(*key, report.kind != ObjectKind::file, uses, now_ns);
  if (report.kind == ObjectKind::listing) plan_.add_listing(report.path, uses, now_ns);
}

bool Scanner::is_tree_confirmed() const {
  const Validity root = mount_.cache_path(PathView()).check_subtrees(tree_scan_.stamp);
  return root == Validity::valid || root == Validity::open_intent;
}

// Decides whether the mount has been read recently. It uses the mount's hit and miss counters for that, so that a cache
// hit does not have to call the scanner.
void Scanner::update_use(bool was_read, int64_t now_ns) {
  using enum CacheCounter;
  uint64_t lookups = 0;
  for (const CacheCounter counter :
       {file_hit, file_miss, directory_hit, directory_miss, stat_hit, stat_miss, negative_hit}) {
    lookups += mount_.counters().read(counter);
  }
  if (std::exchange(lookups_, lookups) != lookups || was_read) in_use_until_ns_ = now_ns + kInUseMs * kNsPerMs;
  const bool is_in_use = now_ns < in_use_until_ns_ && mount_.uses_cache() && !mount_.ages().is_exclusive();
  if (std::exchange(is_in_use_, is_in_use) != is_in_use) {
    active_scanners_ += is_in_use ? 1 : -1;
    RAGFS_DCHECK(active_scanners_ >= 0);
    set_warning("");
  }
  if (is_in_use && now_ns - lease_kept_at_ns_ >= kKeepLeaseEveryNs) {
    lease_kept_at_ns_ = now_ns;
    mount_.identity()->coordinator->keep_epoch_lease();
  }
}

double Scanner::requests_in(int64_t duration_ns) const {
  const double minutes = static_cast<double>(duration_ns) / static_cast<double>(kNsPerMinute);
  return minutes * static_cast<double>(requests_per_minute_) / std::max(active_scanners_.load(), 1);
}

Context Scanner::scan_context(int64_t timeout_ns) const {
  Context ctx;
  ctx.deadline = Deadline::in_ns(timeout_ns);
  ctx.cancellation = &task_.cancellation();
  return ctx;
}

int64_t Scanner::back_off(const Error& error, int64_t max_pause_ns) {
  constexpr int64_t kMaxDoublings = 16;
  const int64_t doubled_ns = std::min(max_pause_ns / 8, kTreeScanPauseNs) << std::min(failures_++, kMaxDoublings);
  const int64_t pause_ns = ParallelListing::is_lasting(error.code) ? max_pause_ns : std::min(doubled_ns, max_pause_ns);
  next_scan_ns_ = clock_.now_ns() + pause_ns;
  set_warning(
      fmt::format("the last scan failed ({}), so reads may wait for a version check; check that the store "
                  "allows recursive listings of the mount's prefix",
                  kind_name(error.code)));
  return pause_ns;
}

void Scanner::scan_tree(const ReadStart& start) {
  constexpr size_t kMaxRequests = ParallelListing::kMaxRequests;
  wants_tree_scan_ = false;
  next_scan_ns_ = start.time_ns + kTreeScanPauseNs;
  const size_t entries = fills_.tiers().entry_count().value_or(kMaxRequests);
  const size_t allowed = std::min(entries * kMaxTreeRequestsPerEntry, kMaxRequests);
  if (allowed < tree_requests_) return set_warning("");

  tree_scan_ = {.stamp = {}, .time_ns = start.time_ns};
  const Context ctx = scan_context(kTreeScanTimeoutNs);
  Scan scan(ctx, mount_, *lister_, clock_, plan_);
  scan.cover_tree(start, allowed, [this] { return allowed_workers(); });
  RAGFS_DCHECK(scan.requests() <= allowed);
  budget_.spend_reserve(scan.requests());
  next_scan_ns_ = clock_.now_ns() + kTreeScanPauseNs;

  const std::optional<Error>& error = scan.error();
  if (task_.stopping() || (error && error->code == ErrorCode::cancelled)) return set_warning("");
  if (error && error->code != ErrorCode::too_large) {
    const int64_t pause_ns = back_off(*error, kMaxTreeScanPauseNs);
    if (on_tree_scan_failure_) on_tree_scan_failure_(*error, pause_ns / kNsPerMs);
    return;
  }
  failures_ = 0;
  tree_scan_ = start;
  // Record how many requests the next scan of the tree must be allowed in order to start. If the tree was too large for
  // this scan, require 1.5 times as many requests, because a scan with fewer would not get much further.
  tree_requests_ = error ? std::min(scan.requests() * 3 / 2, kMaxRequests) : scan.requests();
  const bool has_few_entries = scan.requests() == allowed && allowed < kMaxRequests;
  if (!error || has_few_entries) return set_warning("");
  set_warning(
      "the tree is too large to confirm all entries after a start, so some wait for one version check; mount a "
      "longer prefix if that matters");
}

size_t Scanner::allowed_workers() const {
  if (lister_->is_throttled()) return 0;
  // Give the scan one worker thread less for each read that is waiting for the backend, so that the scan does not slow
  // down the readers. Leave it at least one worker, because the scan must finish: until then, readers have to
  // revalidate their entries one by one.
  size_t reads = fills_.file_flights().active() + fills_.listing_flights().active();
  const int64_t now_ns = clock_.now_ns();
  for (const std::atomic<int64_t>& end_ns : check_ends_ns_) {
    if (end_ns > now_ns) ++reads;
  }
  return ParallelListing::kMaxWorkers - std::min(reads, ParallelListing::kMaxWorkers - 1);
}

void Scanner::scan_plan() {
  plan_.begin_scan(clock_.now_ns());
  next_scan_ns_ = clock_.now_ns() + period_ns_;
  const size_t allowed = std::min(static_cast<size_t>(std::max(budget_.tokens(), 0.0)), max_requests_);
  const Context ctx = scan_context(next_scan_ns_ - clock_.now_ns());
  Scan scan(ctx, mount_, *lister_, clock_, plan_);
  scan.cover_ranges(allowed - std::min(listing_requests_, allowed / 4));
  listing_requests_ = 0;
  for (const auto& [directory, requests] : plan_.pending_listings()) listing_requests_ += requests;
  scan.cover_listings(allowed);
  if (!scan.error()) scan.cover_ranges(allowed);
  budget_.spend(scan.requests());
  budget_.drop_initial_surplus();

  const size_t missed = plan_.pending_cached_ranges() + plan_.pending_listings().size();
  needed_requests_ = scan.requests() - scan.speculative_requests() + missed;
  explored_requests_ = 0;
  if (const std::optional<Error>& error = scan.error()) {
    back_off(*error, period_ns_);
    explored_requests_ = kMaxScanRequests;
    return;
  }
  failures_ = 0;
  if (missed > 0) {
    const bool budget_helps = !ctx.deadline.expired() && allowed < kMaxScanRequests;
    set_warning(fmt::format(
        "scans cover only the most used entries, and other reads wait for a version check; raise {}revalidate_ms, "
        "or set `exclusive: true` if only RAGFS writes this storage",
        budget_helps ? "cache.scan_requests_per_minute or " : ""));
  } else {
    set_warning("");
  }
}

// Lists the keys around `path`, so that the cached entries near it are revalidated too. All scans share a limited
// budget of requests (ScanBudget). This method first sets aside the requests that the next periodic scan will need. It
// spends at most half of the rest, so that some remain for calls with other paths.
void Scanner::explore(PathView path) {
  const double shortfall = static_cast<double>(needed_requests_) - requests_in(next_scan_ns_ - clock_.now_ns());
  const double spare = budget_.tokens() - std::max(shortfall, 0.0);
  if (spare < 1 || needed_requests_ + explored_requests_ >= kMaxScanRequests) return;
  const Context ctx = scan_context(next_scan_ns_ - clock_.now_ns());
  Scan scan(ctx, mount_, *lister_, clock_, plan_);
  scan.explore(path, static_cast<size_t>((spare + 1) / 2));
  budget_.spend(scan.requests());
  // After an error, count the maximum number of requests, so that explore() sends none until the next periodic scan.
  explored_requests_ += scan.error() ? kMaxScanRequests : scan.requests();
}

}  // namespace ragfs
