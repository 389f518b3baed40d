// Script: a small story of the cache that happens the same way each time it is told (simulation.h).
//
// Runs of a process one after the other; in each of them threads that do one step after the other; and incidents: what
// goes wrong, or stops a thread for a while, at a point that it passes. Threads run one at a time, the first one first;
// a thread that falls back goes on when none before it can. A script is a value that can be written down, read back,
// and made shorter (script_search.h). For: failures that somebody is to understand, and the tests that keep them from
// coming back. Not for: load.
//
// The text has one item a line, as text() writes it; a line that begins with # is for readers. tests/coherence/scripts
// has one for each rule of the protocol.
// Thread-safety: a value.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "tools/stress/workload.h"

namespace ragfs::stress {

// How the cache and what is around it are built; several may hold.
enum class Trait : uint8_t {
  remote,      // the provider is another process: its answers are copies, and it lists nothing
  near,        // a near tier before it
  expires,     // objects expire after kScriptAgeMs
  returns,     // what the provider erased or overwrote may come back until it expires
  absences,    // paths that are not there are remembered
  revalidate,  // objects are checked when kScriptAgeMs old
  small,       // the tables hold a record or two of each kind
  restarts,    // pointer, last-writer record and marker: the cache outlives its process
};
inline constexpr size_t kTraitCount = static_cast<size_t>(Trait::restarts) + 1;
inline constexpr int64_t kScriptAgeMs = 1'000;
inline constexpr size_t kMaxScriptThreads = 32;  // of a run
constexpr uint32_t bit(Trait trait) { return 1U << static_cast<uint32_t>(trait); }

enum class StepKind : uint8_t {
  operation,    // of the cache
  wait,         // `number` ms pass
  settle,       // until nothing is pending
  sweep,        // the provider is cleared of what records cover
  land,         // late writes to the provider take effect
  land_change,  // late changes of the backend do
  fail_over,    // to a replica that does not know the last `number` writes
  lose_writes,  // the same of files alone, while the rest is as it was
  come_back,    // what was there `number` writes ago is there again
  evict,        // the provider forgets everything
  new_epoch,
  down,  // the provider does not answer from now on
  up,    // it does again
  edit,  // the file `path` is written behind the cache
};
inline constexpr size_t kStepKindCount = static_cast<size_t>(StepKind::edit) + 1;

struct Step {
  StepKind kind = StepKind::operation;
  Operation op;  // path and number count for the other kinds too
};

enum class Happens : uint8_t {
  falls_back,      // the thread goes on when none before it can; of those that fell back, the greatest rank first
  stands,          // until everybody else has ended and everything was looked at
  fails,           // the call does nothing and says so
  is_lost,         // it times out and does nothing
  answer_is_lost,  // it is done, and fails
  lands_late,      // it times out and is done later: land, land_change
};
inline constexpr size_t kHappensCount = static_cast<size_t>(Happens::lands_late) + 1;

// A place in a script: the nth time that a thread passes a point during one step.
struct Place {
  size_t thread = 0;  // 0 = the cache's own threads, all together, its start and its end; then the script's, from 1
  size_t step = 0;    // of the thread, from 0; always 0 for thread 0
  std::string point;  // of RAGFS_PAUSE_POINT, or one of kCallPoints
  uint32_t nth = 1;

  friend bool operator==(const Place&, const Place&) = default;
};

struct Incident {
  Place at;
  Happens what = Happens::falls_back;
  uint32_t rank = 0;
};

enum class Begins : uint8_t {
  active,
  bypassed,   // the provider is down
  cache_off,  // as configured
};

struct ScriptRun {
  std::vector<Step> before;  // while no process runs: what happens to the provider and the files
  Begins begins = Begins::active;
  std::vector<std::vector<Step>> threads;
  std::vector<Incident> incidents;
  bool late_background = false;  // the cache's own threads run when all else waits
  bool closes = false;           // in order, and what stands goes on then; else it is killed
};

struct Script {
  uint32_t traits = 0;
  uint64_t seed = 1;  // of everything that the cache draws
  std::vector<ScriptRun> runs;

  bool has(Trait trait) const { return (traits & bit(trait)) != 0; }
  size_t steps() const;
  std::string text() const;
  // Whether what may happen in it is within what the cache promises. Errors: invalid_argument, naming what is not.
  Result<void> validate() const;
  // A valid one. Errors: invalid_argument, naming the line or what is not valid.
  static Result<Script> parse(std::string_view text);
};

// Calls, at which incidents may be more than a stop.
inline constexpr std::string_view kGetPoint = "get";
inline constexpr std::string_view kPutPoint = "put";
inline constexpr std::string_view kErasePoint = "erase";
inline constexpr std::string_view kWrittenPoint = "written";  // a put or an erase was done, and is not answered yet
inline constexpr std::string_view kAskPoint = "backend.read";
inline constexpr std::string_view kChangePoint = "backend.change";
inline constexpr std::string_view kBeginPoint = "begin";  // of a step

// The paths of every script, declared to `oracle`.
Layout script_layout(Oracle& oracle);

}  // namespace ragfs::stress
