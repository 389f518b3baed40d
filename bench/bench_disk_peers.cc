// Our store over a disk beside foyer's and Mooncake Store's: how fast it fills, how long a disk hit takes.
//
// Objects of 4 and 64 KiB go through a small memory tier to the disk and are read in random order, one after the other;
// nothing of them is in the page cache. Ours and foyer's in turn; Mooncake's, which needs minutes, once. bench/run
// builds the peers: a crate (bench/peers/foyer) and a wheel (bench/peers/mooncake_disk.py). One that it could not build
// is left out. Mooncake's client is Python, and asks its master over a socket: a few hundred us of a hit are that.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <random>
#include <string>

#include "bench/disk_bench.h"
#include "bench/support.h"
#include "ragfs/store/tiering/second_tier.h"

namespace ragfs::bench {
namespace {

struct Figures {
  std::vector<double> fill_mib_per_s, hit_p50_us, hit_p99_us, found;

  void add(double fill, double p50, double p99, double part) {
    fill_mib_per_s.push_back(fill);
    hit_p50_us.push_back(p50);
    hit_p99_us.push_back(p99);
    found.push_back(part);
  }
  void tell(Report& report, const std::string& who) const {
    if (found.empty()) return;
    report.add(who + "_fill_mib_per_s", median(fill_mib_per_s));
    report.add(who + "_hit_p50_us", median(hit_p50_us));
    report.add(who + "_hit_p99_us", median(hit_p99_us));
    report.add(who + "_found", median(found));
  }
};

struct Load {
  size_t value_bytes;
  uint64_t objects;
  uint64_t reads;
};

void run_ours(const std::string& directory, const Load& load, Figures& figures) {
  SecondTierConfig config;
  config.disks = {{.directory = directory, .capacity_bytes = uint64_t{4} << 30, .min_free_bytes = 0}};
  config.admit_all = true;
  auto second = SecondTier::open(config, {}).value();
  const auto memory = MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 64, .sink = second.get()}).value();
  second->attach(*memory);
  const std::string value(load.value_bytes, 'v');
  const Deadline no_end;
  const int64_t start = now_ns();
  for (uint64_t i = 0; i < load.objects; ++i) {
    const std::string key = key_of(i);
    const uint64_t hash = hash64(key);
    // As who fills a tier in a hurry must: what comes while its queue is full is not kept.
    OffloadQueue& queue = second->lanes()[0]->queue();
    while (!queue.has_room(2 * load.value_bytes)) (void)queue.wait_empty(Deadline::in_ms(1));
    const SecondTier::Change change(*second, hash, no_end);
    if (!memory->put({.key = key, .hash = hash, .head = value})) die("a put failed");
  }
  second->flush(no_end);
  const double fill_s = static_cast<double>(now_ns() - start) / 1e9;
  std::vector<double> us;
  std::mt19937_64 random(7);
  for (uint64_t i = 0; i < load.reads; ++i) {
    const std::string key = key_of(random() % load.objects);
    const int64_t began = now_ns();
    const uint64_t hash = hash64(key);
    std::optional<Bytes> found = memory->get(key, hash);
    if (!found) found = second->get(key, hash, no_end);
    if (!found) continue;
    keep(found->data()[0]);
    us.push_back(static_cast<double>(now_ns() - began) / 1e3);
  }
  figures.add(static_cast<double>(load.value_bytes * load.objects >> 20) / fill_s, percentile(us, 0.5),
              percentile(us, 0.99), static_cast<double>(us.size()) / static_cast<double>(load.reads));
  second->close(no_end);
}

// Runs the peer's program, whose last line is a JSON object. False: it is not there, or failed.
bool run_peer(const char* variable, const std::string& directory, const Load& load, Figures& figures) {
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
  const auto said = nlohmann::json::parse(last, nullptr, false);
  if (!said.is_object()) return false;
  figures.add(said["fill_mib_per_s"], said["hit_p50_us"], said["hit_p99_us"], said["found"]);
  return true;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  unpin_thread();
  const Place place;
  Report report("disk_peers");
  for (const Load& load : {Load{4096, 30'000, 3'000}, Load{65'536, 3'000, 1'000}}) {
    const std::string label = fmt::format("{}k", load.value_bytes / 1024);
    Figures ours, foyer, mooncake;
    const auto in_directory = [&](const auto& work) {
      const std::string directory = place.sub("store");
      work(directory);
      std::filesystem::remove_all(directory);
    };
    for (int pass = 0; pass < (options.quick ? 1 : 3); ++pass) {
      in_directory([&](const std::string& at) { run_ours(at, load, ours); });
      in_directory([&](const std::string& at) { run_peer("RAGFS_BENCH_FOYER", at, load, foyer); });
    }
    in_directory([&](const std::string& at) { run_peer("RAGFS_BENCH_MOONCAKE", at, load, mooncake); });
    ours.tell(report, "ours_" + label);
    foyer.tell(report, "foyer_" + label);
    mooncake.tell(report, "mooncake_" + label);
  }
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
