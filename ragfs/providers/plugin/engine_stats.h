// EngineStats: the counters of an EngineProvider, for events and for per-key results.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <string_view>
#include <vector>

#include "ragfs/provider.h"

namespace ragfs::engine {

// A "torn" value is a mixture of two writes. The two torn_* events count every invalid tag, whatever its cause.
enum class Event : uint8_t {
  host_starts,         // attempts to start a host
  host_failures,       // failed attempts
  host_exits,          // hosts that exited or were killed before close()
  host_kills,          // hosts killed because a request was pending for too long
  late_replies,        // replies that arrived after the caller's deadline
  arena_waits,         // calls that timed out waiting for shared memory
  torn_values,         // values whose integrity tag (value_tag.h) was still invalid after a retry
  buffer_retries,      // gets repeated with a larger buffer
  torn_value_retries,  // gets repeated because of an invalid tag
};
inline constexpr std::array<std::string_view, 9> kEventNames = {
    "host_starts_total", "host_failures_total", "host_exits_total",     "host_kills_total",        "late_replies_total",
    "arena_waits_total", "torn_values_total",   "buffer_retries_total", "torn_value_retries_total"};

// Indexed by ragfs_engine_v1_status.
inline constexpr std::array<std::string_view, 12> kStatusNames = {
    "ok",           "miss",      "too_small", "unavailable",   "timeout", "invalid_argument",
    "invalid_data", "too_large", "full",      "not_supported", "exists",  "internal"};

class EngineStats {
 public:
  void add(Event event, uint64_t by = 1) { events_[static_cast<size_t>(event)].fetch_add(by, kRelaxed); }
  uint64_t read(Event event) const { return events_[static_cast<size_t>(event)].load(kRelaxed); }
  // Counts the result for one key. A status outside kStatusNames counts as "internal".
  void add_status(int32_t status) {
    const auto at = static_cast<size_t>(status);
    statuses_[at < statuses_.size() ? at : statuses_.size() - 1].fetch_add(1, kRelaxed);
  }
  void append_to(std::vector<ProviderMetric>& out) const {
    for (size_t i = 0; i < kEventNames.size(); ++i) {
      out.push_back({std::string(kEventNames[i]), static_cast<double>(events_[i].load(kRelaxed))});
    }
    for (size_t i = 0; i < kStatusNames.size(); ++i) {
      out.push_back({"results_total",
                     static_cast<double>(statuses_[i].load(kRelaxed)),
                     {{"status", std::string(kStatusNames[i])}}});
    }
  }

 private:
  static constexpr std::memory_order kRelaxed = std::memory_order_relaxed;
  std::array<std::atomic<uint64_t>, kEventNames.size()> events_{};
  std::array<std::atomic<uint64_t>, kStatusNames.size()> statuses_{};
};

}  // namespace ragfs::engine
