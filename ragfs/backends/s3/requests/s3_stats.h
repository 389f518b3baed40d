// S3Stats: request counts, latencies and errors of one s3fs mount, exported by /metrics.
//
// The unit is the HTTP attempt, not the file system call. A retry counts as another request.
// Thread-safety: may be used from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

#include "ragfs/backends/s3/requests/round_trips.h"
#include "ragfs/base/latency_histogram.h"

namespace ragfs::s3 {

enum class S3Call : uint8_t { list, get, head, put, copy, remove, other };
inline constexpr size_t kS3CallCount = 7;
// Metric label values. "other" covers starting and completing multipart uploads.
inline constexpr std::array<const char*, kS3CallCount> kS3CallNames = {"list", "get",    "head", "put",
                                                                       "copy", "delete", "other"};

struct S3Stats {
  std::array<std::atomic<uint64_t>, kS3CallCount> requests{};  // attempts, including retries
  std::array<LatencyHistogram, kS3CallCount> latencies;        // of finished attempts, including failed ones
  RoundTrips round_trips;
  std::atomic<uint64_t> retries{0};
  std::atomic<uint64_t> sent_bytes{0};  // request bodies only
  std::atomic<uint64_t> received_bytes{0};
  // Failed attempts, by cause.
  std::atomic<uint64_t> throttled{0};      // 429 and 503
  std::atomic<uint64_t> server_errors{0};  // other 5xx
  std::atomic<uint64_t> denied{0};         // 401 and 403
  std::atomic<uint64_t> unreachable{0};    // nothing was sent
  std::atomic<uint64_t> lost{0};           // the connection closed before the response was complete
  std::atomic<uint64_t> stalled{0};        // no data was transferred within the stall timeout
  // Automatic recoveries from authentication errors.
  std::atomic<uint64_t> clock_corrections{0};     // the signing time was adjusted to the server's clock
  std::atomic<uint64_t> credential_refreshes{0};  // the request was repeated with reloaded credentials
};

}  // namespace ragfs::s3
