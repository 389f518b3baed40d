// SiblingReads: detects that the files of a listed directory are being read one after another, in any order.
//
// A copy, tar or ripgrep reads a tree in this way. The pattern is detected after reads of three different files in
// quick succession. One read is enough if a prefetched sibling was read during the last second, because the reader has
// then probably moved on from the previous directory.
// The table has a fixed size. If another directory takes a directory's slot, reads in the replaced directory are not
// detected until it is listed again.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <cstdint>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

// Directories and files are identified by hashes of their paths.
class SiblingReads {
 public:
  void on_listing(uint64_t directory) {
    const MutexLock lock(mutex_);
    slots_[directory % kSlots] = {.directory = directory};
  }
  bool was_listed(uint64_t directory) const {
    const MutexLock lock(mutex_);
    return slots_[directory % kSlots].directory == directory;
  }

  // Records a miss of `file`, or its first read after it was prefetched as the neighbor of another file. Returns true
  // if the files around `file` should be prefetched. That is the case when the reads first show that a program is going
  // through the directory, and then after every `stride` reads.
  bool on_read(uint64_t directory, uint64_t file, bool was_prefetched, uint32_t stride, int64_t now_ms) {
    const MutexLock lock(mutex_);
    if (was_prefetched) in_use_until_ms_ = now_ms + kMaxPauseMs;
    Slot& slot = slots_[directory % kSlots];
    if (slot.directory != directory || std::exchange(slot.last_file, file) == file) return false;
    if (now_ms >= slot.active_until_ms) slot.reads_left = now_ms < in_use_until_ms_ ? 1 : kReadsToDetect;
    slot.active_until_ms = now_ms + kMaxPauseMs;
    if (--slot.reads_left > 0) return false;
    slot.reads_left = stride;
    return true;
  }

 private:
  static constexpr size_t kSlots = 4'096;
  static constexpr uint32_t kReadsToDetect = 3;
  static constexpr int64_t kMaxPauseMs = 1'000;
  struct Slot {
    uint64_t directory = 0;
    uint64_t last_file = 0;
    int64_t active_until_ms = 0;
    uint32_t reads_left = 0;  // the number of reads until the next prefetch
  };

  mutable Mutex mutex_;
  std::array<Slot, kSlots> slots_ RAGFS_GUARDED_BY(mutex_);
  int64_t in_use_until_ms_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
