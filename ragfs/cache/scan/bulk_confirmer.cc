#include "ragfs/cache/scan/bulk_confirmer.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>

namespace ragfs {
namespace {

constexpr int64_t kBulkTimeoutNs = 3600 * kNsPerSec;
constexpr int64_t kBulkPauseNs = 10 * kNsPerSec;
constexpr int64_t kBulkPauseAfterErrorNs = 300 * kNsPerSec;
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
  const Freshness previous = root.check_subtrees(confirmed_at_);
  if (previous == Freshness::valid || previous == Freshness::open_intent) return;

  root.confirmations->reset_bulk(start);
  expiry_ = Deadline::in_ns(AgePolicy::kMaxUncheckedNs);
  ParallelListing listing(ctx, mount_, *lister_, start, [this] { return allowed_workers(); });
  const Result<void> listed = listing.run();

  std::string warning;
  int64_t pause_ns = kBulkPauseNs;
  if (listed) {
    confirmed_at_ = start.stamp;
  } else if (listed.error().code == ErrorCode::too_large) {
    confirmed_at_ = start.stamp;
    warning =
        "the tree is too large to confirm all entries after a start, so some wait for one version check; mount a "
        "longer prefix if that matters";
  } else if (listed.error().code != ErrorCode::cancelled) {
    pause_ns = kBulkPauseAfterErrorNs;
    warning = fmt::format(
        "the last scan failed ({}), so entries may wait for one version check; check that the store allows recursive "
        "listings of the mount's prefix",
        kind_name(listed.error().code));
  }
  delay_next_listing(listing.requests(), pause_ns);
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
