#include "ragfs/cache/scan/scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <utility>

#include "ragfs/cache/scan/scan.h"

namespace ragfs {
namespace {

constexpr int64_t kNsPerMinute = 60 * kNsPerSec;
constexpr int64_t kKeepLeaseEveryNs = 30 * kNsPerSec;  // LeaseRenewer continues for a minute
constexpr int64_t kMinScanPeriodNs = 100 * kNsPerMs;
constexpr int64_t kScannerTickNs = 5 * kNsPerSec;
constexpr size_t kMaxScanRequests = 2'000;  // their confirmations fit in Confirmations::kMaxSlots

// The last quarter of `revalidate_ms` is for scans that take longer than the previous one, and for a retry.
int64_t scan_period_ns(const CachedMountConfig& config) {
  return std::max(config.revalidate_ms * kNsPerMs / 4 * 3, kMinScanPeriodNs);
}

bool has_waited(ScanListener::Event event) {
  return event == ScanListener::Event::due || event == ScanListener::Event::unconfirmed;
}

}  // namespace

size_t Scanner::max_requests(const CachedMountConfig& config) {
  const bool may_confirm = config.enabled && config.revalidate_ms != 0 && !config.use.shared;
  if (config.key_lister == nullptr || !may_confirm) return 0;
  const int64_t seconds = std::max(scan_period_ns(config), kNsPerMinute) / kNsPerSec;
  return std::min(static_cast<size_t>(config.scan_requests_per_minute * seconds / 60), kMaxScanRequests);
}

Scanner::Scanner(MountState& mount, const DomainClock& clock, const FillCoordinator& fills,
                 const CachedMountConfig& config, std::atomic<int>& active_scanners)
    : mount_(mount),
      clock_(clock),
      lister_(config.key_lister),
      requests_per_minute_(config.scan_requests_per_minute),
      max_requests_(max_requests(config)),
      period_ns_(scan_period_ns(config)),
      active_scanners_(active_scanners),
      bulk_(mount, fills, config),
      tokens_(2.0 * static_cast<double>(max_requests_)),
      refilled_at_ns_(clock.now_ns()) {}

Scanner::~Scanner() {
  task_.stop();
  if (is_in_use_) --active_scanners_;
}

void Scanner::report(PathView path, ObjectKind kind, Event event) {
  if (mount_.ages().is_exclusive()) {
    if (event == Event::unconfirmed) bulk_.request();
    return;
  }
  const MutexLock lock(mutex_);
  if (reports_.size() < kMaxReports) reports_.push_back({Path(path), kind, event});
  if (!task_.has_thread()) {
    next_scan_ns_ = clock_.now_ns() + period_ns_;
    (void)task_.wake_at(Deadline::in_ns(std::min(period_ns_, kScannerTickNs)));  // or the next call tries again
  }
  if (has_waited(event) || reports_.size() >= kMaxReports / 4) (void)task_.wake();
}

std::string Scanner::warning() const {
  if (mount_.ages().is_exclusive()) return bulk_.warning();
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
  std::vector<PathView> unconfirmed;
  for (const auto& [path, kind, event] : reports) {
    const Result<std::string> key = lister_->key_of(path);
    if (!key) continue;
    const double uses = event == Event::stored ? 0 : 1;
    plan_.add_key(*key, kind != ObjectKind::file, uses, now_ns);
    if (kind == ObjectKind::listing) plan_.add_listing(path, uses, now_ns);
    if (has_waited(event)) unconfirmed.push_back(path);
  }
  update_use(!unconfirmed.empty(), now_ns);
  const double refill = requests_in(now_ns - std::exchange(refilled_at_ns_, now_ns));
  tokens_ = std::max(tokens_, std::min(tokens_ + refill, static_cast<double>(max_requests_)));
  if (!is_in_use_ || task_.stopping() || (unconfirmed.empty() && now_ns < next_scan_ns_)) return;

  const CachePath root = mount_.cache_path(PathView());
  if (!root.make_current(Deadline::in_ns(kScannerTickNs))) return;
  if (scanned_at_.epoch == 0) scanned_at_ = root.view().now();
  // A gap or a new epoch voids all confirmations.
  if (now_ns >= next_scan_ns_ || root.check_subtrees(scanned_at_) == Validity::unconfirmed) {
    scanned_at_ = root.view().now();
    scan_plan();
  }
  for (const PathView path : unconfirmed) explore(path);
}

// Use is derived from the counters, so that a hit has nothing to report.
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

Context Scanner::scan_context() const {
  Context ctx;
  ctx.deadline = Deadline::in_ns(next_scan_ns_ - clock_.now_ns());
  ctx.cancellation = &task_.cancellation();
  return ctx;
}

void Scanner::scan_plan() {
  plan_.begin_scan(clock_.now_ns());
  next_scan_ns_ = clock_.now_ns() + period_ns_;
  const size_t allowed = std::min(static_cast<size_t>(std::max(tokens_, 0.0)), max_requests_);
  const Context ctx = scan_context();
  Scan scan(ctx, mount_, *lister_, clock_, plan_);
  scan.cover_ranges(allowed - std::min(listing_requests_, allowed / 4));
  listing_requests_ = 0;
  for (const auto& [directory, requests] : plan_.pending_listings()) listing_requests_ += requests;
  scan.cover_listings(allowed);
  if (!scan.error()) scan.cover_ranges(allowed);
  tokens_ = std::min(tokens_ - static_cast<double>(scan.requests()), static_cast<double>(max_requests_));

  const size_t missed = plan_.pending_cached_ranges() + plan_.pending_listings().size();
  needed_requests_ = scan.requests() - scan.speculative_requests() + missed;
  explored_requests_ = 0;
  if (const std::optional<Error>& error = scan.error()) {
    const bool is_lasting = error->code == ErrorCode::permission_denied || error->code == ErrorCode::not_supported;
    if (!is_lasting) next_scan_ns_ = clock_.now_ns() + period_ns_ / 8;
    explored_requests_ = kMaxScanRequests;
    set_warning(
        fmt::format("the last scan failed ({}), so reads may wait for a version check; check that the store "
                    "allows recursive listings of the mount's prefix",
                    kind_name(error->code)));
  } else if (missed > 0) {
    const bool budget_helps = !ctx.deadline.expired() && allowed < kMaxScanRequests;
    set_warning(fmt::format(
        "scans cover only the most used entries, and other reads wait for a version check; raise {}revalidate_ms{}",
        budget_helps ? "cache.scan_requests_per_minute or " : "",
        mount_.ages().is_meant_exclusive() ? "" : ", or set `exclusive: true` if only RAGFS writes this storage"));
  } else {
    set_warning("");
  }
}

// Takes half of the requests that the next scan will not need, and leaves the rest for other parts of the tree.
void Scanner::explore(PathView path) {
  const double shortfall = static_cast<double>(needed_requests_) - requests_in(next_scan_ns_ - clock_.now_ns());
  const double spare = tokens_ - std::max(shortfall, 0.0);
  if (spare < 1 || needed_requests_ + explored_requests_ >= kMaxScanRequests) return;
  const Context ctx = scan_context();
  Scan scan(ctx, mount_, *lister_, clock_, plan_);
  scan.explore(path, static_cast<size_t>((spare + 1) / 2));
  tokens_ -= static_cast<double>(scan.requests());
  explored_requests_ += scan.error() ? kMaxScanRequests : scan.requests();  // after an error, wait for the next scan
}

}  // namespace ragfs
