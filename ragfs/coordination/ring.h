// Ring: the memory layout of the invalidation log of one host, and the operations on it.
//
// A process may be killed between any two stores, and the next one continues without a repair:
// - An entry is written beyond the head, and is published by one store to the head.
// - An intent's slot is filled before its entry is published, and is freed after its commit or expiry is published.
// The worst result is an intent that expires. Every index that comes from the memory is checked before it is used.
// Zeroed memory with `head` set to 1 is an empty ring, so pages are allocated only when they are first used.
// Thread safety: the caller serializes exchange() among all processes. `head` may be read at any time.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// Change the version in the file's name (ring_file.cc) together with this layout.
struct Ring {
  static constexpr size_t kSlots = 256;
  static constexpr uint64_t kWords = 131'072;
  static constexpr uint64_t kEntryHeaderWords = 2;  // kind | count << 32, and the ID
  // A node that is further behind the head gets a gap. The margin is one entry of the maximum size, because a killed
  // process may have written that much without moving the head.
  static constexpr uint64_t kMaxLagWords = kWords - kEntryHeaderWords - kMaxLogObjects;
  // The head of a corrupt ring. It differs from the position of every view, so no node serves another hit.
  static constexpr uint64_t kLost = UINT64_MAX;

  struct Slot {                // an open intent
    std::atomic<uint64_t> id;  // 0 = free; stored last
    std::atomic<int64_t> expires_ns;
    uint64_t count;
  };

  // As InvalidationLog::exchange(), at the time `now_ns`. Errors: not_found (the ring is corrupt), invalid_argument.
  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, int64_t now_ns);

  std::array<uint64_t, 2> id;                // random
  std::array<uint64_t, 2> file;              // device and inode of the file whose lock protects this ring
  alignas(64) std::atomic<uint64_t> head;    // 1 plus the number of words appended so far; alone in its cache line
  alignas(64) std::atomic<uint64_t> in_use;  // the slots from this index on are free
  std::array<Slot, kSlots> slots;
  std::array<std::array<ObjectId, kMaxLogObjects>, kSlots> slot_objects;
  std::array<uint64_t, kWords> words;

 private:
  // Those that return bool or optional fail if the ring is corrupt.
  size_t slot_limit() const;
  std::optional<LogEntry> read_slot(size_t index, LogEntryKind kind) const;
  void append(const LogEntry& entry);
  bool expire(size_t index);
  bool expire_overdue(int64_t now_ns);
  bool open_intent(const LogEntry& intent, int64_t now_ns);
  bool close_intent(uint64_t intent_id);  // false if it was not open
  bool read_entries(uint64_t after, LogReply& reply) const;
};

static_assert(sizeof(Ring) == 2'078'912 && std::atomic<uint64_t>::is_always_lock_free);

}  // namespace ragfs
