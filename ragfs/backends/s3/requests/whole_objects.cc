#include "ragfs/backends/s3/requests/whole_objects.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs::s3 {

void WholeObjects::add(Object object) {
  if (object.data.size() < kMinObjectBytes || object.version.empty()) return;
  const Deadline expiry = object.expiry = Deadline::in_ms(kUnusedMs);
  remove(object.key);
  {
    const ForkSafeLock lock(mutex_);
    uint64_t bytes = 0;
    for (const Object& older : objects_) bytes += older.data.size();
    for (; bytes > kMaxBytes; objects_.pop_front()) {
      // Readers that evicted each other's objects would download them again for every part.
      const bool is_being_read = objects_.front().expiry.remaining_ns() > (kUnusedMs - kReadPauseMs) * kNsPerMs;
      if (is_being_read && bytes <= kMaxBytesBeingRead) break;
      bytes -= objects_.front().data.size();
    }
    objects_.push_back(std::move(object));
  }
  (void)expiry_.wake_at(expiry);  // without a thread, the limits in bytes still apply
}

std::optional<WholeObjects::Object> WholeObjects::find(const std::string& key) {
  const ForkSafeLock lock(mutex_);
  const auto found = std::ranges::find(objects_, key, &Object::key);
  if (found == objects_.end()) return std::nullopt;
  found->expiry = Deadline::in_ms(kUnusedMs);
  objects_.splice(objects_.end(), objects_, found);
  return *found;
}

void WholeObjects::remove(const std::string& key) {
  const ForkSafeLock lock(mutex_);
  objects_.remove_if([&](const Object& object) { return object.key == key; });
}

Deadline WholeObjects::remove_unused() {
  const ForkSafeLock lock(mutex_);
  objects_.remove_if([](const Object& object) { return object.expiry.expired(); });
  return objects_.empty() ? Deadline::never() : objects_.front().expiry;
}

}  // namespace ragfs::s3
