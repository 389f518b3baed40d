#include "ragfs/cache/scan/scan_plan.h"

#include <algorithm>
#include <functional>
#include <iterator>
#include <vector>

namespace ragfs {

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

void ScanPlan::add_use(const Entry& entry, int64_t time_ns) {
  if (const auto known = uses_.find(entry); known != uses_.end()) {
    known->second.last_ns = time_ns;
    return;
  }
  const auto& [path, kind] = entry;
  const Result<std::string> key = lister_.key_of(path);
  if (!key) return;
  if (uses_.size() >= kMaxUses) {
    std::vector<int64_t> times_ns;
    for (const auto& used : uses_) times_ns.push_back(used.second.last_ns);
    std::ranges::sort(times_ns);
    drop_uses_before(times_ns[kMaxUses / 2] + 1);
  }
  std::string last = *key;
  // '0' is the character after '/', so all keys below a directory sort before its own key with a '0' appended.
  if (kind == ObjectKind::listing) last = key->empty() ? std::string(kAboveAllKeys) : *key + '0';
  if (kind == ObjectKind::subtree) last += '/';
  uses_.emplace(entry, Use{.after = key_before(*key),
                           .last = std::move(last),
                           .is_escaped = *key != path.view().text().substr(1),
                           .first_ns = time_ns,
                           .last_ns = time_ns});
}

void ScanPlan::drop_uses_before(int64_t time_ns) {
  std::erase_if(uses_, [&](const auto& used) { return used.second.last_ns < time_ns; });
}

void ScanPlan::add_page(const std::string& after, const KeyPage& page, const ReadStart& sent) {
  if (pages_.size() >= kMaxPages) pages_.clear();
  std::string last(page.next_after.empty() ? kAboveAllKeys : std::string_view(page.next_after));
  // Forget the pages that start within this one, so that neighboring entries come to share a request.
  if (after < last) pages_.erase(pages_.upper_bound(after), pages_.lower_bound(last));
  pages_.insert_or_assign(after, Page{std::move(last), page.may_omit_keys, sent});
}

void ScanPlan::add_listing(const Path& directory, const std::optional<ReadStart>& sent) {
  if (const auto used = uses_.find({directory, ObjectKind::listing}); used != uses_.end()) used->second.listed = sent;
}

std::optional<ScanPlan::Request> ScanPlan::request_for(const Entry& entry) const {
  const auto used = uses_.find(entry);
  return used == uses_.end() ? std::nullopt : choose_request(*used);
}

std::optional<ScanPlan::Request> ScanPlan::choose_request(const Uses::value_type& used) const {
  const auto& [entry, use] = used;
  const auto next = pages_.upper_bound(use.after);
  if (next == pages_.begin()) return Request();
  const auto& [after, page] = *std::prev(next);
  const bool is_listing = entry.second == ObjectKind::listing;
  if (!is_listing || !(use.is_escaped || page.may_omit_keys)) {
    if (page.last >= use.last) return Request{after, std::nullopt, page.sent};
    const PathView path = entry.first;
    const PathView scope = PathView::from_normal(path.text().substr(0, scope_length(path)));
    for (const PathView first : {scope, path.is_root() ? path : path.parent(), path}) {
      std::string nearer = key_before(lister_.key_of(first).value_or(""));
      if (nearer > after && nearer <= use.after) return Request{std::move(nearer), std::nullopt};
    }
  }
  if (!is_listing || !use.listed) return std::nullopt;
  return Request{"", entry.first, *use.listed};
}

std::optional<ScanPlan::Request> ScanPlan::next_due(size_t count, int64_t due_ns) const {
  std::vector<const Uses::value_type*> latest;
  for (const auto& used : uses_) latest.push_back(&used);
  std::ranges::stable_sort(latest, std::greater(), [](const auto* used) { return used->second.last_ns; });
  std::vector<Request> seen;
  std::optional<Request> due;
  for (const auto* used : latest) {
    const std::optional<Request> request = choose_request(*used);
    if (!request) continue;
    const auto is_same = [&](const Request& other) {
      return other.after == request->after && other.directory == request->directory;
    };
    if (std::ranges::none_of(seen, is_same)) seen.push_back(*request);
    if (seen.size() > count) break;
    // Prefer the lowest key, because its page may also reach the entries of the other requests.
    const bool is_due = std::max(request->last_sent.time_ns, used->second.first_ns) <= due_ns;
    if (is_due && (!due || request->after < due->after)) due = request;
  }
  return due;
}

}  // namespace ragfs
