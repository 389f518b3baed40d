#include "ragfs/cache/scan/scan_plan.h"

#include <algorithm>
#include <tuple>

namespace ragfs {
namespace {

constexpr double kUsesKeptPerScan = 0.75;
constexpr double kMinRecentUses = 0.1;  // after a single read, a range of keys counts as recently used for eight scans
constexpr int64_t kKeepCachedNs = ScanPlan::kInUseMs * kNsPerMs;
// A range that was listed only because a key near it was read stays for the few scans that show whether it is read too.
constexpr int64_t kKeepExploredNs = 2 * 60 * kNsPerSec;

void add_uses(ScanPlan::Usage& usage, double uses, int64_t now_ns) {
  usage.uses += uses;
  usage.used_at_ns = now_ns;
  usage.is_cached = true;
}

// If `items`, the planned ranges of keys or the planned listings, is full, drops the least used quarter of them. Among
// equally used items, it drops every fourth one instead of adjacent ones. A dropped range then lies between remaining
// ranges, so the pages that a scan lists for those probably include its keys too.
template <typename Map>
void make_room_in_plan(Map& items) {
  if (items.size() < ScanPlan::kMaxItems) return;
  std::vector<std::pair<std::tuple<double, uint64_t, size_t>, typename Map::iterator>> ranked;
  for (auto it = items.begin(); it != items.end(); ++it) {
    ranked.push_back({{it->second.uses, it->second.scan, ranked.size() % 4}, it});
  }
  const auto kept = ranked.begin() + std::ssize(ranked) / 4;
  std::nth_element(ranked.begin(), kept, ranked.end(), [](const auto& a, const auto& b) { return a.first < b.first; });
  for (auto it = ranked.begin(); it != kept; ++it) items.erase(it->second);
}

template <typename Map>
void age_plan_items(Map& items, int64_t now_ns) {
  std::erase_if(items, [&](const auto& item) {
    return now_ns - item.second.used_at_ns > (item.second.is_cached ? kKeepCachedNs : kKeepExploredNs);
  });
  for (auto& item : items) item.second.uses *= kUsesKeptPerScan;
}

template <typename Map>
std::vector<const typename Map::value_type*> pending_by_uses(const Map& items, uint64_t scan) {
  std::vector<const typename Map::value_type*> pending;
  for (const auto& item : items) {
    if (item.second.scan != scan && item.second.is_cached) pending.push_back(&item);
  }
  std::ranges::stable_sort(pending, [](const auto* a, const auto* b) { return a->second.uses > b->second.uses; });
  return pending;
}

}  // namespace

std::string key_before(std::string key) {
  if (key.empty()) return key;
  const auto last = static_cast<unsigned char>(key.back());
  while (key.size() > 1 && (static_cast<unsigned char>(key.back()) & 0xC0) == 0x80) key.pop_back();
  key.pop_back();
  // Use '.' as the character before '0'. The direct predecessor is '/', which could form "//", and MinIO rejects that.
  if (last > ' ' && last < 0x80) key += last == '0' ? '.' : static_cast<char>(last - 1);
  key += last > ' ' ? "~" : "";
  return key;
}

void ScanPlan::add_key(const std::string& key, bool is_directory, double uses, int64_t now_ns) {
  make_room_in_plan(ranges_);
  std::string last = is_directory ? key + '/' : key;
  if (key.empty()) last = "\x01";
  auto range = ranges_.lower_bound(last);
  if (range == ranges_.end() || range->second.after >= last) {
    range = ranges_.emplace_hint(range, last, Range{{}, key_before(key)});
  }
  add_uses(range->second, uses, now_ns);
}

void ScanPlan::add_listing(const Path& directory, double uses, int64_t now_ns) {
  make_room_in_plan(listings_);
  add_uses(listings_[directory], uses, now_ns);
}

void ScanPlan::begin_scan(int64_t now_ns) {
  ++scan_;
  // Drop the ranges and listings that have not been read for some time. Measure that time only up to the start of the
  // previous scan (`began_ns_`). The plan learns of cache hits when a scan lists their entries, so it may not know of
  // later hits yet.
  age_plan_items(ranges_, began_ns_);
  age_plan_items(listings_, began_ns_);
  began_ns_ = now_ns;
}

const std::pair<const std::string, ScanPlan::Range>* ScanPlan::cover_page(const std::string& after, const KeyPage& page,
                                                                          size_t uses, bool explores, int64_t now_ns) {
  const std::string end(page.next_after.empty() ? kAboveAllKeys : std::string_view(page.next_after));
  Range merged{{.used_at_ns = explores ? now_ns : 0, .scan = scan_}, after};
  std::string last;
  for (auto it = ranges_.upper_bound(after); it != ranges_.end() && it->second.after < end; it = ranges_.erase(it)) {
    Range& range = it->second;
    // If the range begins before the page, keep that first part as a separate range.
    if (range.after < after && range.scan != 0) ranges_.emplace(after, range);
    merged.used_at_ns = std::max(merged.used_at_ns, range.used_at_ns);
    merged.is_cached = merged.is_cached || range.is_cached;
    last = std::min(it->first, end);
    if (it->first > end) {  // the range ends beyond this page, because keys were created in it
      merged.uses = std::max(merged.uses, range.uses);
      range.after = end;
      break;
    }
    merged.uses += range.uses;
  }
  if (last.empty() && !explores) return nullptr;
  // If the merged range reaches into the last quarter of the page, extend it to the end of the page. The next page then
  // starts without a gap, which is necessary to revalidate a directory whose keys span both pages. Do not extend a
  // shorter range: a range that fills its page costs a second request as soon as one more key is created in it.
  if (explores || page.keys.empty() || last >= page.keys[page.keys.size() * 3 / 4].key) last = end;
  if (uses > 0) add_uses(merged, static_cast<double>(uses), now_ns);
  return &*ranges_.insert_or_assign(std::move(last), std::move(merged)).first;
}

void ScanPlan::cover_listing(const Path& directory, bool was_used, int64_t now_ns) {
  if (was_used) add_listing(directory, 1, now_ns);
  if (const auto found = listings_.find(directory); found != listings_.end()) found->second.scan = scan_;
}

const std::pair<const std::string, ScanPlan::Range>* ScanPlan::next_pending(const std::string& key) const {
  const auto found = std::find_if(ranges_.upper_bound(key), ranges_.end(),
                                  [&](const auto& item) { return item.second.scan != scan_; });
  return found == ranges_.end() ? nullptr : &*found;
}

std::string ScanPlan::skip_covered(std::string after) const {
  auto it = ranges_.upper_bound(after);
  for (; it != ranges_.end() && it->second.scan == scan_ && it->second.after <= after; ++it) after = it->first;
  return after;
}

// There are two sorts of ranges: single keys that no scan has listed yet, and whole pages. Their `uses` (estimates of
// how much they are read) are not comparable, because a page counts the reads of all its keys, and a single key does
// not count those of its neighbors. Part of `count` is therefore reserved for the single keys.
std::vector<std::string> ScanPlan::most_used_ranges(size_t count) const {
  const auto pending = pending_by_uses(ranges_, scan_);
  const auto used_pages = static_cast<size_t>(std::ranges::count_if(
      pending, [](const auto* item) { return item->second.scan != 0 && item->second.uses >= kMinRecentUses; }));
  const size_t single_keys = std::max(count / 8, (count - std::min(count, used_pages) + 1) / 2);
  std::vector<std::string> keys;
  for (const auto* item : pending) {
    if (item->second.scan == 0 && item->second.uses >= kMinRecentUses && keys.size() < single_keys) {
      keys.push_back(item->first);
    }
  }
  for (const auto* item : pending) {
    if (item->second.scan != 0 && keys.size() < count) keys.push_back(item->first);
  }
  std::ranges::sort(keys);
  return keys;
}

std::vector<std::pair<Path, size_t>> ScanPlan::pending_listings() const {
  std::vector<std::pair<Path, size_t>> listings;
  for (const auto* item : pending_by_uses(listings_, scan_)) listings.emplace_back(item->first, item->second.requests);
  return listings;
}

size_t ScanPlan::pending_cached_ranges() const {
  return static_cast<size_t>(std::ranges::count_if(
      ranges_, [&](const auto& item) { return item.second.scan != scan_ && item.second.is_cached; }));
}

}  // namespace ragfs
