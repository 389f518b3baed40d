// StatsFileSystem: counts and times the calls to the inner file system without changing them.
//
// One instance wraps each mount. A batch call counts as one operation per path and is not timed. The try_*() methods
// count only if they return a result, because otherwise the caller repeats the operation with the regular method.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <memory>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/operation_stats.h"

namespace ragfs {

class StatsFileSystem final : public ForwardingFileSystem<StatsFileSystem> {
 public:
  explicit StatsFileSystem(std::shared_ptr<FileSystem> inner);

  const OperationStats& stats() const { return stats_; }
  // The calls of a counted `operation` that returned `code`. Unlike OperationSnapshot::errors, this includes ordinary
  // answers, such as not_found for a lookup.
  uint64_t errors(Operation operation, ErrorCode code) const;

  // The mutations that the storage has failed since the last successful one. Invalid requests do not count.
  struct FailedWrites {
    std::atomic<uint64_t> count{0};
    std::atomic<int64_t> last_ns{0};  // monotonic
    std::atomic<ErrorCode> last_code{ErrorCode::io};
  };
  const FailedWrites& failed_writes() const { return failed_writes_; }

  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override;

 private:
  friend ForwardingFileSystem;

  auto forward(Operation operation, const Context&, const auto& call) {
    const bool timed = is_counted(operation) && stats_.record_call(operation);
    const int64_t start_ns = timed ? Clock::system().monotonic_ns() : 0;
    auto result = call(*inner_);
    if (timed) stats_.record_latency(operation, Clock::system().monotonic_ns() - start_ns);
    if (is_counted(operation)) record_outcome(operation, result.has_value() ? nullptr : &result.error());
    return result;
  }
  auto forward_batch(Operation operation, const Context&, size_t count, const auto& call) {
    auto results = call(*inner_);
    stats_.record_batch(operation, count);
    for (const auto& result : results) record_outcome(operation, result ? nullptr : &result.error());
    return results;
  }
  // The call is counted only afterwards, so the count cannot select the samples. They are pseudo-random instead,
  // because with a plain counter, mounts that are called in turn would leave all samples to one of them.
  auto try_forward(Operation operation, const auto& call) {
    constinit thread_local uint32_t draw = 0;
    draw = draw * 1'664'525 + 1'013'904'223;  // a linear congruential generator
    const bool timed = is_sampled(operation) && draw <= UINT32_MAX / kLatencySampling;
    const int64_t start_ns = timed ? Clock::system().monotonic_ns() : 0;
    auto result = call(*inner_);
    if (result) stats_.record_call(operation);
    if (result && timed) stats_.record_latency(operation, Clock::system().monotonic_ns() - start_ns);
    return result;
  }

  // `error` is nullptr after a success.
  void record_outcome(Operation operation, const Error* error);
  void record_error(Operation operation, ErrorCode code);
  void record_write(const Error* error);

  OperationStats stats_;
  FailedWrites failed_writes_;
  // Not striped by thread, because a table of this size for each thread would take too much memory.
  std::array<std::array<std::atomic<uint64_t>, kErrorCodeCount>, kOperationCount> errors_{};
};

extern template class ForwardingFileSystem<StatsFileSystem>;

}  // namespace ragfs
