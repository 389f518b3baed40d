// OwnWrites: the versions of the files that this process wrote last.
//
// inotify also reports the writes of this process. If the reported file still has the version in this table, the event
// came from our own write, and the file's entry stays valid. The table has a fixed size. If another file has taken a
// file's slot, the event is treated as an outside change, and the entry is revalidated.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <string_view>

#include "ragfs/base/hash.h"

namespace ragfs {

// Remembers the version that this process last wrote to a file. Each parameter `file` is the file's ID in the log.
class OwnWrites {
 public:
  void add(uint64_t file, std::string_view version) noexcept { slot_of(file).store(hash64(version, file)); }
  void forget(uint64_t file) noexcept { slot_of(file).store(0); }
  bool contains(uint64_t file, std::string_view version) noexcept {
    return !version.empty() && slot_of(file).load() == hash64(version, file);
  }

 private:
  static constexpr size_t kSlots = 4096;
  std::atomic<uint64_t>& slot_of(uint64_t file) noexcept { return slots_[(file >> 1) % kSlots]; }

  std::array<std::atomic<uint64_t>, kSlots> slots_{};
};

}  // namespace ragfs
