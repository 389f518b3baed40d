// Read coalescing: backend reads and latency for 1,000 concurrent readers of one uncached file on a 20 ms backend.
#include <fmt/format.h>

#include <atomic>
#include <barrier>
#include <chrono>
#include <cstdlib>
#include <thread>

#include "bench/stack.h"
#include "bench/support.h"
#include "ragfs/backend.h"
#include "ragfs/base/one_shot_event.h"

namespace ragfs::bench {
namespace {

constexpr int kReaders = 1'000;
constexpr int64_t kBackendMs = 20;

// A read-only backend in which every path that starts with "/cold" is a file. Delays and counts their reads.
class SlowBackend final : public Backend {
 public:
  SlowBackend() : Backend({.type = "slowfs", .identity = "slow"}) {}
  uint64_t reads() const { return reads_.load(); }

  Result<FileContent> read(const Context&, PathView path, const ReadRange&) override {
    if (!path.text().starts_with("/cold")) return fail(ErrorCode::not_found, std::string(path.text()));
    ++reads_;
    std::this_thread::sleep_for(std::chrono::milliseconds(kBackendMs));
    FileContent content{.data = Bytes::copy(std::string(4096, 'v'))};
    content.meta.size = content.data.size();
    content.meta.version = "1";
    return content;
  }
  Result<FileStatus> stat(const Context&, PathView) override { return unsupported(); }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context&, PathView, const ReadDirOptions& /*options*/) override {
    return unsupported();
  }
  Result<WriteResult> write(const Context&, PathView, std::string_view, uint64_t, WriteFlag,
                            const WriteOptions& /*options*/) override {
    return unsupported();
  }
  FlaggedResult<void> mkdir(const Context&, PathView, uint32_t, CreationHints /*hints*/) override {
    return unsupported();
  }
  FlaggedResult<void> remove(const Context&, PathView, const VersionCondition& /*condition*/) override {
    return unsupported();
  }
  FlaggedResult<void> rename(const Context&, PathView, PathView, RenameSource,
                             const VersionCondition& /*condition*/) override {
    return unsupported();
  }

 private:
  static std::unexpected<Error> unsupported() { return fail(ErrorCode::not_supported, "the benchmark only reads"); }
  std::atomic<uint64_t> reads_{0};
};

// Calls `read(i)` on kReaders threads simultaneously. Returns the 99th percentile of the latency in milliseconds.
double p99_ms_of(const std::function<void(int)>& read) {
  std::vector<double> waits_ms(kReaders);
  std::barrier all_ready(kReaders);
  OneShotEvent all_done;  // keeps thread teardown out of the other threads' measurements
  std::atomic<int> done{0};
  {
    std::vector<std::jthread> readers;
    for (int i = 0; i < kReaders; ++i) {
      readers.emplace_back([&, i] {
        pin_thread_to_nth(static_cast<size_t>(i) % cpu_count());
        all_ready.arrive_and_wait();
        const int64_t start_ns = now_ns();
        read(i);
        waits_ms[static_cast<size_t>(i)] = static_cast<double>(now_ns() - start_ns) / 1e6;
        if (++done == kReaders) all_done.set();
        (void)all_done.wait_until(Deadline());
      });
    }
  }
  return percentile(waits_ms, 0.99);
}

// Baseline without RAGFS: one thread sleeps for the backend's latency and then wakes all the others.
double floor_ms() {
  OneShotEvent slept;
  std::atomic<bool> has_leader{false};
  return p99_ms_of([&](int) {
    if (has_leader.exchange(true)) return void(slept.wait_until(Deadline()));
    std::this_thread::sleep_for(std::chrono::milliseconds(kBackendMs));
    slept.set();
  });
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const int rounds = options.quick ? 5 : 25;
  const auto slow = std::make_shared<SlowBackend>();
  const Stack stack({.type = "custom", .durability = "none", .custom_backend = slow}, memory_cache(uint64_t{64} << 20));
  std::vector<double> p99_ms;
  std::vector<double> floors_ms;
  std::vector<double> reads;
  for (int round = 0; round < rounds; ++round) {
    const std::string path = fmt::format("/cold{}", round);
    const uint64_t before = slow->reads();
    p99_ms.push_back(p99_ms_of([&](int) {
      if (!stack.fs().read(Context(), PathView::from_normal(path), 0, 0)) std::abort();
    }));
    reads.push_back(static_cast<double>(slow->reads() - before));
    floors_ms.push_back(floor_ms());
  }
  Report report("coalesce");
  report.add("readers", kReaders);
  report.add("backend_reads", percentile(reads, 1.0));
  report.add("backend_ms", static_cast<double>(kBackendMs));
  report.add("p99_ms", median(p99_ms));
  report.add("floor_p99_ms", median(floors_ms));
  report.add_ratio("ratio_floor", floors_ms, p99_ms);
  report.add_ratio("ratio_p99", std::vector<double>(p99_ms.size(), static_cast<double>(kBackendMs)), p99_ms);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
