#include "ragfs/store/index/offload_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "ragfs/base/check.h"

namespace ragfs {

bool OffloadQueue::has_space(uint64_t bytes) const {
  const MutexLock lock(mutex_);
  return !stopped_ && !released_ && items_.size() < max_records_ && bytes_ + bytes <= max_bytes_;
}

OffloadQueue::Offer OffloadQueue::offer(DiskRecord record, DiskIndex& index, const ChangeTracker& changes,
                                        uint64_t ticket) {
  const uint64_t bytes = record.disk_bytes();
  const MutexLock lock(mutex_);
  // Checked under the lock that remove() takes: a concurrent change either removes this record or is detected here.
  if (changes.changed_since(record.hash, ticket)) return Offer::changed;
  // The writer may have indexed this hash since the caller checked.
  if (items_.contains(record.hash) || index.peek(record.hash)) return Offer::already_present;
  if (stopped_ || released_ || items_.size() >= max_records_ || bytes_ + bytes > max_bytes_) return Offer::full;
  // Drop the IDs of ended tasks. They would accumulate while the disk is suspended and take() is not called.
  for (std::deque<TaskId>* ids : {&order_, &by_age_}) {
    if (ids->size() <= 2 * items_.size() + 64) continue;
    std::erase_if(*ids, [this](const TaskId& id) RAGFS_REQUIRES(mutex_) { return find_task(id) == nullptr; });
  }
  record.generation = index.next_generation();
  RAGFS_DCHECK(by_age_.empty() || by_age_.back().second < record.generation);
  order_.emplace_back(record.hash, record.generation);
  by_age_.emplace_back(record.hash, record.generation);
  bytes_ += bytes;
  waiting_bytes_ += bytes;
  const uint64_t hash = record.hash;
  items_[hash] = {std::move(record), clock_.monotonic_ns(), false};
  // Once the queue is non-empty the writer uses a timed wait, so it need not be woken for every record.
  if (order_.size() == 1 || waiting_bytes_ >= batch_bytes_) changed_.notify_all();
  return Offer::queued;
}

std::optional<DiskRecord> OffloadQueue::find(std::string_view key, uint64_t hash) const {
  const MutexLock lock(mutex_);
  const auto found = items_.find(hash);
  if (found == items_.end() || found->second.record.key != key) return std::nullopt;
  return found->second.record;
}

void OffloadQueue::erase_item(std::unordered_map<uint64_t, Item>::iterator item) {
  const uint64_t bytes = item->second.record.disk_bytes();
  bytes_ -= bytes;
  if (!item->second.taken) waiting_bytes_ -= bytes;
  items_.erase(item);
  RAGFS_DCHECK(waiting_bytes_ <= bytes_ && items_.empty() == (bytes_ == 0));
  if (items_.empty()) changed_.notify_all();
}

void OffloadQueue::remove(uint64_t hash) {
  const MutexLock lock(mutex_);
  if (const auto found = items_.find(hash); found != items_.end()) erase_item(found);
}

OffloadQueue::Item* OffloadQueue::find_task(const TaskId& id) {
  const auto found = items_.find(id.first);
  if (found == items_.end() || found->second.record.generation != id.second) return nullptr;
  return &found->second;
}

size_t OffloadQueue::remove_prefixes(std::span<const std::string> prefixes) {
  const MutexLock lock(mutex_);
  size_t removed = 0;
  for (auto item = items_.begin(); item != items_.end();) {
    const auto next = std::next(item);
    const std::string& key = item->second.record.key;
    // A taken record may reach the disk even if its task ends. Its task stays, so that DiskShard::purge() can wait for
    // the write with wait_empty() and then purge the bucket.
    const bool waiting = !item->second.taken;
    if (waiting && std::ranges::any_of(prefixes, [&](const std::string& prefix) { return key.starts_with(prefix); })) {
      erase_item(item);
      ++removed;
    }
    item = next;
  }
  return removed;
}

bool OffloadQueue::is_live(const DiskRecord& record) const {
  const MutexLock lock(mutex_);
  const auto found = items_.find(record.hash);
  return found != items_.end() && found->second.record.generation == record.generation;
}

bool OffloadQueue::batch_ready(uint64_t max_bytes, int64_t max_delay_ms) {
  while (!order_.empty() && find_task(order_.front()) == nullptr) order_.pop_front();
  if (order_.empty()) return false;
  if (flush_requested_ || stopped_ || waiting_bytes_ >= max_bytes) return true;
  const int64_t waited_ns = clock_.monotonic_ns() - find_task(order_.front())->queued_at_ns;
  return waited_ns >= max_delay_ms * 1'000'000;
}

std::vector<DiskRecord> OffloadQueue::take(uint64_t max_bytes, int64_t max_delay_ms, Deadline until) {
  std::vector<DiskRecord> batch;
  const MutexLock lock(mutex_);
  batch_bytes_ = max_bytes;
  while (!batch_ready(max_bytes, max_delay_ms)) {
    if (stopped_ || until.expired()) return batch;
    const Deadline next = order_.empty() ? until : Deadline::earlier(until, Deadline::in_ms(max_delay_ms));
    changed_.wait_until(mutex_, next);
  }
  uint64_t bytes = 0;
  while (!order_.empty()) {
    Item* item = find_task(order_.front());
    if (item == nullptr) {
      order_.pop_front();
      continue;
    }
    const uint64_t more = item->record.disk_bytes();
    if (!batch.empty() && bytes + more > max_bytes) break;
    bytes += more;
    RAGFS_DCHECK(!item->taken && waiting_bytes_ >= more);
    waiting_bytes_ -= more;
    item->taken = true;
    batch.push_back(item->record);
    order_.pop_front();
  }
  return batch;
}

size_t OffloadQueue::complete(const std::vector<DiskRecord>& batch) {
  const MutexLock lock(mutex_);
  size_t ended = 0;
  for (const DiskRecord& record : batch) {
    const auto found = items_.find(record.hash);
    if (found == items_.end() || found->second.record.generation != record.generation) continue;
    RAGFS_DCHECK(found->second.taken);
    erase_item(found);
    ++ended;
  }
  if (items_.empty()) flush_requested_ = false;
  return ended;
}

size_t OffloadQueue::expire(int64_t older_than_ms) {
  const MutexLock lock(mutex_);
  const int64_t before_ns = clock_.monotonic_ns() - older_than_ms * 1'000'000;
  size_t expired = 0;
  for (; !by_age_.empty(); by_age_.pop_front()) {
    const Item* oldest = find_task(by_age_.front());
    if (oldest == nullptr) continue;
    if (oldest->queued_at_ns >= before_ns) break;
    erase_item(items_.find(by_age_.front().first));
    ++expired;
  }
  return expired;
}

void OffloadQueue::requeue(const std::vector<DiskRecord>& batch) {
  const MutexLock lock(mutex_);
  for (auto record = batch.rbegin(); record != batch.rend(); ++record) {
    Item* item = find_task({record->hash, record->generation});
    if (item == nullptr) continue;
    RAGFS_DCHECK(item->taken);
    item->taken = false;
    waiting_bytes_ += record->disk_bytes();
    order_.emplace_front(record->hash, record->generation);
  }
}

void OffloadQueue::request_flush() {
  const MutexLock lock(mutex_);
  flush_requested_ = !items_.empty();
  changed_.notify_all();
}

size_t OffloadQueue::release() {
  std::unordered_map<uint64_t, Item> ended;  // freed outside the lock
  const MutexLock lock(mutex_);
  const size_t released = items_.size();
  released_ = true;
  ended.swap(items_);
  order_.clear();
  by_age_.clear();
  bytes_ = 0;
  waiting_bytes_ = 0;
  changed_.notify_all();
  return released;
}

bool OffloadQueue::wait_empty(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (!items_.empty()) {
    if (!changed_.wait_until(mutex_, deadline) && !items_.empty()) return false;
  }
  return true;
}

void OffloadQueue::stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  changed_.notify_all();
}

size_t OffloadQueue::records() const {
  const MutexLock lock(mutex_);
  return items_.size();
}

uint64_t OffloadQueue::bytes() const {
  const MutexLock lock(mutex_);
  return bytes_;
}

}  // namespace ragfs
