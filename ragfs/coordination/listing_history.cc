#include "ragfs/coordination/listing_history.h"

#include <algorithm>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

// `objects` is the list of IDs in one log item. If `listing` comes after a ChainMarker in it, the item can have changed
// only one child of that directory: the nearest earlier ID that is not a marker. Adds that child to `children`, unless
// it is a lock file (`child_is_unlisted`). Returns false if the item names `listing` with no ChainMarker before it,
// because the item may then have changed any child.
bool add_changed_child(const std::vector<ObjectId>& objects, ObjectId listing, ListingHistory::Children& children) {
  const auto named = std::ranges::find(objects, listing);
  if (named == objects.end()) return true;
  const auto marker = std::find_if(std::reverse_iterator(named), objects.rend(), is_chain_marker);
  const auto child = std::find_if_not(std::reverse_iterator(named), objects.rend(), is_chain_marker);
  if (marker == objects.rend() || child == objects.rend()) return false;
  switch (ChainMarker{*marker}) {
    case ChainMarker::child_may_appear: children.try_emplace(*child, ChainMarker::child_may_appear); break;
    case ChainMarker::child_may_change: children[*child] = ChainMarker::child_may_change; break;
    case ChainMarker::child_is_unlisted: break;
  }
  return true;
}

}  // namespace

void ListingHistory::restart(uint64_t epoch, uint64_t position, const std::vector<LogEntry>& open_intents) {
  const MutexLock lock(mutex_);
  epoch_ = epoch;
  complete_after_ = position;
  items_.clear();
  index_.clear();
  objects_ = 0;
  open_intents_.clear();
  for (const LogEntry& intent : open_intents) open_intents_.try_emplace(intent.id, intent.objects);
}

void ListingHistory::add(const LogEntry& entry) {
  const MutexLock lock(mutex_);
  if (entry.kind == LogEntryKind::intent) {
    open_intents_.try_emplace(entry.id, entry.objects);
    return;
  }
  if (entry.kind != LogEntryKind::mark) open_intents_.erase(entry.id);
  if (entry.objects.empty()) return;
  // Only mutations of object stores name their ancestors' listings after a ChainMarker. Store nothing until the first
  // such item appears, so that other backends use no memory for the history.
  if (items_.empty() && std::ranges::none_of(entry.objects, is_chain_marker)) {
    complete_after_ = entry.position;
    return;
  }
  RAGFS_DCHECK(items_.empty() || items_.back().position < entry.position);
  items_.push_back({entry.position, entry.objects});
  objects_ += entry.objects.size();
  for (const ObjectId object : entry.objects) index_.emplace(object, entry.position);
  while (objects_ > kMaxObjects) {
    complete_after_ = items_.front().position;
    RAGFS_DCHECK(objects_ >= items_.front().objects.size());
    objects_ -= items_.front().objects.size();
    for (const ObjectId object : items_.front().objects) index_.erase({object, complete_after_});
    items_.pop_front();
  }
}

std::optional<ListingHistory::Children> ListingHistory::changed_children(ObjectId listing,
                                                                         const std::vector<ObjectId>& enclosing,
                                                                         uint64_t epoch, uint64_t position) const {
  const MutexLock lock(mutex_);
  if (epoch != epoch_ || position < complete_after_) return std::nullopt;
  Children children;
  for (const auto& [id, objects] : open_intents_) {
    const bool covers_directory = std::ranges::find_first_of(objects, enclosing) != objects.end();
    if (covers_directory || !add_changed_child(objects, listing, children)) return std::nullopt;
  }
  for (const ObjectId subtree : enclosing) {
    const auto next = index_.upper_bound({subtree, position});
    if (next != index_.end() && next->first == subtree) return std::nullopt;
  }
  for (auto next = index_.upper_bound({listing, position}); next != index_.end() && next->first == listing; ++next) {
    const auto item = std::ranges::lower_bound(items_, next->second, {}, &Item::position);
    if (!add_changed_child(item->objects, listing, children)) return std::nullopt;
  }
  return children;
}

bool ListingHistory::has_one_listed_change(ObjectId listing, uint64_t epoch, uint64_t position) const {
  const MutexLock lock(mutex_);
  if (epoch != epoch_ || position < complete_after_) return false;
  size_t changes = 0;
  for (auto next = index_.upper_bound({listing, position}); next != index_.end() && next->first == listing; ++next) {
    const auto item = std::ranges::lower_bound(items_, next->second, {}, &Item::position);
    Children children;
    if (!add_changed_child(item->objects, listing, children) || !children.empty()) ++changes;
  }
  return changes == 1;
}

}  // namespace ragfs
