// ReadDigests: remembers the digest of the last consistent result of each read, in a direct-mapped table.
//
// It holds no content, and says nothing about freshness. It only shows that a new result is not torn.
// Thread-safety: all methods may be called from any thread. A digest includes its key, so a race can only cause a miss.
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/file_system.h"

namespace ragfs {

class ReadDigests {
 public:
  // Each slot takes 16 bytes. Requires at least one.
  explicit ReadDigests(size_t slots) : slots_(slots) {}

  static uint64_t key_of(PathView path, const ReadRange& range) {
    return hash64(path.text(), mix64(range.offset) ^ range.size);
  }

  void put(uint64_t key, const FileContent& content) {
    Slot& slot = slots_[key % slots_.size()];
    slot.key = key;
    slot.digest = digest_of(key, content);
  }
  void erase(uint64_t key) { slots_[key % slots_.size()].key = 0; }
  bool contains(uint64_t key) const { return slots_[key % slots_.size()].key == key; }
  // Whether put() has got the same bytes with the same version.
  bool matches(uint64_t key, const FileContent& content) const {
    return slots_[key % slots_.size()].digest == digest_of(key, content);
  }

 private:
  struct Slot {
    std::atomic<uint64_t> key;
    std::atomic<uint64_t> digest;
  };

  static uint64_t digest_of(uint64_t key, const FileContent& content) {
    return hash64(content.data.view(), hash64(content.meta.version, key));
  }

  std::vector<Slot> slots_;
};

}  // namespace ragfs
