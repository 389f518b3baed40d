// Script: a small, deterministic test scenario for the cache. simulation.h runs it, and script_search.h generates and
// shrinks scripts.
//
// A script is a sequence of process runs. Each run has threads, and each thread has a list of steps. An injection
// pauses a thread or fails a call at a given location. Threads run one at a time, in the order listed, unless one
// blocks or is preempted.
//
// The text format has one item per line and uses the names of the enumerators below. A line that begins with # is a
// comment. tests/coherence/scripts has scripts for the protocol rules. An annotated example:
//
//   with remote near seed 1                         Traits, then the seed in hexadecimal.
//   run                                             Optionally followed by a StartMode.
//   before                                          Optional: steps that precede the start of the process.
//     evict
//   thread
//     read /acct/resources/hot/d0/.abstract.md 1    Operation, paths, hexadecimal number, optionally "bypass".
//       preempt 2 at fill.after_backend_read 1      Injection into that step: Effect, rank, point, nth visit.
//   thread
//     append /acct/resources/hot/d0/.abstract.md 2
//     wait 200                                      Another StepKind, with a decimal number.
//   background                                      Optionally "late". Injections into background threads follow.
//   closes                                          Or "killed".
//
// Thread safety: a value type, not synchronized.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "tools/stress/workload.h"

namespace ragfs::stress {

// Options of the cache and its provider. They can be combined.
enum class Trait : uint8_t {
  remote,          // the provider returns copies and cannot enumerate its keys
  near,            // there is a near cache
  expires,         // entries expire after kScriptAgeMs
  negative_cache,  // "not found" results are cached
  revalidate,      // entries are revalidated after kScriptAgeMs
  two_nodes,       // threads with even numbers use a second node, with the same log and provider
  restarts,        // entries of earlier runs are revalidated instead of discarded
  scans,           // like revalidate, and each node scans the backend in the background
  exclusive,       // like revalidate, but old entries are checked after the read; with scans, also bulk confirmations
};
inline constexpr size_t kTraitCount = static_cast<size_t>(Trait::exclusive) + 1;
inline constexpr int64_t kScriptAgeMs = 1'000;
inline constexpr size_t kMaxScriptThreads = 32;  // per run
constexpr uint32_t bit(Trait trait) { return 1U << static_cast<uint32_t>(trait); }

enum class StepKind : uint8_t {
  operation,                // run a file system operation through the cache
  wait,                     // advance the clock by `number` ms
  drain,                    // wait until no invalidation is pending
  sweep,                    // erase all entries that invalidation records cover
  apply_delayed_writes,     // apply the provider's delayed writes
  apply_delayed_mutations,  // apply the backend's delayed mutations; those of earlier runs only with two_nodes
  fail_over,                // switch to a replica that lacks the last `number` writes
  lose_writes,              // like fail_over, but roll back only file entries
  resurrect,                // restore the entries that existed `number` writes ago
  evict,                    // empty the provider
  flush,                    // commit the root, as `ragfs cache flush` does
  suspect,                  // make the node revalidate all its entries once
  trim_log,                 // give each node that is behind the log's head a gap; only with two_nodes
  provider_down,            // fail all provider calls from now on
  provider_up,              // end that outage
  external_edit,            // write the file `path` directly in the backend
};
inline constexpr size_t kStepKindCount = static_cast<size_t>(StepKind::external_edit) + 1;

struct Step {
  StepKind kind = StepKind::operation;
  Operation op;  // the other kinds of step use only op.path and op.number
};

enum class Effect : uint8_t {
  preempt,        // let all other threads run first; preempted threads resume by descending rank
  suspend,        // pause until all other threads have finished and all paths have been verified
  fail,           // the call fails and has no effect
  lose_request,   // the call times out and has no effect
  lose_response,  // the call takes effect but reports an error
  delay,          // the call times out; an apply_delayed_* step applies it
};
inline constexpr size_t kEffectCount = static_cast<size_t>(Effect::delay) + 1;

// The nth time that a thread reaches a point during one step.
struct Location {
  size_t thread = 0;  // 1-based; 0 stands for all background threads and for startup and shutdown
  size_t step = 0;    // 0-based; always 0 for thread 0
  std::string point;  // the name of a pause point, or one of the k...Point constants below
  uint32_t nth = 1;

  friend bool operator==(const Location&, const Location&) = default;
};

struct Injection {
  Location at;
  Effect effect = Effect::preempt;
  uint32_t rank = 0;  // for Effect::preempt
};

enum class StartMode : uint8_t {
  active,
  bypassed,   // the provider is down
  cache_off,  // the configuration disables the cache
};

struct ScriptRun {
  std::vector<Step> before;  // changes to the provider and the backend before the process starts
  StartMode start_mode = StartMode::active;
  std::vector<std::vector<Step>> threads;
  std::vector<Injection> injections;
  bool late_background = false;  // background threads run only when all other threads wait
  bool closes = false;           // let suspended threads finish; otherwise the process is killed
};

struct Script {
  uint32_t traits = 0;  // a mask of bit(Trait)
  uint64_t seed = 1;    // for all random numbers that the cache draws
  std::vector<ScriptRun> runs;

  bool has(Trait trait) const { return (traits & bit(trait)) != 0; }
  bool revalidates() const { return has(Trait::revalidate) || has(Trait::scans) || has(Trait::exclusive); }
  size_t steps() const;
  std::string text() const;
  // Checks that the script stays within the cache's guarantees. Errors: invalid_argument, with the reason.
  Result<void> validate() const;
  // Parses and validates a script. Errors: invalid_argument, with the line number or the reason.
  static Result<Script> parse(std::string_view text);
};

// Points that the simulation adds to the pause points. Effects other than preempt and suspend apply only to the
// provider and backend calls among them.
inline constexpr std::string_view kGetPoint = "get";
inline constexpr std::string_view kPutPoint = "put";
inline constexpr std::string_view kErasePoint = "erase";
inline constexpr std::string_view kWrittenPoint = "written";  // a put or erase took effect but has not returned yet
inline constexpr std::string_view kReadPoint = "backend.read";
inline constexpr std::string_view kChangePoint = "backend.change";
inline constexpr std::string_view kBeginPoint = "begin";  // the start of a step

// Adds the fixed set of paths that scripts use to `oracle`.
Layout script_layout(Oracle& oracle);

}  // namespace ragfs::stress
