#include "ragfs/coordination/lock_mark_table.h"

#include <iterator>

#include "ragfs/base/check.h"

namespace ragfs {

bool LockMarkTable::add(const LogEntry& mark) {
  const MutexLock lock(mutex_);
  if (objects_ + mark.objects.size() > kMaxObjects) return false;
  RAGFS_DCHECK(!marks_.contains(mark.id));
  Mark& added = marks_[mark.id];
  added = {.position = mark.position, .objects = mark.objects};
  objects_ += added.objects.size();
  for (const ObjectId object : added.objects) {
    if (by_object_.try_emplace({object, mark.position}, &added).second) ++slot_counts_[slot_of(object)];
    slot_bounds_[slot_of(object)].store(mark.position, std::memory_order_release);  // marks arrive in the log's order
  }
  return true;
}

bool LockMarkTable::rejects(ObjectId object, uint64_t position, ObjectId entry) {
  if (slot_bounds_[slot_of(object)].load(std::memory_order_acquire) <= position) return false;
  const MutexLock lock(mutex_);
  const auto next = by_object_.upper_bound({object, UINT64_MAX});
  if (next == by_object_.begin()) return false;
  const auto& [key, newest] = *std::prev(next);
  if (key.first != object || newest->position <= position) return false;
  if (entry == kNoEntry || newest->rejected.contains(entry)) return true;
  if (newest->rejected.size() < kMaxRejected && objects_ < kMaxObjects) {
    newest->rejected.insert(entry);
    ++objects_;
  } else {
    newest->has_overflowed = true;
  }
  return true;
}

void LockMarkTable::end(uint64_t id, KeptEntries kept, const std::function<void(ObjectId, uint64_t)>& keep) {
  const MutexLock lock(mutex_);
  const auto found = marks_.find(id);
  if (found == marks_.end()) return;
  const Mark& mark = found->second;
  if (kept == KeptEntries::all || mark.has_overflowed) {
    for (const ObjectId object : mark.objects) keep(object, mark.position);
  } else {
    for (const ObjectId entry : mark.rejected) keep(entry, mark.position);
  }
  for (const ObjectId object : mark.objects) remove_object(object, mark.position);
  RAGFS_DCHECK(objects_ >= mark.objects.size() + mark.rejected.size());
  objects_ -= mark.objects.size() + mark.rejected.size();
  marks_.erase(found);
}

void LockMarkTable::remove_object(ObjectId object, uint64_t position) {
  if (by_object_.erase({object, position}) == 0) return;  // the mark names the object twice
  if (--slot_counts_[slot_of(object)] == 0) slot_bounds_[slot_of(object)].store(0, std::memory_order_release);
}

void LockMarkTable::clear() {
  const MutexLock lock(mutex_);
  for (const auto& [id, mark] : marks_) {
    for (const ObjectId object : mark.objects) remove_object(object, mark.position);
  }
  marks_.clear();
  objects_ = 0;
}

}  // namespace ragfs
