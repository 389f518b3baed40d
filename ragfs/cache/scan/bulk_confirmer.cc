#include "ragfs/cache/scan/bulk_confirmer.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>

#include "ragfs/base/backoff.h"

namespace ragfs {
namespace {

constexpr int64_t kBulkTimeoutNs = 3600 * kNsPerSec;
constexpr int64_t kBulkPauseNs = 10 * kNsPerSec;
constexpr int64_t kMaxBulkPauseNs = 300 * kNsPerSec;
constexpr Backoff kBulkBackoff(kBulkPauseNs / kNsPerMs, kMaxBulkPauseNs / kNsPerMs);
// The highest price of saving one wait. In S3, it equals that of 25 version checks.
constexpr size_t kMaxBulkRequestsPerEntry = 2;
constexpr int64_t kTypicalVersionCheckNs = 20 * kNsPerMs;

}  // namespace

void BulkConfirmer::request() {
  check_ends_ns_[checks_++ % check_ends_ns_.size()] = Clock::system().monotonic_ns() + kTypicalVersionCheckNs;
  if (!is_requested_.exchange(true) && !task_.wake()) is_requested_ = false;  // the next call tries again
}

std::string BulkConfirmer::warning() const {
  const MutexLock lock(mutex_);
  return warning_;
}

Deadline BulkConfirmer::run() try {
  if (expiry_.expired()) {
    mount_.cache_path(PathView()).confirmations->reset_bulk({});
    confirmed_at_ = {};
    expiry_ = Deadline::never();
  }
  if (!next_listing_.expired()) return next_listing_;
  if (is_requested_.exchange(false)) confirm_tree();
  return expiry_;
} catch (const std::exception&) {
  return expiry_;  // out of memory; the next unconfirmed entry repeats the request
}

void BulkConfirmer::confirm_tree() {
  const Context ctx{.deadline = Deadline::in_ns(kBulkTimeoutNs), .cancellation = &task_.cancellation()};
  const CachePath root = mount_.cache_path(PathView());
  const ReadStart start = fills_.begin_fill(root, ctx.deadline);
  if (start.stamp.epoch == 0 || !mount_.ages().is_exclusive()) return;
  const Validity previous = root.check_subtrees(confirmed_at_);
  if (previous == Validity::valid || previous == Validity::open_intent) return;

  const size_t limit = request_limit();
  if (limit < expected_requests_) {
    confirmed_at_ = start.stamp;
    return set_warning("");
  }

  root.confirmations->reset_bulk(start);
  expiry_ = Deadline::in_ns(AgePolicy::kMaxUncheckedNs);
  ParallelListing listing(ctx, mount_, *lister_, start, [this] { return allowed_workers(); });
  const Result<void> listed = listing.run(limit);
  const size_t requests = listing.requests();
  if (!listed && listed.error().code != ErrorCode::too_large) return handle_failure(listed.error(), requests);

  confirmed_at_ = start.stamp;
  failures_ = 0;
  // A listing that was cut short is repeated only if it can get much further.
  expected_requests_ = listed ? requests : std::min(requests + requests / 2, ParallelListing::kMaxRequests);
  delay_next_listing(requests, kBulkPauseNs);
  const bool has_few_entries = requests == limit && limit < ParallelListing::kMaxRequests;
  if (listed || has_few_entries) return set_warning("");
  set_warning(
      "the tree is too large to confirm all entries after a start, so some wait for one version check; mount a "
      "longer prefix if that matters");
}

size_t BulkConfirmer::request_limit() const {
  const std::optional<size_t> entries = fills_.tiers().entry_count();
  if (!entries) return ParallelListing::kMaxRequests;
  return std::min(*entries * kMaxBulkRequestsPerEntry, ParallelListing::kMaxRequests);
}

void BulkConfirmer::handle_failure(const Error& error, size_t requests) {
  if (error.code == ErrorCode::cancelled || task_.stopping()) {
    delay_next_listing(requests, kBulkPauseNs);
    return set_warning("");
  }
  const int64_t backoff_ns = std::clamp(kBulkBackoff.delay_ns(++failures_), kBulkPauseNs, kMaxBulkPauseNs);
  delay_next_listing(requests, ParallelListing::is_lasting(error.code) ? kMaxBulkPauseNs : backoff_ns);
  set_warning(fmt::format(
      "the last scan failed ({}), so entries may wait for one version check; check that the store allows recursive "
      "listings of the mount's prefix",
      kind_name(error.code)));
  if (on_failure_) on_failure_(error, next_listing_.remaining_ns() / kNsPerMs);
}

void BulkConfirmer::set_warning(std::string warning) {
  const MutexLock lock(mutex_);
  warning_ = std::move(warning);
}

size_t BulkConfirmer::allowed_workers() const {
  if (lister_->is_throttled()) return 0;
  // Each waiting read takes the place of a worker. One remains, because the listing ends the version checks.
  size_t reads = fills_.file_flights().active() + fills_.listing_flights().active();
  const int64_t now_ns = Clock::system().monotonic_ns();
  for (const std::atomic<int64_t>& end_ns : check_ends_ns_) {
    if (end_ns > now_ns) ++reads;
  }
  return ParallelListing::kMaxWorkers - std::min(reads, ParallelListing::kMaxWorkers - 1);
}

void BulkConfirmer::delay_next_listing(size_t requests, int64_t min_pause_ns) {
  const auto cost_ns = [&](size_t count) {
    return static_cast<int64_t>(count) * 60 * kNsPerSec / requests_per_minute_;
  };
  const int64_t now_ns = Clock::system().monotonic_ns();
  paid_at_ns_ = std::max(paid_at_ns_, now_ns) + cost_ns(requests);
  next_listing_ =
      Deadline::at_ns(std::max(now_ns + min_pause_ns, paid_at_ns_ - cost_ns(ParallelListing::kMaxRequests)));
}

}  // namespace ragfs
