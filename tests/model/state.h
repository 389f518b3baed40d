// State: one state of the model. It consists of plain bytes, so that it can be copied, compared and hashed as raw
// memory.
//
// Section 1 of docs/design.md defines the terms. Clock values, versions, epochs and run IDs are small integers, where 0
// means "initial" or "none". Flags are 0 or 1. Unused fields must be zero, so that equivalent states have equal bytes.
// Thread safety: value types, not synchronized.
#pragma once

#include <array>
#include <cstdint>
#include <type_traits>

#include "tests/model/scenario.h"

namespace ragfs::model {

using Byte = uint8_t;

// A cache entry: in the provider, in the near cache, or in flight.
struct Entry {
  Byte present, version, stamp, epoch;
  Byte filled_at;  // tick
  Byte metadata;   // the backend version it claims; for a listing that serves stat, the version of key 0
};

// A reader's program counter: its next step.
enum class ReadPc : Byte {
  kIdle,
  kLookUpRoot,   // the second half of a record lookup that is split in two
  kNear,         // look in the near cache
  kGet,          // get the entry from the provider
  kCheck,        // validate the entry
  kVerify,       // read the backend's version to revalidate the entry
  kMiss,         // join a flight (a concurrent read of the same key) or start a fill
  kVersion,      // read the backend's version for a fill
  kBackend,      // read the content from the backend
  kVersionLate,  // read the version after the content (only with a rule disabled)
  kFillCheck,    // check the records before storing
  kNearPut,      // store in the near cache
  kPut,          // store in the provider
  kFollow,       // wait for the leader of the flight
  kFollowReady,  // recheck the records before returning the leader's result
};

struct Reader {
  ReadPc pc;
  Byte key, stat;           // the key to read; if `stat`, stat key 0 using the listing at key 1
  Byte min_version;         // the oldest version that this read may return
  Byte min_stamp, blocked;  // from the record lookup: the newest record, and whether a mutation was running
  Byte captured_epoch;      // the epoch at the lookup (only with a rule disabled)
  Byte from_near, hit;      // `entry` came from the near cache; it was a hit and is being copied there
  Byte registered, start, epoch, start_tick;  // the fill: whether it is registered, and its clock value, epoch and tick
  Entry entry;
};

// A writer's program counter: its next step. kLateRecords occurs only with a rule disabled.
enum class WritePc : Byte { kIdle, kBackend, kClock, kRecords, kLateRecords, kIssue, kCall, kDone };

// Values of Writer::outcome: the real effect of the backend call.
inline constexpr Byte kNotApplied = 0;  // also used when no later step depends on the outcome
inline constexpr Byte kApplied = 1;
inline constexpr Byte kMayApply = 2;     // timed out and still in flight
inline constexpr Byte kAppliedLate = 3;  // took effect after the mutation returned; the records must be set again

struct Writer {
  WritePc pc;
  Byte ok, outcome;                         // whether the backend reported success; the real effect
  Byte value, start_tick;                   // the clock value for its records; the tick at which it began
  std::array<Byte, kMaxKeys> new_versions;  // the version that it created for each key
  // Step 5 of a mutation (design 3.2), for one key at a time.
  Byte key;
  Byte no_put;          // erase instead, because the put failed or is not allowed
  Byte put_epoch;       // the epoch of the issued put; 0 for an erase
  Byte old_fills_done;  // no older fill was running when the call was issued
};

struct Key {
  Entry stored, near, resurrectable;            // in the provider; in the near cache; an old entry that may reappear
  Byte version, min_version;                    // the backend's version; the oldest version that a new read may return
  Byte record, has_record, record_at, running;  // the invalidation record and its tick; running mutations
  Byte mark;              // set by a put with unknown outcome: 1 + its expiry tick, or kMarkForever; else 0
  Byte mark_epoch;        // the epoch of the last such put
  Byte leader;            // 1 + the index of the reader that leads the flight; 0 = none
  Byte edited, edit_due;  // the version of an external edit, and the tick from which reads must show it
};

struct Subtree {
  Byte has_record, record, running;
};

enum class DelayedKind : Byte { kNone, kPut, kPointer, kBackend };

// A call that timed out and may still take effect.
struct DelayedCall {
  DelayedKind kind;
  Byte at;      // the key of a put, the mutation of a backend call, or the run ID of a pointer write
  Entry entry;  // the entry of a put; a pointer write uses only `epoch`
};

// Values of Marker::state.
inline constexpr Byte kNoMarker = 0;
inline constexpr Byte kMarkerInFlight = 1;
inline constexpr Byte kMarkerStored = 2;

// The clean marker that a run writes when it closes.
struct Marker {
  Byte state;
  Byte run_id, epoch, old_incarnation, clock, record, has_record, mark;
  std::array<Subtree, 2> subtrees;
};

// The epoch pointer in the provider.
struct Pointer {
  Byte run_id, epoch;
};

// A lagging replica of the provider: a snapshot that a failover restores.
struct Replica {
  Byte taken, markers;  // whether the snapshot exists; bit n is set if it contains marker n
  Pointer pointer;
  std::array<Entry, kMaxKeys> stored;
};

enum class Process : Byte {
  kDown,
  kReadMarker,    // starting: reads the pointer and the marker
  kWritePointer,  // starting: writes the pointer and serves nothing yet
  kUp,
  kRejoin,  // serves from the backend while it writes the pointer of a new epoch
  kBypass,  // runs without its provider
  kClosing,
  kClosed,  // still running after a clean close
  kOff,     // runs with the cache disabled
};

struct State {
  Process process;
  Byte epoch;                          // the current epoch; 0 = none
  Byte clock, now;                     // the mutation clock; the time in ticks
  Byte run_id, attempt;                // this run's ID; the run ID in the pointer write in progress
  Byte old_last_writer, warm;          // during a start: the previous last-writer record; whether the start is warm
  Byte last_writer, failover_pending;  // the last-writer record; a new incarnation must be handled first
  Byte folding, fold_value;            // a fold in progress (1 = path record, 2 = subtree record), and its value
  Byte sweeping;                       // during a sweep: 1 + the newest clock value whose records it may drop
  Byte dropping;                       // after an epoch change: 1 + the newest clock value still to be dropped
  Byte erasing_key, erasing_record;    // the worker's erase in progress: 1 + its key; the record it is for
  Byte crashes, closes, failovers, folds, edits;  // how many of each may still happen
  std::array<Reader, kReaders> readers;
  std::array<Writer, kMaxMutations> writers;
  std::array<Subtree, 2> subtrees;  // 0 = the directory of the keys; 1 = its parent
  std::array<DelayedCall, kMaxDelayed> delayed;
  Pointer pointer;
  std::array<Marker, kMaxMarkers> markers;
  Replica replica;
  std::array<Key, kMaxKeys> keys;
};

static_assert(std::is_trivially_copyable_v<State> && std::has_unique_object_representations_v<State>,
              "states are compared as bytes");

// A Key::mark that lasts until the epoch ends.
inline constexpr Byte kMarkForever = 255;

// Returns an initial state. If `cached`, the cache holds the initial version of each key; otherwise it is empty.
State initial_state(const Scenario& scenario, bool cached);

// Returns a nonzero hash. States that differ only by swapping two equivalent readers have the same hash.
uint64_t fingerprint(const Scenario& scenario, const State& state);

}  // namespace ragfs::model
