// Compares the disk tier with foyer and Mooncake Store: write throughput and disk hit latency.
//
// Objects of 4 and 64 KiB pass through a small memory tier to disk, and are then read one at a time in random order,
// bypassing the page cache. RAGFS and foyer alternate. Mooncake takes minutes and runs once. bench/run builds the peers
// (bench/peers/foyer and bench/peers/mooncake_disk.py); a peer that fails to build is skipped. Mooncake's hit latency
// includes a few hundred microseconds for its Python client and the request to its master.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <random>
#include <string>
#include <string_view>
#include <vector>

#include "bench/support.h"
#include "ragfs/base/hash.h"
#include "ragfs/store/tiering/second_tier.h"

namespace ragfs::bench {
namespace {

constexpr size_t kKeyBytes = 57;

[[noreturn]] void die(std::string_view what) {
  fmt::print(stderr, "{}\n", what);
  std::exit(1);
}

// A new directory below RAGFS_BENCH_DIR or the temporary directory. The destructor removes it.
class ScratchDirectory {
 public:
  ScratchDirectory() {
    const char* wanted = std::getenv("RAGFS_BENCH_DIR");
    std::string name = (wanted == nullptr ? std::filesystem::temp_directory_path() : std::filesystem::path(wanted)) /
                       "ragfs_bench_XXXXXX";
    if (::mkdtemp(name.data()) == nullptr) die("cannot create directory " + name);
    path_ = name;
  }
  ~ScratchDirectory() { std::filesystem::remove_all(path_); }
  std::string sub(const std::string& name) const {
    std::filesystem::create_directories(path_ / name);
    return path_ / name;
  }

 private:
  std::filesystem::path path_;
};

std::string key_of(uint64_t i) {
  std::string key = fmt::format("{:016x}", mix64(i));
  return std::string(kKeyBytes - key.size(), 'k') + key;
}

struct Measurements {
  std::vector<double> fill_mib_per_s, hit_p50_us, hit_p99_us, found;

  void add(double fill, double p50, double p99, double found_ratio) {
    fill_mib_per_s.push_back(fill);
    hit_p50_us.push_back(p50);
    hit_p99_us.push_back(p99);
    found.push_back(found_ratio);
  }
  void add_to(Report& report, const std::string& prefix) const {
    if (found.empty()) return;
    report.add(prefix + "_fill_mib_per_s", median(fill_mib_per_s));
    report.add(prefix + "_hit_p50_us", median(hit_p50_us));
    report.add(prefix + "_hit_p99_us", median(hit_p99_us));
    report.add(prefix + "_found", median(found));
  }
};

struct Load {
  size_t value_bytes;
  uint64_t objects;
  uint64_t reads;
};

void run_ours(const std::string& directory, const Load& load, Measurements& measurements) {
  SecondTierConfig config;
  config.disks = {{.directory = directory, .capacity_bytes = uint64_t{4} << 30, .min_free_bytes = 0}};
  auto second = SecondTier::open(config, {}).value();
  const auto memory = MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 64, .sink = second.get()}).value();
  second->attach(*memory);
  const std::string value(load.value_bytes, 'v');
  const Deadline no_deadline;
  const int64_t start = now_ns();
  for (uint64_t i = 0; i < load.objects; ++i) {
    const std::string key = key_of(i);
    const uint64_t hash = hash64(key);
    // Apply backpressure, because objects evicted while the queue is full would be dropped.
    OffloadQueue& queue = second->shards()[0]->queue();
    while (!queue.has_space(2 * load.value_bytes)) (void)queue.wait_empty(Deadline::in_ms(1));
    const SecondTier::ChangeGuard change(*second, hash, no_deadline);
    if (!memory->put({.key = key, .hash = hash, .head = value})) die("a put failed");
  }
  second->flush(no_deadline);
  const double fill_s = static_cast<double>(now_ns() - start) / 1e9;
  std::vector<double> us;
  std::mt19937_64 random(7);
  for (uint64_t i = 0; i < load.reads; ++i) {
    const std::string key = key_of(random() % load.objects);
    const int64_t began = now_ns();
    const uint64_t hash = hash64(key);
    std::optional<Bytes> found = memory->get(key, hash);
    if (!found) found = second->get(key, hash, no_deadline);
    if (!found) continue;
    keep(found->data()[0]);
    us.push_back(static_cast<double>(now_ns() - began) / 1e3);
  }
  measurements.add(static_cast<double>(load.value_bytes * load.objects >> 20) / fill_s, percentile(us, 0.5),
                   percentile(us, 0.99), static_cast<double>(us.size()) / static_cast<double>(load.reads));
  second->close(no_deadline);
}

// Runs a peer's program, whose last output line is a JSON object. Returns false if it is missing or fails.
bool run_peer(const char* variable, const std::string& directory, const Load& load, Measurements& measurements) {
  const char* program = std::getenv(variable);
  if (program == nullptr || *program == '\0') return false;
  const std::string command = fmt::format("{} {} {} {} {} 2>/dev/null </dev/null", program, directory, load.value_bytes,
                                          load.objects, load.reads);
  std::FILE* pipe = ::popen(command.c_str(), "r");
  if (pipe == nullptr) return false;
  std::string last;
  char line[4096];
  while (std::fgets(line, sizeof line, pipe) != nullptr) last = line;
  ::pclose(pipe);
  const auto parsed = nlohmann::json::parse(last, nullptr, false);
  if (!parsed.is_object()) return false;
  measurements.add(parsed["fill_mib_per_s"], parsed["hit_p50_us"], parsed["hit_p99_us"], parsed["found"]);
  return true;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  unpin_thread();
  const ScratchDirectory scratch;
  Report report("disk_peers");
  for (const Load& load : {Load{4096, 30'000, 3'000}, Load{65'536, 3'000, 1'000}}) {
    const std::string label = fmt::format("{}k", load.value_bytes / 1024);
    Measurements ours, foyer, mooncake;
    const auto in_directory = [&](const auto& work) {
      const std::string directory = scratch.sub("store");
      work(directory);
      std::filesystem::remove_all(directory);
    };
    for (int pass = 0; pass < (options.quick ? 3 : 7); ++pass) {
      in_directory([&](const std::string& at) { run_ours(at, load, ours); });
      in_directory([&](const std::string& at) { run_peer("RAGFS_BENCH_FOYER", at, load, foyer); });
    }
    in_directory([&](const std::string& at) { run_peer("RAGFS_BENCH_MOONCAKE", at, load, mooncake); });
    ours.add_to(report, "ours_" + label);
    foyer.add_to(report, "foyer_" + label);
    mooncake.add_to(report, "mooncake_" + label);
    if (foyer.found.size() != ours.found.size()) continue;
    report.add_ratio("foyer_" + label + "_hit_ratio", foyer.hit_p50_us, ours.hit_p50_us);
    report.add_ratio("foyer_" + label + "_fill_ratio", foyer.fill_mib_per_s, ours.fill_mib_per_s);
  }
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
