// InvalidationLog: the ordered log in which all writers of a tree announce their mutations.
//
// It is a ring in shared memory on one host (ring_log.h), and a Redis Stream across hosts (redis/redis_log.h).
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

// Names a file entry, a listing or a subtree: KeySpace::key_hash(), with the lowest bit set only for a subtree.
using ObjectId = uint64_t;

inline constexpr size_t kMaxLogObjects = 500;  // per entry
inline constexpr int64_t kIntentTtlMs = 30'000;
inline constexpr int64_t kIntentLockExpiryMs = 12'000;  // see IntentLock
// The length of epoch and presence leases. All nodes must agree on it, so it is not a setting.
inline constexpr int64_t kLeaseMs = 2'000;

// The clock of all leases. Its monotonic_ns() is CLOCK_BOOTTIME, which keeps running while the host is suspended.
// Its times must not be compared with a Deadline. The reference is valid for the lifetime of the process.
const Clock& boot_clock();

enum class LogEntryKind : uint8_t {
  intent = 1,  // a mutation begins
  commit = 2,  // it has ended
  expiry = 3,  // the log has closed its intent
  mark = 4,    // gives one node a position above the stamp of every running fill
};

struct LogEntry {
  LogEntryKind kind = LogEntryKind::mark;
  uint64_t id = 0;  // random and not 0; a commit or expiry has the ID of its intent
  std::vector<ObjectId> objects;
  int64_t ttl_ms = 0;     // of an intent; only in requests
  uint64_t position = 0;  // only in replies; increasing, but not consecutive
};

// A mark with this object makes every node raise its floor.
inline constexpr ObjectId kOutsideChangeObject = 10;
inline bool reports_outside_change(const LogEntry& entry) {
  return entry.kind == LogEntryKind::mark && !entry.objects.empty() && entry.objects.back() == kOutsideChangeObject;
}

// An intent with this object is a lock that is kept for a request which may still be in transit.
inline constexpr ObjectId kKeptLockObject = 12;
inline bool is_kept_lock(const LogEntry& entry) {
  return entry.kind == LogEntryKind::intent && !entry.objects.empty() && entry.objects.back() == kKeptLockObject;
}

struct LogReply {
  uint64_t head = 0;             // the position of the appended entry, if there is one; at least 1
  bool gap = false;              // `entries` holds the open intents instead of the entries after `after`
  bool intent_was_open = false;  // for a commit
  std::vector<LogEntry> entries;
};

class InvalidationLog {
 public:
  virtual ~InvalidationLog() = default;
  // Identifies this log. An ID is never reused.
  virtual const std::string& id() const = 0;
  // Atomically expires overdue intents, appends `entry` unless it is nullptr, and returns the entries after `after`,
  // including the appended one. If the log no longer has all of them, the reply is a gap (LogReply::gap).
  // `after == 0` always yields a gap. A call without an entry is a poll.
  // Never sends a request twice; after an error, the entry may have been appended.
  // Errors: not_found (the log is lost for good), timeout, unavailable.
  virtual Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) = 0;
  // The head in shared memory, valid while this object exists; nullptr if readers need a read lease.
  virtual const std::atomic<uint64_t>* shared_head() const = 0;
  // True if the log's name now refers to another log. One system call; always false for Redis.
  virtual bool is_replaced() const = 0;
};

}  // namespace ragfs
