// The scenarios of the model of the invalidation log.
//
// A scenario observes one cache key. It lists the mutations, one per writer, and bounds the faults.
// Thread safety: the functions may be called from any thread.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "ragfs/coordination/rules.h"

namespace ragfs::model::multi_writer {

using Byte = uint8_t;

// The things that log entries name, as bits of a set. The tree has a directory d with the children p and q.
inline constexpr Byte kFileP = 1;
inline constexpr Byte kListingP = 2;
inline constexpr Byte kListingD = 4;
inline constexpr Byte kSubtreeD = 8;
inline constexpr int kObjects = 4;
inline constexpr int kLockedObject = 0;  // the index of kFileP, which the marks of lock sets name

enum class Key : Byte {
  kFile,     // the content of d/p
  kListing,  // the listing of d
  kAbsence,  // the error of a read of d/p, in a negative entry or a flight; it also changes if p becomes a directory
};

enum class Operation : Byte {
  kWriteP,
  kWriteQ,
  kWriteBelowP,  // writes d/p/x, which implicitly creates the directory d/p
  kRemoveD,
};

enum class Route : Byte {
  kLog,      // a RAGFS process that follows the epoch record
  kForeign,  // a RAGFS process on the same host that uses another ring
  kOutside,  // another program; the change counts once the node has handled its inotify event
  kHolder,   // another program that takes the path lock; the change counts for the later holders
};

struct Mutation {
  Operation operation = Operation::kWriteP;
  Route route = Route::kLog;
};

enum class Start : Byte { kWithLog, kWithoutLog, kWithoutRecord };

// How often each event may happen.
struct Budget {
  Byte expiries = 0;      // an intent expires, whether or not its writer is alive
  Byte lost_replies = 0;  // a commit is appended, but its writer must repeat it
  Byte crashes = 0;       // a process dies; on a ring, also in the middle of an append
  Byte gaps = 0;          // a poll finds its position trimmed, overwritten or evicted
  Byte restarts = 0;      // the node loses everything except the stored entries
  Byte flushes = 0;       // the first server loses its log
  Byte failovers = 0;     // a lagging replica is promoted, and the old primary keeps answering
  Byte changes = 0;       // any node changes the epoch record, to any log or to none
};

// Ways to serve a read, as bits of a set.
inline constexpr Byte kHit = 1;
inline constexpr Byte kJoin = 2;
inline constexpr Byte kRevalidation = 4;
inline constexpr Byte kHitAfterLock = 8;  // of an entry that is older than the mark of an ended lock set

struct Scenario {
  std::string_view name;
  Key key = Key::kFile;
  std::vector<Mutation> mutations = {Mutation{}};
  Start start = Start::kWithLog;
  bool ring = false;           // the log is in shared memory: there is no read lease, and each read loads the head
  bool linearizable = false;   // a write counts from its backend call, not from its acknowledgement
  bool own_fills = true;       // the node stores the results of its misses
  bool peer_fills = false;     // other nodes store entries in the same provider
  bool flights = false;        // reads may join the node's running fill
  bool write_through = false;  // writers store their values in the node's provider
  int lock_sets = 0;           // that the node acquires; requires a ring
  Budget budget = {};
  Byte must_serve = kHit;  // each of these must be reachable after all writes and epoch changes
  bool full = false;       // too large for the level `quick`
};

// Disabling `rule` must produce a stale read in `scenario`.
struct Experiment {
  Rule rule;
  std::string_view scenario;
};

std::span<const Scenario> scenarios();
// The scenario must exist.
const Scenario& find_scenario(std::string_view name);
// One per modelled rule, in the order of the enum.
std::span<const Experiment> experiments();

}  // namespace ragfs::model::multi_writer
