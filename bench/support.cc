#include "bench/support.h"

#include <fmt/format.h>
#include <sched.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <numeric>
#include <random>

namespace ragfs::bench {

namespace {

// Returns the program's initial CPU set. The first call must happen before any thread is pinned.
const std::vector<int>& cpus() {
  static const std::vector<int> all = [] {
    cpu_set_t set;
    std::vector<int> found;
    if (sched_getaffinity(0, sizeof(set), &set) == 0) {
      for (int cpu = 0; cpu < CPU_SETSIZE; ++cpu) {
        if (CPU_ISSET(cpu, &set)) found.push_back(cpu);
      }
    }
    if (found.empty()) found.push_back(0);
    return found;
  }();
  return all;
}

}  // namespace

Options start(int argc, char** argv) {
  ::setenv("AWS_EC2_METADATA_DISABLED", "true", 1);
  Options options;
  for (int i = 1; i < argc; ++i) {
    if (std::string_view(argv[i]) == "--quick") {
      options.quick = true;
    } else {
      fmt::print(stderr, "{}: unknown option '{}'; the only option is --quick\n", argv[0], argv[i]);
      std::exit(2);
    }
  }
  pin_thread_to_nth(0);
  return options;
}

void pin_thread(int cpu) {
  cpu_set_t set;
  CPU_ZERO(&set);
  CPU_SET(cpu, &set);
  sched_setaffinity(0, sizeof(set), &set);
}

void unpin_thread() {
  cpu_set_t set;
  CPU_ZERO(&set);
  for (const int cpu : cpus()) CPU_SET(cpu, &set);
  ::sched_setaffinity(0, sizeof set, &set);
}

void pin_thread_to_nth(size_t index) { pin_thread(cpus()[index % cpus().size()]); }
size_t cpu_count() { return cpus().size(); }

int64_t now_ns() {
  return std::chrono::duration_cast<std::chrono::nanoseconds>(std::chrono::steady_clock::now().time_since_epoch())
      .count();
}

std::vector<uint32_t> zipf_draws(uint32_t items, double exponent, size_t count, uint64_t seed) {
  std::mt19937_64 random(seed);
  std::vector<uint32_t> item_of_rank(items);
  std::iota(item_of_rank.begin(), item_of_rank.end(), 0);
  std::shuffle(item_of_rank.begin(), item_of_rank.end(), random);
  std::vector<double> cumulative(items);
  double sum = 0;
  for (uint32_t rank = 0; rank < items; ++rank) {
    sum += std::pow(rank + 1.0, -exponent);
    cumulative[rank] = sum;
  }
  std::uniform_real_distribution<double> uniform(0, sum);
  std::vector<uint32_t> draws(count);
  for (uint32_t& draw : draws) {
    const auto position = std::lower_bound(cumulative.begin(), cumulative.end() - 1, uniform(random));
    draw = item_of_rank[static_cast<size_t>(position - cumulative.begin())];
  }
  return draws;
}

double percentile(std::vector<double> samples, double quantile) {
  if (samples.empty()) return 0;
  const auto position = std::lround(quantile * static_cast<double>(samples.size() - 1));
  std::nth_element(samples.begin(), samples.begin() + position, samples.end());
  return samples[static_cast<size_t>(position)];
}

std::vector<std::vector<double>> alternate(int passes, const std::vector<Variant>& variants) {
  std::vector<std::vector<double>> measurements(variants.size());
  for (const Variant& variant : variants) variant();
  for (int pass = 0; pass < passes; ++pass) {
    for (size_t i = 0; i < variants.size(); ++i) {
      const size_t index = pass % 2 == 0 ? i : variants.size() - 1 - i;
      measurements[index].push_back(variants[index]());
    }
  }
  return measurements;
}

TempDirectory::TempDirectory() : path_(std::filesystem::temp_directory_path() / "ragfs-bench-XXXXXX") {
  if (::mkdtemp(path_.data()) == nullptr) std::abort();
}

TempDirectory::~TempDirectory() { std::filesystem::remove_all(path_); }

void Report::add(std::string_view key, double value) { results_.emplace_back(key, value); }

void Report::add(std::string_view key, double value, std::vector<double> passes) {
  add(key, value);
  if (passes.size() < 2) return;
  std::ranges::sort(passes);
  const size_t outside = (passes.size() - 1) / 4;  // rounds outwards, so that few passes give their whole range
  spreads_[std::string(key)] = {passes[outside], passes[passes.size() - 1 - outside]};
}

void Report::add_ratio(std::string_view key, const std::vector<double>& a, const std::vector<double>& b) {
  std::vector<double> ratios;
  for (size_t i = 0; i < std::min(a.size(), b.size()); ++i) ratios.push_back(b[i] / a[i]);
  add(key, median(ratios), ratios);
}

void Report::print() const {
  fmt::print("{}\n", name_);
  for (const auto& [key, value] : results_) {
    fmt::print("  {:<32} {:.4g}", key, value);
    if (const auto spread = spreads_.find(key); spread != spreads_.end()) {
      fmt::print(" ({:.4g} to {:.4g})", spread->second.first, spread->second.second);
    }
    fmt::print("\n");
  }
  nlohmann::ordered_json line = {{"bench", name_}};
  for (const auto& [key, value] : results_) line[key] = value;
  for (const auto& [key, spread] : spreads_) line["spread"][key] = spread;
  fmt::print("{}\n", line.dump());
  std::fflush(stdout);
}

}  // namespace ragfs::bench
