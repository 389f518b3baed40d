// State: one state of the model of the invalidation log. It consists of plain bytes and is hashed as raw memory.
//
// Time has no value. A lease is valid until a wait that must outlast it has ended, which is the latest possible expiry.
// Flags are 0 or 1. Unused fields must be zero, so that equivalent states have equal bytes.
// Thread safety: value types, not synchronized.
#pragma once

#include <array>
#include <type_traits>

#include "tests/model/log_scenario.h"

namespace ragfs::model::multi_writer {

inline constexpr int kMaxWriters = 3;
inline constexpr int kMaxLockSets = 2;
inline constexpr int kMaxEpochs = 3;
inline constexpr int kMaxLogEntries = 14;
inline constexpr Byte kNoLog = 0;  // in place of a log's ID

// A set of writers or lock sets has one bit for each.
constexpr Byte bit_of(int writer) { return static_cast<Byte>(1 << writer); }
constexpr void remove_bit(Byte& set, int writer) { set = static_cast<Byte>(set & ~bit_of(writer)); }

enum class EntryKind : Byte {
  kMark,  // a node suspects an outside change of the key; only that node raises its records
  kIntent,
  kCommit,
  kExpiry,
};

struct LogEntry {
  EntryKind kind;
  Byte writer;
};

// The log on one server. The entry at index i has the position i + 1.
struct Log {
  Byte id;    // kNoLog if the server is not a primary
  Byte head;  // the last position
  Byte open;  // the writers with an open intent
  std::array<LogEntry, kMaxLogEntries> entries;

  void append(EntryKind kind, int writer) { entries.at(head++) = {kind, static_cast<Byte>(writer)}; }
};

// A node's knowledge of the log of its epoch.
struct View {
  Byte joined;    // 0 until the first poll
  Byte position;  // of the last applied entry
  Byte floor;     // commits up to this position may be unknown
  Byte open;
  std::array<Byte, kObjects> records;  // the position of each object's last commit
};

// A read lease or a presence lease.
struct Lease {
  Byte valid;
  Byte outlasted_by;  // the writers whose wait began after this lease was requested
};

// The reply to a poll, on its way to the node.
struct Poll {
  Byte in_flight;
  View view;  // after applying the reply
  Lease lease;
};

// The node's presence lock and its probe for foreign writers.
struct Presence {
  Byte locked;
  Lease lease;
  Byte probing;  // a probe found no foreign writer, and the node has not yet used that result
  Lease next;
};

enum class FillPc : Byte { kIdle, kBackend, kHolding };

struct Fill {
  FillPc pc;
  Byte epoch, stamp, version;
};

struct Node {
  Byte epoch;  // 0 until it has read the epoch record
  Byte log;
  View view;
  Lease read_lease;
  Poll poll;
  Presence presence;
  Fill fill;
};

enum class ReadPc : Byte { kNotStarted, kAwaitPoll, kObserve, kGet };

// The one read that is checked. Other reads matter only through their polls and fills, which may happen at any time.
struct Read {
  ReadPc pc;
  Byte min_version;  // the oldest version that it may return
  Byte epoch, min_stamp;
  Byte holder;  // the lock set whose holder reads, if any, as a set
};

enum class LockPc : Byte { kIdle, kHeld, kEnded };

// A lock set of the node. Its mark is not in the view's records.
struct LockSet {
  LockPc pc;
  Byte mark;          // the position of its mark
  Byte version;       // of the key at its grant
  Byte has_rejected;  // its mark has rejected an entry of the key
};

enum class WritePc : Byte {
  kIdle,
  kIntent,
  kProbe,  // a foreign writer looks for the node's presence lock
  kDelay,  // a foreign writer waits for the presence lease
  kBackend,
  kCommit,
  kCheckEpoch,
  kWait,
  kDead,  // it died after its backend call, and its intent is open
  kDone,
};

struct Writer {
  WritePc pc;
  Byte epoch, log;
  Byte intent_at;  // the position of its intent; 0 if it has none in this epoch
  Byte version;    // that it gave to the key
};

struct EpochRecord {
  Byte exists, epoch, pending, log;
};

struct State {
  Byte version;      // of the key in the backend
  Byte min_version;  // the newest acknowledged version
  EpochRecord record;
  Byte expired_epoch;                       // the epoch leases up to this epoch have expired
  std::array<Byte, kMaxEpochs> epoch_logs;  // the log of each epoch that has been active
  std::array<Log, 2> servers;
  Node node;
  std::array<LockSet, kMaxLockSets> lock_sets;
  Byte kept_mark;        // the highest mark that stays in effect for the key after its lock set has ended
  Byte last_ended_mark;  // the highest mark of any ended lock set
  Read read;
  std::array<Writer, kMaxWriters> writers;
  // Every entry that was ever stored: by epoch - 1 and version, 1 + the highest stamp. A get may return any of them.
  // This covers lost deletes, delayed puts, provider failovers, near caches, disk tiers and negative entries.
  std::array<std::array<Byte, kMaxWriters + 1>, kMaxEpochs> stored;
  Budget budget;
};

static_assert(std::is_trivially_copyable_v<State> && std::has_unique_object_representations_v<State>,
              "states are hashed as bytes");

}  // namespace ragfs::model::multi_writer
