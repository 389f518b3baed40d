#include "ragfs/cache/scan/scan.h"

#include <algorithm>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/scan/parallel_listing.h"

namespace ragfs {
namespace {

// Returns the number of key prefixes under which `directory` may be stored. read_dir() sends a request for each of
// them. A name with special characters, such as "C++", has two spellings: RAGFS may escape it, but other programs do
// not. Each such name in the path therefore doubles the number.
size_t count_spellings(const KeyLister& lister, PathView directory) {
  constexpr size_t kMaxSpellings = 32;
  size_t spellings = 1;
  for (; !directory.is_root() && spellings < kMaxSpellings; directory = directory.parent()) {
    if (!lister.key_of(directory).value_or("").ends_with(directory.name())) spellings *= 2;
  }
  return spellings;
}

}  // namespace

std::optional<ReadStart> Scan::begin_request(size_t max_requests) {
  if (requests_ >= max_requests || ctx_.should_stop() || !mount_.uses_cache()) return std::nullopt;
  const CachePath root = mount_.cache_path(PathView());
  const ReadStart start{root.make_current(ctx_.deadline) ? root.view().now() : Stamp(), clock_.now_ns()};
  if (start.stamp.epoch == 0) {
    error_ = fail(ErrorCode::unavailable, "the invalidation log is unavailable").error();
    return std::nullopt;
  }
  count_requests(1);
  return start;
}

void Scan::count_requests(size_t count) {
  requests_ += count;
  mount_.counters().add(CacheCounter::scan_requests, count);
}

void Scan::record_listings(const PageConfirmer::Outcome& outcome) {
  for (const auto& [directory, was_used] : outcome.listings) plan_.cover_listing(directory, was_used, clock_.now_ns());
}

std::optional<Scan::PageEnd> Scan::cover_page(const std::string& after, bool explores, size_t max_requests) {
  const std::optional<ReadStart> start = begin_request(max_requests);
  if (!start) return std::nullopt;
  const Result<KeyPage> page = lister_.list_keys(ctx_, after);
  RAGFS_PAUSE_POINT("scan.after_backend_list");
  if (!page) {
    if (!ctx_.should_stop()) error_ = page.error();
    return std::nullopt;
  }
  probes_subdirectories_ = page->may_omit_keys;
  const PageConfirmer::Outcome outcome = confirmer_.add_page(after, *page, *start);
  record_listings(outcome);
  const auto* const range = plan_.cover_page(after, *page, outcome.uses, explores, clock_.now_ns());
  if (range == nullptr || !range->second.is_cached) ++speculative_requests_;
  if (page->next_after.empty()) return PageEnd{std::string(ScanPlan::kAboveAllKeys)};
  return PageEnd{page->next_after, range != nullptr && range->first == page->next_after};
}

// The planned ranges of object keys are listed in key order, even if later ranges are read more often. The pages then
// do not overlap, and consecutive pages can together revalidate the listing of a directory. A rarely read range is
// listed only if enough requests remain for the most frequently read ranges that follow it.
void Scan::cover_ranges(size_t max_requests) {
  while (requests_ < max_requests && plan_.next_pending("") != nullptr) {
    const size_t available = max_requests - requests_;
    // Keep an eighth of the requests in reserve, for ranges that have grown and now need more than one page.
    const std::vector<std::string> preferred = plan_.most_used_ranges(available - available / 8);
    PageEnd end;
    for (std::string passed; const auto* const next = plan_.next_pending(passed);) {
      const auto& [last, range] = *next;
      const auto ahead = std::ranges::lower_bound(preferred, last);
      const size_t reserved = static_cast<size_t>(preferred.end() - ahead);
      const bool has_spare = requests_ + reserved + reserved / 7 < max_requests;
      if (!has_spare && (reserved == 0 || *ahead != last)) {
        passed = last;
        continue;
      }
      // Choose where the next page starts, which is normally the start of `range`. A range that no scan has listed yet
      // (`scan == 0`) is just one newly cached key. If cached keys reached the end of the previous page (`is_dense`),
      // that key probably follows soon. In that case, continue right after the previous page, so that no keys are
      // skipped.
      const bool continues = end.is_dense && has_spare && range.scan == 0;
      const std::string after = continues ? end.key : std::max(end.key, range.after);
      std::optional<PageEnd> covered = cover_page(after, /*explores=*/false, max_requests);
      if (!covered) return;
      end = *std::move(covered);
      passed = end.key;
    }
  }
}

void Scan::cover_listings(size_t max_requests) {
  for (const auto& [directory, expected_requests] : plan_.pending_listings()) {
    if (requests_ + expected_requests > max_requests) continue;
    const size_t available = max_requests - requests_;
    const std::optional<ReadStart> start = begin_request(max_requests);
    if (!start) return;
    const ReadDirOptions bounded{.max_entries = available * kKeysPerPage - 1};
    const FlaggedResult<std::vector<FileInfo>> entries = mount_.backend().read_dir(ctx_, directory, bounded);
    RAGFS_PAUSE_POINT("scan.after_backend_list");
    if (entries) {
      const auto probes = probes_subdirectories_ ? std::ranges::count_if(*entries, &FileInfo::is_dir) : 0;
      const size_t further_requests =
          entries->size() / kKeysPerPage + static_cast<size_t>(probes) + count_spellings(lister_, directory) - 1;
      count_requests(further_requests);
      plan_.set_listing_requests(directory, 1 + further_requests);
      record_listings(confirmer_.add_listing(directory, *entries, *start));
    } else if (const ErrorCode code = entries.error().code; code == ErrorCode::too_large) {
      count_requests(available - 1);
      plan_.set_listing_requests(directory, 2 * available);
    } else if (is_absence(code) || code == ErrorCode::permission_denied) {
      plan_.remove_listing(directory);
    } else {
      if (!ctx_.should_stop()) error_ = entries.error();
      return;
    }
  }
}

void Scan::cover_tree(const ReadStart& start, size_t max_requests, std::function<size_t()> allowed_workers) {
  mount_.cache_path(PathView()).confirmations->reset_bulk(start);
  ParallelListing listing(ctx_, mount_, lister_, start, std::move(allowed_workers));
  if (const Result<void> listed = listing.run(max_requests); !listed) error_ = listed.error();
  requests_ += listing.requests();
}

void Scan::explore(PathView path, size_t max_requests) {
  const auto cover = [&](const std::string& key, std::string_view last) {
    for (std::string after = key_before(key); (after = plan_.skip_covered(after)) < last;) {
      if (!cover_page(after, /*explores=*/true, max_requests)) return false;
    }
    return true;
  };
  const Result<std::string> key = lister_.key_of(path);
  if (!key || plan_.skip_covered(*key) != *key) return;
  // First list one page from the start of the tree. If the tree is small, that one page revalidates all its files and
  // listings.
  if (max_requests > 1 && !cover("", "\x01")) return;
  for (PathView above = path; !above.is_root(); above = above.parent()) {
    const std::string first = lister_.key_of(above).value_or("");
    // '0' is the character after '/', so all keys below the directory `first` sort before `first + '0'`.
    if (!cover(first, first + '0')) return;
  }
  cover("", ScanPlan::kAboveAllKeys);
}

}  // namespace ragfs
