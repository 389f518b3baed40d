// CreatedObjects: the metadata of the empty objects that this process has created last.
//
// An exclusive create in the FUSE mount stores an empty file, and close() replaces that version. The replacement needs
// the old object's write ID and headers, for which it would otherwise send a HEAD.
// Bounds: 64 objects; a new one may displace any other.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"

namespace ragfs::s3 {

class CreatedObjects {
 public:
  void add(const std::string& key, ObjectMeta object) {
    object.key = key;
    const ForkSafeLock lock(mutex_);
    slots_[hash64(key) % kSlots] = std::move(object);
  }
  // Returns the object, and forgets it. The caller must know that it has not been changed since.
  std::optional<ObjectMeta> take(const std::string& key) {
    const ForkSafeLock lock(mutex_);
    ObjectMeta& slot = slots_[hash64(key) % kSlots];
    if (slot.key != key) return std::nullopt;
    return std::exchange(slot, {});
  }

 private:
  static constexpr size_t kSlots = 64;

  Mutex mutex_;
  std::array<ObjectMeta, kSlots> slots_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::s3
