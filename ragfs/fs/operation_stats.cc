#include "ragfs/fs/operation_stats.h"

#include <algorithm>

namespace ragfs {
namespace {

constexpr std::array<std::string_view, static_cast<size_t>(Operation::read_dirs_below) + 1> kNames = {
    "read",
    "read_dir",
    "stat",
    "exists",
    "version",
    "create",
    "mkdir",
    "ensure_parent_dirs",
    "remove",
    "remove_all",
    "write",
    "compare_and_write",
    "compare_and_remove",
    "truncate",
    "touch",
    "chmod",
    "read_internal_dir",
    "resolve",
    "rename",
    "replace",
    "copy",
    "tree_dir",
    "glob_dir",
    "grep",
    "sync",
    "read_dirs_below",
};
static_assert(!kNames.back().empty(), "a name for every Operation");

// Whether the result only says that a path is missing, or that a directory exists already. Callers such as OpenViking
// ask in this way all the time, so counting it as an error would hide the real ones.
bool is_ordinary_answer(Operation operation, ErrorCode code) {
  using enum Operation;
  if (code == ErrorCode::already_exists) return operation == mkdir;
  const bool is_lookup = is_sampled(operation) || operation == read_internal_dir || operation == resolve ||
                         operation == tree || operation == glob || operation == grep;
  return code == ErrorCode::not_found && (is_lookup || operation == remove || operation == remove_all);
}

}  // namespace

std::string_view operation_name(Operation operation) { return kNames[static_cast<size_t>(operation)]; }

void OperationStats::record_error(Operation operation, ErrorCode code) noexcept {
  const size_t slot = thread_slot();
  if (!is_ordinary_answer(operation, code)) add_in_slot(stripes_[slot].failures[index(operation)], slot, 1);
  add_in_slot(stripes_[slot].codes[static_cast<size_t>(code)], slot, 1);
}

void OperationStats::record_latency(Operation operation, int64_t latency_ns) noexcept {
  const auto value = static_cast<uint64_t>(std::max<int64_t>(latency_ns, 0));
  Latencies& latencies = latencies_[index(operation)];
  latencies.timed.fetch_add(1, std::memory_order_relaxed);
  latencies.total_ns.fetch_add(value, std::memory_order_relaxed);
  latencies.buckets[latency_bucket_of(value)].fetch_add(1, std::memory_order_relaxed);
  uint64_t current = latencies.min_ns.load(std::memory_order_relaxed);
  while (value < current && !latencies.min_ns.compare_exchange_weak(current, value, std::memory_order_relaxed)) {
  }
  current = latencies.max_ns.load(std::memory_order_relaxed);
  while (value > current && !latencies.max_ns.compare_exchange_weak(current, value, std::memory_order_relaxed)) {
  }
}

OperationSnapshot OperationStats::snapshot(Operation operation) const {
  OperationSnapshot result;
  result.operation = operation;
  for (const Stripe& stripe : stripes_) {
    result.count += stripe.counts[index(operation)].load(std::memory_order_relaxed);
    result.errors += stripe.failures[index(operation)].load(std::memory_order_relaxed);
  }
  const Latencies& latencies = latencies_[index(operation)];
  result.timed = latencies.timed.load(std::memory_order_relaxed);
  result.min_ns = latencies.min_ns.load(std::memory_order_relaxed);
  result.max_ns = latencies.max_ns.load(std::memory_order_relaxed);
  if (result.timed == 0) return result;
  for (size_t i = 0; i < kLatencyBuckets; ++i) result.buckets[i] = latencies.buckets[i].load(std::memory_order_relaxed);
  const uint64_t timed_total_ns = latencies.total_ns.load(std::memory_order_relaxed);
  result.avg_ns = timed_total_ns / result.timed;
  result.total_ns = is_sampled(operation) ? result.avg_ns * result.count : timed_total_ns;
  return result;
}

std::vector<OperationSnapshot> OperationStats::snapshot() const {
  std::vector<OperationSnapshot> all;
  all.reserve(kOperationCount);
  for (size_t i = 0; i < kOperationCount; ++i) all.push_back(snapshot(static_cast<Operation>(i)));
  return all;
}

uint64_t OperationStats::errors(ErrorCode code) const noexcept {
  uint64_t sum = 0;
  for (const Stripe& stripe : stripes_) sum += stripe.codes[static_cast<size_t>(code)].load(std::memory_order_relaxed);
  return sum;
}

}  // namespace ragfs
