// OperationStats: call counts, error counts and latencies of file system operations, for monitoring.
//
// Counts are exact and striped by thread, so counting costs a plain load and store. Operations that a cache can serve
// in nanoseconds (read, read_dir, stat, exists, version) are timed once in 64 calls; all others are always timed.
// Thread safety: all methods may be called from any thread. A snapshot is not atomic with respect to updates.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <limits>
#include <string_view>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/thread_slot.h"
#include "ragfs/error.h"

namespace ragfs {

enum class Operation : uint8_t {
  // sampled
  read,  // includes read_range
  read_dir,
  stat,
  exists,
  version,
  // always timed
  create,
  mkdir,
  ensure_parent_dirs,
  remove,
  remove_all,
  write,
  compare_and_write,
  compare_and_remove,
  truncate,
  touch,
  chmod,
  read_internal_dir,
  resolve,
  rename,
  replace,
  copy,
  tree,
  glob,
  grep,
  // not counted
  sync,
  read_dirs_below,
};

inline constexpr size_t kOperationCount = static_cast<size_t>(Operation::grep) + 1;
inline constexpr uint64_t kLatencySampling = 64;

// Returns the name that upstream RAGFS uses in its statistics: "read", "tree_dir", ...
std::string_view operation_name(Operation operation);
// OperationStats accepts only these.
constexpr bool is_counted(Operation operation) { return operation <= Operation::grep; }
constexpr bool is_sampled(Operation operation) { return operation <= Operation::version; }

struct OperationSnapshot {
  Operation operation = Operation::read;
  uint64_t count = 0;     // exact
  uint64_t errors = 0;    // exact
  uint64_t timed = 0;     // number of calls that were timed
  uint64_t total_ns = 0;  // of all calls; for sampled operations, estimated as avg_ns * count
  uint64_t min_ns = std::numeric_limits<uint64_t>::max();  // stays at the maximum if no call was timed
  uint64_t max_ns = 0;
  uint64_t avg_ns = 0;
  std::array<uint64_t, kLatencyBuckets> buckets{};  // histogram of the timed calls
};

class OperationStats {
 public:
  // Counts a call. Returns true if the caller should time it and call record_latency().
  bool record_call(Operation operation) noexcept {
    const size_t slot = thread_slot();
    const uint64_t before = add_in_slot(stripes_[slot].counts[index(operation)], slot, 1);
    return !is_sampled(operation) || before % kLatencySampling == 0;
  }
  // Counts the items of a batch call, which is not timed.
  void record_batch(Operation operation, uint64_t count) noexcept {
    const size_t slot = thread_slot();
    add_in_slot(stripes_[slot].counts[index(operation)], slot, count);
  }
  void record_error(Operation operation, ErrorCode code) noexcept;
  void record_latency(Operation operation, int64_t latency_ns) noexcept;

  OperationSnapshot snapshot(Operation operation) const;
  // Returns one snapshot per counted Operation, in enum order.
  std::vector<OperationSnapshot> snapshot() const;
  uint64_t errors(ErrorCode code) const noexcept;

 private:
  static constexpr size_t index(Operation operation) { return static_cast<size_t>(operation); }

  struct alignas(64) Stripe {
    std::array<std::atomic<uint64_t>, kOperationCount> counts{};
    std::array<std::atomic<uint64_t>, kOperationCount> failures{};
    std::array<std::atomic<uint64_t>, kErrorCodeCount> codes{};
  };
  // Not striped, because frequent operations update it only once in 64 calls.
  struct alignas(64) Latencies {
    std::atomic<uint64_t> timed{0};
    std::atomic<uint64_t> total_ns{0};
    std::atomic<uint64_t> min_ns{std::numeric_limits<uint64_t>::max()};
    std::atomic<uint64_t> max_ns{0};
    std::array<std::atomic<uint64_t>, kLatencyBuckets> buckets{};
  };

  std::array<Stripe, kThreadSlots + 1> stripes_;  // indexed by thread_slot(); surplus threads share the last one
  std::array<Latencies, kOperationCount> latencies_;
};

}  // namespace ragfs
