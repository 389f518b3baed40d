#include "ragfs/cache/scan/scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/coordination/polling_scope.h"

namespace ragfs {
namespace {

constexpr int64_t kNsPerMinute = 60 * kNsPerSec;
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
constexpr size_t kKeptPages = 10;
// A page costs one token, but these pages need more to be available. The last token is thus left for a page that is
// being read, which is the most likely to earn it back.
constexpr int kTokensAfterWait = 2;
constexpr int kTokensToKeepPage = 4;
constexpr size_t kMaxSweepPages = 60;
// The scanner warns if this many waiting reads get no page within a minute.
constexpr size_t kRefusalsToWarn = 10;
constexpr int64_t kWarningLastsNs = 2 * kNsPerMinute;

// A page that is kept valid is listed again after three quarters of `revalidate_ms`. The last quarter leaves time for
// a slow request or a retry, before the entries need revalidation.
int64_t scan_period_ns(const MountCacheConfig& config) {
  return std::max(config.revalidate_ms * kNsPerMs / 4 * 3, kMinScanPeriodNs);
}

}  // namespace

size_t Scanner::max_requests(const MountCacheConfig& config) {
  const bool may_confirm = config.enabled && config.revalidate_ms != 0 && !config.use.shared;
  if (config.key_lister == nullptr || !may_confirm) return 0;
  const int64_t seconds = std::max(config.revalidate_ms * kNsPerMs, kNsPerMinute) / kNsPerSec;
  return std::min(static_cast<size_t>(config.scan_requests_per_minute * seconds / 60), kMaxScanRequests);
}

Scanner::Scanner(MountCacheState& mount, const CacheClock& clock, const FillCoordinator& fills,
                 const MountCacheConfig& config, std::atomic<int>& active_scanners)
    : mount_(mount),
      clock_(clock),
      fills_(fills),
      lister_(config.key_lister),
      on_tree_scan_failure_(config.on_tree_scan_failure),
      period_ns_(scan_period_ns(config)),
      active_scanners_(active_scanners),
      plan_(*lister_),
      scan_(mount, *lister_, plan_),
      budget_(static_cast<double>(config.scan_requests_per_minute), ParallelListing::kMaxRequests),
      refilled_at_ns_(clock.now_ns()) {}

Scanner::~Scanner() {
  task_.stop();
  if (is_in_use_) --active_scanners_;
}

void Scanner::report(PathView path, ObjectKind kind, Event event) {
  const bool has_waited = is_wait(event);
  if (PollingScope::is_active() || (!has_waited && mount_.ages().is_exclusive())) return;
  const int64_t now_ns = clock_.now_ns();
  if (has_waited) check_ends_ns_[checks_++ % check_ends_ns_.size()] = now_ns + kTypicalVersionCheckNs;

  const MutexLock lock(mutex_);
  if (reports_.size() < kMaxReports) reports_.push_back({{Path(path), kind}, event, now_ns});
  // If the thread cannot be started, the next report() tries again.
  if (has_waited || event == Event::confirmation_aging || reports_.size() >= kMaxReports / 4) {
    (void)task_.wake();
  } else if (!task_.has_thread()) {
    (void)task_.wake_at(next_tick());
  }
}

std::string Scanner::warning() const {
  const MutexLock lock(mutex_);
  return warning_;
}

void Scanner::set_warning(std::string warning) {
  const MutexLock lock(mutex_);
  warning_ = std::move(warning);
}

Deadline Scanner::next_tick() const { return Deadline::in_ns(std::min(period_ns_ / 9, kScannerTickNs)); }

Deadline Scanner::run() {
  try {
    if (step(take_reports())) return Deadline::in_ns(0);
  } catch (const std::exception&) {
    set_warning("the last scan was aborted, so reads may wait for a version check; check the memory limit");
  }
  const int64_t until_scan_ns = next_scan_ns_ - clock_.now_ns();
  if (until_scan_ns > 0) return Deadline::in_ns(std::min(until_scan_ns, kScannerTickNs));
  return is_in_use_ ? next_tick() : Deadline::in_ns(std::min(period_ns_, kScannerTickNs));
}

std::vector<Scanner::Report> Scanner::take_reports() {
  const MutexLock lock(mutex_);
  return std::exchange(reports_, {});
}

bool Scanner::step(const std::vector<Report>& reports) {
  const PollingScope polling;  // The scanner's own requests do not show that the node is in use.
  const int64_t now_ns = clock_.now_ns();
  const bool is_exclusive = mount_.ages().is_exclusive();
  if (std::exchange(was_exclusive_, is_exclusive) != is_exclusive) next_scan_ns_ = now_ns;
  update_use(reports, now_ns);
  const auto elapsed_ns = static_cast<double>(now_ns - std::exchange(refilled_at_ns_, now_ns));
  budget_.refill(elapsed_ns / static_cast<double>(kNsPerMinute), std::max(active_scanners_.load(), 1));
  if (tree_scan_.time_ns != 0 && mount_.ages().is_expired(tree_scan_.time_ns)) {
    tree_scan_ = {};
    mount_.cache_path(PathView()).confirmations->reset_bulk({});  // frees the expired versions of that scan
  }

  if (is_exclusive) scan_tree_if_wanted(std::ranges::any_of(reports, is_wait, &Report::event));
  return is_in_use_ && scan_for_reads(reports);
}

// OpenViking's periodic jobs also lock and write in `_system`, and the cache consults the listings above those paths
// for them. These entries are scanned while the mount is in use, but do not keep it in use.
bool Scanner::shows_use(const Report& report) const {
  const PathView path = report.entry.first;
  return !mount_.is_polled(path) &&
         !(mount_.is_openviking_storage() && (path.depth() == 1 || path.name() == "_system"));
}

void Scanner::update_use(const std::vector<Report>& reports, int64_t now_ns) {
  constexpr int64_t kInUseNs = kInUseMs * kNsPerMs;
  for (const Report& report : reports) {
    if (shows_use(report)) in_use_until_ns_ = report.time_ns + kInUseNs;
  }
  const bool is_in_use = now_ns < in_use_until_ns_ && mount_.uses_cache() && !mount_.ages().is_exclusive();
  plan_.drop_uses_before(is_in_use ? now_ns - kInUseNs : INT64_MAX);
  if (std::exchange(is_in_use_, is_in_use) != is_in_use) {
    active_scanners_ += is_in_use ? 1 : -1;
    RAGFS_DCHECK(active_scanners_ >= 0);
    failures_ = 0;
    set_warning("");
  }
  // A hit after a pause must not wait for the epoch lease either. Each call keeps that lease renewed for a minute.
  if (is_in_use && now_ns + kNsPerMinute < in_use_until_ns_) mount_.identity()->coordinator->keep_epoch_lease();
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

size_t Scanner::allowed_tree_requests(size_t limit) const {
  return std::min(fills_.tiers().entry_count().value_or(limit) * kMaxTreeRequestsPerEntry, limit);
}

// --- Mounts that are not exclusive ---

bool Scanner::scan_for_reads(const std::vector<Report>& reports) {
  if (failures_ == 0 && clock_.now_ns() >= refusals_.warns_until_ns) set_warning("");
  for (const Report& report : reports) {
    plan_.add_use(report.entry, report.time_ns);
    if (report.event == Event::confirmation_used) budget_.earn();
    if (report.event == Event::below_floor) begin_sweep();
  }
  for (const Report& report : reports) {
    if (is_wait(report.event) || report.event == Event::confirmation_aging) list_for(report);
  }
  if (continue_sweep()) return true;
  // Reports can wake this thread very often, and next_due() looks at all entries in use.
  if (!budget_.has_tokens(kTokensToKeepPage) || !next_due_at_.expired()) return false;
  const std::optional<ScanPlan::Request> due = plan_.next_due(kKeptPages, clock_.now_ns() - period_ns_);
  if (!due) next_due_at_ = Deadline::in_ns(next_tick().remaining_ns() / 2);
  return due && send(*due, Payer::reads);
}

bool Scanner::is_fresh(const ReadStart& sent) const {
  return sent.stamp.epoch != 0 && !mount_.ages().is_aging(sent.time_ns) && !is_below_floor(sent.stamp);
}

bool Scanner::is_below_floor(Stamp stamp) const {
  return mount_.cache_path(PathView()).check_subtrees(stamp) == Validity::unconfirmed;
}

// A page can end before it reaches the entry. The plan then chooses a nearer start, of which there are only a few.
void Scanner::list_for(const Report& report) {
  constexpr int kMaxStarts = 4;
  for (int attempt = 0; attempt < kMaxStarts; ++attempt) {
    const std::optional<ScanPlan::Request> request = plan_.request_for(report.entry);
    if (!request || is_fresh(request->last_sent)) return;
    // A waiting reader of a listing sends its own read_dir(), and a sweep is about to send its next page anyway.
    if (request->directory ? is_wait(report.event) : sweep_.after == request->after) return;
    if (!budget_.has_tokens(is_wait(report.event) ? kTokensAfterWait : 1)) return count_refusal(report);
    if (!send(*request, Payer::reads)) return;
  }
}

void Scanner::count_refusal(const Report& report) {
  if (!is_wait(report.event) || failures_ > 0) return;
  if (report.time_ns - refusals_.since_ns >= kNsPerMinute) {
    refusals_.since_ns = report.time_ns;
    refusals_.count = 0;
  }
  if (++refusals_.count < kRefusalsToWarn) return;
  refusals_.warns_until_ns = report.time_ns + kWarningLastsNs;
  set_warning(
      fmt::format("the reads are spread over more keys than the scans cover, so they wait for a version check; raise "
                  "{}revalidate_ms, or set `exclusive: true` if only RAGFS writes this storage",
                  budget_.is_below_ceiling() ? "" : "cache.scan_requests_per_minute or "));
}

void Scanner::begin_sweep() {
  const bool has_swept = sweep_.began.stamp.epoch != 0;
  if (has_swept && (!is_below_floor(sweep_.began.stamp) || clock_.now_ns() - sweep_.began.time_ns < period_ns_)) return;
  const size_t allowed = allowed_tree_requests(kMaxSweepPages);
  if (allowed <= sweep_.insufficient_pages) return;
  sweep_.began = {mount_.cache_path(PathView()).view().now(), clock_.now_ns()};
  sweep_.after = "";
  sweep_.pages = 0;
  sweep_.allowed_pages = allowed;
}

bool Scanner::continue_sweep() {
  if (!sweep_.after) return false;
  if (!budget_.is_below_ceiling() || !send({*sweep_.after, std::nullopt}, Payer::none)) {
    sweep_.after.reset();
    return false;
  }
  sweep_.after = scan_.next_after();
  if (sweep_.after && ++sweep_.pages == sweep_.allowed_pages) {
    sweep_.insufficient_pages = sweep_.pages;
    sweep_.after.reset();
  }
  return true;
}

bool Scanner::send(const ScanPlan::Request& request, Payer payer) {
  if (clock_.now_ns() < next_scan_ns_ || task_.stopping()) return false;
  const size_t before = scan_.requests();
  const Result<void> sent = scan_.send(scan_context(std::max(period_ns_, kScannerTickNs)), request);
  budget_.spend_ceiling(scan_.requests() - before);
  if (payer == Payer::reads) budget_.spend_tokens(scan_.requests() - before);
  if (sent && std::exchange(failures_, 0) > 0) set_warning("");
  if (!sent && sent.error().code != ErrorCode::cancelled && !task_.stopping()) back_off(sent.error(), period_ns_);
  return sent.has_value();
}

// --- Exclusive mounts ---

void Scanner::scan_tree_if_wanted(bool has_waited) {
  wants_tree_scan_ = (wants_tree_scan_ || has_waited) && !is_tree_confirmed();
  if (!wants_tree_scan_ || clock_.now_ns() < next_scan_ns_ || !budget_.has_reserve() || task_.stopping()) return;
  const ReadStart start = fills_.begin_fill(mount_.cache_path(PathView()), Deadline::in_ns(kScannerTickNs));
  if (start.stamp.epoch != 0) scan_tree(start);
}

bool Scanner::is_tree_confirmed() const {
  const Validity root = mount_.cache_path(PathView()).check_subtrees(tree_scan_.stamp);
  return root == Validity::valid || root == Validity::open_intent;
}

void Scanner::scan_tree(const ReadStart& start) {
  constexpr size_t kMaxRequests = ParallelListing::kMaxRequests;
  wants_tree_scan_ = false;
  next_scan_ns_ = start.time_ns + kTreeScanPauseNs;
  const size_t allowed = allowed_tree_requests(kMaxRequests);
  if (allowed < tree_requests_) return set_warning("");

  tree_scan_ = {.stamp = {}, .time_ns = start.time_ns};
  const Context ctx = scan_context(kTreeScanTimeoutNs);
  mount_.cache_path(PathView()).confirmations->reset_bulk(start);
  ParallelListing scan(ctx, mount_, *lister_, start, [this] { return allowed_workers(); });
  const Result<void> listed = scan.run(allowed);
  RAGFS_DCHECK(scan.requests() <= allowed);
  budget_.spend_reserve(scan.requests());
  next_scan_ns_ = clock_.now_ns() + kTreeScanPauseNs;

  const std::optional<Error> error = listed ? std::nullopt : std::optional(listed.error());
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

}  // namespace ragfs
