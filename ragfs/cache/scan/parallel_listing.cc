#include "ragfs/cache/scan/parallel_listing.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "ragfs/base/parallel_loop.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {
namespace {

constexpr size_t kSequentialRequests = 32;
constexpr size_t kMaxListingFailures = 16;
constexpr int64_t kPauseAfterFailureMs = 1'000;
constexpr int64_t kIdleWorkerPollMs = 100;

// Returns the total number of splits that are allowed once `pages` pages have been listed. A split divides a range of
// keys between two workers. There is a limit, because each split may waste a request. Each of the first 128 pages
// allows one split, because many splits are needed to get past a prefix that all keys share. In addition, every 16th
// page allows one, which keeps the workers busy later.
size_t max_splits(size_t pages) { return std::min<size_t>(pages, 128) + pages / 16; }

// True if incrementing the byte at `index`, and dropping the later ones, yields a key that every store accepts.
bool may_increment(std::string_view key, size_t index) {
  const auto is_continuation = [](char byte) { return (static_cast<unsigned char>(byte) & 0xC0) == 0x80; };
  const char byte = key[index];
  if (is_continuation(byte)) return byte != '\xBF' && (index + 1 == key.size() || !is_continuation(key[index + 1]));
  return byte >= ' ' && byte < '~' && byte != '-' && byte != '.' && byte != '[';  // MinIO rejects "/." and "//"
}

// Returns a key that is above `after`, below `last` and as short as possible. Returns nullopt if that key would be
// longer than `max_bytes`.
std::optional<std::string> shortest_key_between(std::string_view after, std::string_view last, size_t max_bytes) {
  for (size_t index = 0; index < max_bytes; ++index) {
    if (!may_increment(after, index)) continue;
    std::string key(after.substr(0, index + 1));
    ++key.back();
    if (key < last) return key;
  }
  return std::nullopt;
}

}  // namespace

ParallelListing::ParallelListing(const Context& ctx, MountCacheState& mount, KeyLister& lister, const ReadStart& start,
                                 std::function<size_t()> allowed_workers)
    : ctx_(ctx), mount_(mount), lister_(lister), start_(start), allowed_workers_(std::move(allowed_workers)) {
  ranges_.push_back({"", std::string(ScanPlan::kAboveAllKeys), PageConfirmer(mount, PageConfirmer::Mode::bulk)});
}

size_t ParallelListing::requests() const {
  const MutexLock lock(mutex_);
  return requests_;
}

Result<void> ParallelListing::run(size_t max_requests) {
  work(0, std::min(kSequentialRequests, max_requests));
  if (requests() == kSequentialRequests) {
    parallel_for("ragfs-read", kMaxWorkers, kMaxWorkers, [&](size_t worker) { work(worker, max_requests); });
  }
  const MutexLock lock(mutex_);
  if (result_ && !ranges_.empty()) return fail(ErrorCode::too_large, "too many pages");
  return result_;
}

void ParallelListing::work(size_t worker, size_t max_requests) try {
  while (const std::optional<RangeRef> range = take_range(worker, max_requests)) {
    if (Result<void> listed = list_page(*range); !listed) return end_with(std::move(listed.error()));
  }
} catch (const std::exception&) {
  end_with({ErrorCode::internal, "out of memory"});
}

void ParallelListing::end_with(Error error) {
  const MutexLock lock(mutex_);
  if (result_) result_ = std::unexpected(std::move(error));
  changed_.notify_all();
}

Result<void> ParallelListing::check_wanted() const {
  if (ctx_.should_stop()) return fail(ErrorCode::timeout, "the listing took too long");
  const Validity root = mount_.cache_path(PathView()).check_subtrees(start_.stamp);
  const bool is_void = root == Validity::unconfirmed || root == Validity::changed;
  if (is_void || !mount_.uses_cache() || mount_.ages().is_expired(start_.time_ns)) {
    return fail(ErrorCode::cancelled, "the confirmations would not be used");
  }
  return {};
}

std::optional<ParallelListing::RangeRef> ParallelListing::take_range(size_t worker, size_t max_requests) {
  while (true) {
    if (Result<void> wanted = check_wanted(); !wanted) end_with(std::move(wanted.error()));
    const bool may_send = worker < allowed_workers_();
    const MutexLock lock(mutex_);
    if (!result_ || ranges_.empty() || requests_ >= max_requests) return std::nullopt;
    const RangeRef range = may_send && paused_until_.expired() ? find_or_split_range() : ranges_.end();
    if (range != ranges_.end()) {
      range->is_taken = true;
      ++requests_;
      return range;
    }
    changed_.wait_until(mutex_, Deadline::in_ms(kIdleWorkerPollMs));
  }
}

ParallelListing::RangeRef ParallelListing::find_or_split_range() {
  const RangeRef free = std::ranges::find(ranges_, false, &Range::is_taken);
  if (free != ranges_.end() || splits_ >= max_splits(requests_ - splits_)) return free;

  RangeRef widest = ranges_.end();
  std::string split_key;
  for (RangeRef range = ranges_.begin(); range != ranges_.end(); ++range) {
    // Choose the key at which this range would be split between two workers. It must not be longer than the common
    // prefix of the keys in the range's previous page (`shared_bytes`). A longer key is so close to the last listed key
    // that the next page would probably reach it, so the split would gain nothing.
    std::optional<std::string> key = shortest_key_between(range->after, range->last, range->shared_bytes);
    if (!key || (widest != ranges_.end() && key->size() >= split_key.size())) continue;
    widest = range;
    split_key = *std::move(key);
  }
  if (widest == ranges_.end()) return widest;
  ++splits_;
  std::string last = std::exchange(widest->last, split_key);
  return ranges_.insert(ranges_.end(),
                        Range{split_key, std::move(last), PageConfirmer(mount_, PageConfirmer::Mode::bulk)});
}

Result<void> ParallelListing::list_page(RangeRef range) {
  mount_.counters().add(CacheCounter::scan_requests);
  const Result<KeyPage> page = lister_.list_keys(ctx_, range->after);
  RAGFS_PAUSE_POINT("scan.after_backend_list");
  if (page) range->confirmer.add_page(range->after, *page, start_);
  if (range->confirmer.is_full()) return fail(ErrorCode::too_large, "too many keys");

  const MutexLock lock(mutex_);
  range->is_taken = false;
  changed_.notify_all();
  if (!page) {
    if (is_lasting(page.error().code) || ++failures_ >= kMaxListingFailures) return std::unexpected(page.error());
    paused_until_ = Deadline::in_ms(kPauseAfterFailureMs);
  } else if (page->next_after.empty() || page->next_after >= range->last) {
    ranges_.erase(range);
  } else {
    const std::string& first = page->keys.empty() ? range->after : page->keys.front().key;
    range->shared_bytes = static_cast<size_t>(std::ranges::mismatch(first, page->next_after).in1 - first.begin());
    range->after = page->next_after;
  }
  return {};
}

}  // namespace ragfs
