// Scenario: a small configuration of the model, with its keys, mutations and possible faults.
//
// Only the events listed here are bounded. Reads, failed calls, evictions and retries may happen any number of times.
// Thread safety: value types, not synchronized.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>
#include <vector>

namespace ragfs::model {

inline constexpr int kMaxKeys = 3;
inline constexpr int kMaxMutations = 3;
inline constexpr int kReaders = 2;
inline constexpr int kMaxDelayed = 2;
inline constexpr int kMaxMarkers = 2;

// How a mutation relates to a key. The Steps constructor derives the mutation's effects from this.
enum class Role : uint8_t {
  kUntouched,
  kUndetected,          // the key's value changes without the mutation's knowledge (a symlink to the path)
  kFile,                // the path itself
  kParentListing,       // the listing that shows the path
  kGrandparentListing,  // the listing that shows the parent's times
  kCreatedListing,      // the listing above an implicitly created parent; known only after the backend call
  kNegative,            // the negative entry of the path itself
  kCreatedNegative,     // the negative entry of an implicitly created parent
  kBelow,               // below the subtree that is mutated
};

enum class KeyKind : uint8_t {
  kEntry,     // a file or a listing, stored in the provider
  kNegative,  // a "not found" result, stored only in the process; the path is absent while its version is even
};

struct Mutation {
  std::string_view name;
  std::array<Role, kMaxKeys> roles{};
  uint8_t path = 0;      // mutations with the same path number exclude each other
  bool subtree = false;  // excludes all others, and sets the subtree record
  bool stores = false;   // step 5 puts the new value; otherwise it erases
};

// The operation that a reader repeats.
enum class Request : uint8_t {
  kAny,     // read any key
  kFirst,   // read key 0
  kSecond,  // read key 1
  kStat,    // stat the file at key 0, using the listing at key 1
  kList,    // read key 1, a listing that includes the version of key 0
};

struct Scenario {
  std::string_view name;
  std::string_view description;

  int keys = 1;
  std::array<KeyKind, kMaxKeys> kinds{};
  std::array<bool, kMaxKeys> read_after_write_only{};  // reads need not be linearizable
  std::vector<Mutation> mutations;                     // each runs at most once, in any order that locks allow
  std::array<Request, kReaders> requests{};
  uint8_t initial_version = 0;   // of every key; if odd, the path of a negative key exists initially
  bool stat_of_symlink = false;  // key 0 is a symlink, not a regular file

  // Faults and optional features.
  int max_delayed = 1;        // maximum number of timed-out calls in flight
  bool late_backend = false;  // a backend call may time out and take effect after the mutation returned
  bool resurrects = false;    // an erased or overwritten entry may reappear in the provider
  bool near = false;          // there is a near cache
  bool flights = false;       // concurrent reads of one key are coalesced (single-flight)
  bool split_clock = false;   // advancing the clock and setting the records are two steps
  bool split_lookup = false;  // the two subtree levels are looked up in two steps
  int folds = 0;              // how many records may be folded into their parent
  bool sweeps = false;        // subtree records are dropped after a sweep

  // Restarts. The counts are upper bounds.
  int crashes = 0;
  int closes = 0;
  int failovers = 0;
  bool restarts = false;            // model runs and epochs; pointer writes may be retried without limit
  bool bypass = false;              // a start may find the provider unreachable
  bool cache_off = false;           // a run may have the cache disabled
  bool mutate_after_close = false;  // mutations may follow a clean close
  bool verify_inherited = false;    // entries of an earlier epoch are revalidated against the backend's version

  // Time, in ticks. The clock stops at `ticks`.
  int ticks = 0;
  int ttl = 0;         // logical expiry of every entry; 0 = none
  int revalidate = 0;  // age at which an entry is revalidated; 0 = never
  int edits = 0;       // maximum number of external edits

  // True if the epoch can change during a read.
  bool epoch_can_change() const { return failovers > 0 || bypass; }
  // True if entries carry the backend's version.
  bool versioned() const { return revalidate > 0 || verify_inherited; }
};

// Returns all scenarios. `full` selects the larger bounds (RAGFS_TEST_FULL=1).
std::vector<Scenario> scenarios(bool full);
// Returns the named scenario. Aborts if there is none.
Scenario find_scenario(std::string_view name, bool full);

}  // namespace ragfs::model
