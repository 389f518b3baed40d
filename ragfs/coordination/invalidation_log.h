// InvalidationLog: the ordered log in which all writers of a tree announce their mutations.
//
// On one host, the log is a ring buffer in shared memory, the "ring" (ring_log.h). Across hosts, it is a Redis Stream
// (redis/redis_log.h).
// Thread safety: all methods of a log may be called concurrently.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// Identifies an "object", which is the file, the listing or the whole subtree at a path. The value is
// KeySpace::key_hash(), with the lowest bit set only for a subtree.
using ObjectId = uint64_t;

inline constexpr size_t kMaxLogObjects = 500;  // The most ObjectIds that one log entry can have.
inline constexpr int64_t kIntentTtlMs = 30'000;
// Other processes ignore an IntentLock once they have seen its intent open for this long.
inline constexpr int64_t kIntentLockExpiryMs = 12'000;
// The length of two leases: the epoch lease, for which a process relies on its last read of the epoch record, and the
// presence lease, for which it relies on its last search for writers with another log on its host. All processes must
// use the same value, so it is not a setting.
inline constexpr int64_t kLeaseMs = 2'000;

// The clock of all leases. Its monotonic_ns() is CLOCK_BOOTTIME, which keeps running while the host is suspended.
// Its times must not be compared with a Deadline. The reference is valid for the lifetime of the process.
const Clock& boot_clock();

enum class LogEntryKind : uint8_t {
  intent = 1,  // A mutation begins.
  commit = 2,  // A mutation has ended.
  expiry = 3,  // The log has closed an intent that was not committed in time.
  // Advances the log's latest position without a mutation. The node that appends the mark thus gets a position above
  // all existing stamps, including those of running fills, and revalidates the cache entries below that position.
  mark = 4,
};

struct LogEntry {
  LogEntryKind kind = LogEntryKind::mark;
  uint64_t id = 0;  // Random and not 0. A commit or expiry has the ID of its intent.
  std::vector<ObjectId> objects;
  int64_t ttl_ms = 0;     // For an intent: the time until it expires. Set only in requests.
  uint64_t position = 0;  // Set only in replies. Positions increase, but need not be consecutive.
};

// If this is the last object of a mark, the mark reports a change by another program, and every node raises its floor.
inline constexpr ObjectId kOutsideChangeObject = 10;
inline bool reports_outside_change(const LogEntry& entry) {
  return entry.kind == LogEntryKind::mark && !entry.objects.empty() && entry.objects.back() == kOutsideChangeObject;
}

// If this is the last object of an intent, the intent is a "kept" lock: its mutation has ended, but one of its requests
// may still be in transit (see IntentLock::keep_until_expiry()).
inline constexpr ObjectId kKeptLockObject = 12;
inline bool is_kept_lock(const LogEntry& entry) {
  return entry.kind == LogEntryKind::intent && !entry.objects.empty() && entry.objects.back() == kKeptLockObject;
}

struct LogReply {
  // The log's latest position, which is at least 1. If the request has appended an entry, this is that entry's
  // position.
  uint64_t head = 0;
  // True if the log cannot return all entries after the requested position. `entries` then holds the open intents
  // instead.
  bool gap = false;
  bool intent_was_open = false;  // For a commit: whether its intent was still open.
  std::vector<LogEntry> entries;
};

class InvalidationLog {
 public:
  virtual ~InvalidationLog() = default;
  // Identifies this log. An ID is never reused.
  virtual const std::string& id() const = 0;
  // Does three things atomically: expires the overdue intents, appends `entry` unless it is nullptr, and returns the
  // entries after the position `after`, including the appended entry. A call without an entry is a "poll".
  // If the log no longer has all those entries, or if `after` is 0, the reply is a gap (LogReply::gap).
  // An append is never sent twice. After an error, the entry may or may not have been appended.
  // Errors: not_found (the log is lost for good), timeout, unavailable.
  virtual Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) = 0;
  // Returns the address of the log's latest position in shared memory, which is valid while this object exists. Returns
  // nullptr if the log is on a server; readers then need a read lease instead.
  virtual const std::atomic<uint64_t>* shared_head() const = 0;
  // True if opening the tree's log again would yield another log, for example because the ring's file was deleted.
  // Costs one system call for a ring, and is always false for Redis.
  virtual bool is_replaced() const = 0;
};

}  // namespace ragfs
