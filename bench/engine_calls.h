// The measurement loop shared by bench_engines and yuanrong_calls: several threads repeat one call for a fixed time.
//
// Thread safety: call measure_calls() from one thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <string>
#include <thread>
#include <vector>

namespace ragfs::bench {

struct CallStats {
  double p50_us = 0;
  double per_s = 0;
};

// `call` receives a counter that increases by one on each thread.
inline CallStats measure_calls(int threads, int64_t ms, const std::function<void(int)>& call) {
  using Clock = std::chrono::steady_clock;
  std::vector<std::vector<double>> per_thread(static_cast<size_t>(threads));
  {
    std::vector<std::jthread> workers;
    workers.reserve(static_cast<size_t>(threads));
    for (int t = 0; t < threads; ++t) {
      workers.emplace_back([&, t] {
        std::vector<double>& samples = per_thread[static_cast<size_t>(t)];
        const auto deadline = Clock::now() + std::chrono::milliseconds(ms);
        for (int i = t * 7; Clock::now() < deadline; ++i) {
          const auto start = Clock::now();
          call(i);
          samples.push_back(std::chrono::duration<double, std::micro>(Clock::now() - start).count());
        }
      });
    }
  }
  std::vector<double> latencies_us;
  for (const auto& samples : per_thread) latencies_us.insert(latencies_us.end(), samples.begin(), samples.end());
  const auto middle = latencies_us.begin() + static_cast<ptrdiff_t>(latencies_us.size() / 2);
  std::nth_element(latencies_us.begin(), middle, latencies_us.end());
  return {*middle, static_cast<double>(latencies_us.size()) * 1000 / static_cast<double>(ms)};
}

}  // namespace ragfs::bench
