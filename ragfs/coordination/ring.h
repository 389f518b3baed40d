// Ring: the memory layout of the invalidation log of one host, and the operations on it.
//
// A process may be killed between any two stores to this memory. The next process can continue without a repair,
// because of the order of the stores:
// - An entry is first written beyond the head, and is then published by one store to the head.
// - The slot that lists an intent as open is filled before the intent is published. The slot is freed after the
//   intent's commit or expiry is published.
// At worst, a killed process leaves an open intent behind, which later expires. Every index that is read from the
// shared memory is checked before it is used.
// Zeroed memory with `head` set to 1 is an empty ring, so pages are allocated only when they are first used.
// Thread safety: the caller serializes exchange() among all processes. `head` may be read at any time.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// If you change this layout, also change the version in the name of the ring's file (kRingSuffix in ring_file.cc).
struct Ring {
  static constexpr size_t kSlots = 256;
  static constexpr uint64_t kWords = 131'072;
  // An entry starts with two words: `kind | count << 32`, where `count` is the number of objects, and the entry's ID.
  static constexpr uint64_t kEntryHeaderWords = 2;
  // A process that is more than this many words behind the log's latest position (the head) is told that it has missed
  // entries (a gap). The limit is kWords minus the size of the largest entry, because a killed process may have written
  // such an entry over the oldest words without moving the head.
  static constexpr uint64_t kMaxLagWords = kWords - kEntryHeaderWords - kMaxLogObjects;
  // `head` is set to this value when the ring is found to be corrupt. No view has this position, so every node sees
  // that it is not at the head, and stops serving hits.
  static constexpr uint64_t kLost = UINT64_MAX;

  // Describes one open intent.
  struct Slot {
    std::atomic<uint64_t> id;  // 0 if the slot is free. It is stored after the other fields.
    std::atomic<int64_t> expires_ns;
    uint64_t count;
  };

  // Implements InvalidationLog::exchange(). `now_ns` is the present time, which decides the expiry of intents.
  // Errors: not_found (the ring is corrupt), invalid_argument.
  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, int64_t now_ns);

  std::array<uint64_t, 2> id;    // A random ID of this ring.
  std::array<uint64_t, 2> file;  // The device and inode of the file whose lock protects this ring.
  // The log's latest position, which is 1 plus the number of words appended so far. It has a processor cache line to
  // itself.
  alignas(64) std::atomic<uint64_t> head;
  alignas(64) std::atomic<uint64_t> in_use;  // All slots from this index on are free.
  std::array<Slot, kSlots> slots;
  std::array<std::array<ObjectId, kMaxLogObjects>, kSlots> slot_objects;
  std::array<uint64_t, kWords> words;

 private:
  // Except for close_intent(), the methods that return a bool or an optional return false or nullopt if the ring is
  // corrupt.
  size_t slot_limit() const;
  std::optional<LogEntry> read_slot(size_t index, LogEntryKind kind) const;
  void append(const LogEntry& entry);
  bool expire(size_t index);
  bool expire_overdue(int64_t now_ns);
  bool open_intent(const LogEntry& intent, int64_t now_ns);
  bool close_intent(uint64_t intent_id);  // Returns false if the intent was not open.
  bool read_entries(uint64_t after, LogReply& reply) const;
};

static_assert(sizeof(Ring) == 2'078'912 && std::atomic<uint64_t>::is_always_lock_free);

}  // namespace ragfs
