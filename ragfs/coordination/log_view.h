// LogView: one node's knowledge of an invalidation log, against which it validates cache entries.
//
// It holds a record per object with the position of its last commit, the open intents, and a floor: the position before
// which the node may have missed changes. Records are never dropped; they share a table of fixed size, and a collision
// costs a revalidation.
// Thread safety: now(), check() and subtrees_changed_since() take no lock and may be called from any thread. The caller
// serializes all other methods.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <unordered_map>
#include <vector>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// The content of an entry with this stamp includes every commit up to `position`.
struct Stamp {
  uint64_t epoch = 0;  // 0 = no log; never valid
  uint64_t position = 0;
  bool operator==(const Stamp&) const = default;
};

// Combine the results for several objects with std::max.
enum class Freshness : uint8_t {
  valid,
  revalidate,   // a change may have been missed: compare a file's version with the backend; a listing is a miss
  changed,      // a miss
  open_intent,  // read the backend, and join no flight
};

class LogView {
 public:
  LogView();
  ~LogView();

  // The stamp for a fill that starts now. It is published after the records up to its position.
  Stamp now() const noexcept;
  // Checks the epoch, the floor and the record of one object. Returns `revalidate` if it races with reset().
  Freshness check(ObjectId object, Stamp stamp) const noexcept;
  // False if no subtree has an open intent or a record above `position`. One load; lets a hit skip its ancestors.
  bool subtrees_changed_since(uint64_t position) const noexcept;

  // Forgets everything. Nothing is valid before the next apply().
  void reset(uint64_t epoch);
  // Skips entries that are already applied, and replies whose head is not newer. A gap raises the floor before it
  // replaces the open intents. Marks only affect watches.
  void apply(const LogReply& reply);
  // Entries of `objects` with a stamp below `mark_position` need revalidation.
  void suspect(std::span<const ObjectId> objects, uint64_t mark_position);
  // All entries with a stamp below `mark_position` need revalidation.
  void raise_floor(uint64_t mark_position);

  // Watches `covering` until end_watch(), which returns false after a gap, a reset, or any commit, expiry or mark
  // that names one of them, except the commit of `intent_id`.
  void begin_watch(uint64_t intent_id, std::vector<ObjectId> covering);
  bool end_watch(uint64_t intent_id);
};

}  // namespace ragfs
