// HttpCounters: the HTTP server's own counters, exported by /metrics.
// Thread-safety: all members may be used from any thread.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstdint>

namespace ragfs::server {

struct HttpCounters {
  using Counter = std::atomic<uint64_t>;
  Counter connections_rejected{0};  // at max_connections
  Counter connections_evicted{0};   // closed to free a connection slot or body buffer memory for another client
  Counter requests_total{0};
  std::array<Counter, 6> by_class{};  // responses by status / 100
  Counter fast_path_hits{0};          // cache hits served without a worker
  Counter malformed{0};               // rejected by the parser
  Counter unauthorized{0};            // missing or unknown token
  Counter forbidden{0};               // missing scope, read-only server or cross-origin browser request
  Counter overloaded{0};              // 503 for a full queue or full buffers
  Counter header_timeouts{0};
  Counter stalled{0};               // connections closed because a transfer was too slow
  Counter incomplete_responses{0};  // responses that were not sent completely
  Counter buffered_bytes{0};        // gauge: request bodies and large responses in memory
  Counter log_lines_lost{0};        // lines that the access log dropped

  // Bucket i has the exclusive upper bound 2^(i + 5) microseconds (32 us to 16.8 s). The last bucket has no upper
  // bound. The counts are not cumulative.
  static constexpr size_t kBuckets = 21;
  static constexpr uint64_t bound_us(size_t bucket) { return uint64_t{1} << (bucket + 5); }
  std::array<Counter, kBuckets> latency{};
  Counter latency_sum_us{0};

  void record_response(unsigned status, int64_t duration_ns) {
    const uint64_t us = duration_ns < 0 ? 0 : static_cast<uint64_t>(duration_ns) / 1000;
    by_class[std::min<size_t>(status / 100, 5)].fetch_add(1, std::memory_order_relaxed);
    const size_t bucket = static_cast<size_t>(std::bit_width(us >> 5));
    latency[std::min(bucket, kBuckets - 1)].fetch_add(1, std::memory_order_relaxed);
    latency_sum_us.fetch_add(us, std::memory_order_relaxed);
  }
};

}  // namespace ragfs::server
