// Helpers shared by the benchmarks: options, CPU pinning, random workloads, interleaved passes and the report.
//
// A benchmark passes the variants that it compares to alternate(), which interleaves them so that changes in machine
// load affect all of them equally. It then compares medians. Its last line of output is a JSON object with stable keys.
// Thread-safety: the free functions may be called from any thread. An object belongs to one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace ragfs::bench {

struct Options {
  bool quick = false;  // --quick: finish within a minute
};

// Parses the command line and exits on an unknown option. Pins the main thread to one CPU; new threads inherit this.
Options start(int argc, char** argv);

void pin_thread(int cpu);
// Pins the calling thread to CPU `index` (modulo cpu_count()) of the program's initial CPU set.
void pin_thread_to_nth(size_t index);
// Restores the initial CPU set for the calling thread and for the threads and processes that it starts.
void unpin_thread();
size_t cpu_count();

int64_t now_ns();

// Keeps the compiler from dropping the computation of `value`.
template <typename T>
inline void keep(const T& value) {
  asm volatile("" : : "r,m"(value) : "memory");
}

// Returns `count` indexes below `items` with a Zipf distribution (rank r has weight r^-exponent). Ranks are assigned
// randomly, so that popular items are not adjacent.
std::vector<uint32_t> zipf_draws(uint32_t items, double exponent, size_t count, uint64_t seed);

// Returns the given quantile (0 to 1) of the samples, or 0 if there are none.
double percentile(std::vector<double> samples, double quantile);
inline double median(std::vector<double> samples) { return percentile(std::move(samples), 0.5); }

// Runs one variant of a benchmark once and returns its measurement.
using Variant = std::function<double()>;
// Runs each variant once as a warm-up and then `passes` times, reversing the order on every other pass.
// Returns the measurements, indexed by variant and then by pass.
std::vector<std::vector<double>> alternate(int passes, const std::vector<Variant>& variants);

// A new directory in the temporary directory. The destructor removes it with its contents.
class TempDirectory {
 public:
  TempDirectory();
  ~TempDirectory();
  TempDirectory(const TempDirectory&) = delete;
  TempDirectory& operator=(const TempDirectory&) = delete;
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

// The results of a benchmark, in the order in which they were added.
class Report {
 public:
  explicit Report(std::string_view name) : name_(name) {}
  void add(std::string_view key, double value);
  // Adds `value`, and the quartiles of `passes` as its spread. The JSON has them in the object "spread".
  void add(std::string_view key, double value, std::vector<double> passes);
  // Adds the median and the spread of b[i] / a[i]. Each ratio compares two measurements of the same pass.
  void add_ratio(std::string_view key, const std::vector<double>& a, const std::vector<double>& b);
  // Prints a human-readable table, then the JSON line.
  void print() const;

 private:
  std::string name_;
  std::vector<std::pair<std::string, double>> results_;
  std::map<std::string, std::pair<double, double>> spreads_;
};

}  // namespace ragfs::bench
