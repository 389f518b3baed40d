// Disk tier benchmarks. They run in a new directory below RAGFS_BENCH_DIR (default: the temporary directory).
//
// - Hit latency compared with a plain pread: random reads on one thread, with O_DIRECT and from the page cache.
// - Write throughput compared with fio: 32 MiB buckets, against 1 MiB blocks with an fdatasync after every 32.
// - Recovery time.
// - Hit rates for 5,000 blocks in memory and 50,000 on disk. This replays the trace in RAGFS_BENCH_TRACE
//   (JSON lines, optionally zstd-compressed), and is skipped if that is not set.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>
#include <numeric>
#include <random>

#include "bench/disk_bench.h"
#include "bench/support.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/tiering/second_tier.h"

namespace ragfs::bench {
namespace {

// Splits both series into the same consecutive parts, and returns median(b) / median(a) for each part.
std::vector<double> ratios_by_part(const std::vector<double>& a, const std::vector<double>& b) {
  constexpr std::ptrdiff_t kParts = 21;
  const std::ptrdiff_t size = std::ssize(a) / kParts;
  std::vector<double> ratios;
  for (std::ptrdiff_t at = 0; at < kParts * size; at += size) {
    ratios.push_back(median(std::vector<double>(b.begin() + at, b.begin() + at + size)) /
                     median(std::vector<double>(a.begin() + at, a.begin() + at + size)));
  }
  return ratios;
}

// Reports p50 and p99 latency for hits on records of `block_bytes`, and for preads of the same size. Both use O_DIRECT,
// or both use the page cache.
void hits(Report& report, const ScratchDirectory& scratch, size_t block_bytes, uint64_t objects, int reads,
          bool direct = true) {
  const std::string label = fmt::format("{}k{}", block_bytes / 1024, direct ? "" : "_buffered");
  const std::string directory = scratch.sub("hits_" + label);
  const auto tier = open_tier(directory, uint64_t{32} << 20, direct);
  const size_t value_bytes = block_bytes - record_bytes(kKeyBytes, 0);
  fill(*tier, 0, objects, Bytes::from_string(std::string(value_bytes, 'v')));
  const std::string bare_file = directory + "/../bare_" + label;
  const int fd = ::open(bare_file.c_str(), O_RDWR | O_CREAT | (direct ? O_DIRECT : 0), 0600);
  if (fd < 0) die("cannot open the reference file; the file system may not support O_DIRECT");
  AlignedBuffer buffer(block_bytes);
  std::memset(buffer.data(), 'b', block_bytes);
  for (uint64_t i = 0; i < objects; ++i) {
    if (::pwrite(fd, buffer.data(), block_bytes, static_cast<off_t>(i * block_bytes)) < 0) die("pwrite failed");
  }
  ::fdatasync(fd);
  std::vector<double> bare_us, ours_us;
  const Deadline no_deadline;
  std::mt19937_64 random(7);
  const auto bare = [&] {
    const auto at = static_cast<off_t>(random() % objects * block_bytes);
    const int64_t start = now_ns();
    if (::pread(fd, buffer.data(), block_bytes, at) != static_cast<ssize_t>(block_bytes)) die("pread failed");
    bare_us.push_back(static_cast<double>(now_ns() - start) / 1e3);
  };
  const auto ours = [&] {
    const std::string key = key_of(random() % objects);
    const int64_t start = now_ns();
    const auto hit = tier->read(key, hash64(key), no_deadline);
    if (!hit) die("unexpected miss");
    keep(hit->value.data()[0]);
    ours_us.push_back(static_cast<double>(now_ns() - start) / 1e3);
  };
  // Alternate in small batches, because the latency of a shared disk changes from second to second.
  constexpr int kBatchReads = 16;
  for (int i = 0; i < 5 * reads; i += kBatchReads) {
    for (int k = 0; k < kBatchReads; ++k) bare();
    for (int k = 0; k < kBatchReads; ++k) ours();
  }
  report.add(fmt::format("pread_{}_p50_us", label), median(bare_us));
  report.add(fmt::format("hit_{}_p50_us", label), median(ours_us));
  report.add(fmt::format("pread_{}_p99_us", label), percentile(bare_us, 0.99));
  report.add(fmt::format("hit_{}_p99_us", label), percentile(ours_us, 0.99));
  report.add(fmt::format("ratio_{}_p50", label), median(ours_us) / median(bare_us), ratios_by_part(bare_us, ours_us));
  ::close(fd);
  std::filesystem::remove(bare_file);
}

double fio_mib_per_s(const std::string& directory, uint64_t mib) {
  const std::string command = fmt::format(
      "fio --name=fill --directory={} --rw=write --bs=1M --direct=1 --size={}M --fdatasync=32 --minimal 2>/dev/null",
      directory, mib);
  std::FILE* pipe = ::popen(command.c_str(), "r");
  if (pipe == nullptr) return 0;
  std::string line;
  char part[4096];
  while (std::fgets(part, sizeof part, pipe) != nullptr) line += part;
  ::pclose(pipe);
  // Field 48 of the terse line is the write bandwidth in KiB/s.
  size_t at = 0;
  for (int field = 1; field < 48 && at != std::string::npos; ++field) at = line.find(';', at == 0 ? 0 : at + 1);
  return at == std::string::npos || line.empty() ? 0 : std::atof(line.c_str() + at + 1) / 1024;
}

void fills(Report& report, const ScratchDirectory& scratch, uint64_t mib) {
  std::vector<double> ours, fio;
  for (int pass = 0; pass < 9; ++pass) {
    const std::string name = fmt::format("fill{}", pass);
    {
      const auto tier = open_tier(scratch.sub(name));
      const double seconds =
          fill(*tier, 0, mib * 16, Bytes::from_string(std::string((64 << 10) - record_bytes(kKeyBytes, 0), 'v')));
      ours.push_back(static_cast<double>(mib) / seconds);
      if (pass == 0) {
        report.add("write_amplification", static_cast<double>(tier->count(DiskCounter::bytes_written)) /
                                              static_cast<double>(tier->count(DiskCounter::payload_bytes)));
      }
    }
    std::filesystem::remove_all(scratch.sub(name));
    const std::string other = scratch.sub("fio");
    if (const double rate = fio_mib_per_s(other, mib); rate > 0) fio.push_back(rate);
    std::filesystem::remove_all(other);
  }
  report.add("fill_mib_per_s", median(ours));
  if (fio.size() != ours.size()) return;
  report.add("fio_mib_per_s", median(fio));
  report.add_ratio("fill_ratio", fio, ours);
}

void recovery(Report& report, const ScratchDirectory& scratch, uint64_t objects) {
  const std::string directory = scratch.sub("recovery");
  {
    const auto tier = open_tier(directory, uint64_t{4} << 20);
    fill(*tier, 0, objects, Bytes::from_string(std::string(100, 'v')));
    tier->close(Deadline::in_ms(60'000));
  }
  const int64_t start = now_ns();
  const auto tier = open_tier(directory, uint64_t{4} << 20);
  const double open_ms = static_cast<double>(now_ns() - start) / 1e6;
  const std::string newest = key_of(objects - 1);
  while (!tier->read(newest, hash64(newest), Deadline::in_ms(1'000))) {
    if (now_ns() - start > int64_t{60} * 1'000'000'000) die("no hit after the restart");
  }
  const double first_hit_ms = static_cast<double>(now_ns() - start) / 1e6;
  if (!tier->wait_recovered(Deadline::in_ms(600'000))) die("recovery timed out");
  report.add("recovery_open_ms", open_ms);
  report.add("recovery_first_hit_ms", first_hit_ms);
  report.add("recovery_ms_per_million",
             static_cast<double>(tier->recovery_ns()) / 1e6 * 1e6 / static_cast<double>(objects));
  report.add("recovered_share", static_cast<double>(tier->objects()) / static_cast<double>(objects));
  report.add("index_bytes_per_object", static_cast<double>(tier->index_bytes()) / static_cast<double>(tier->objects()));
}

std::vector<uint32_t> read_trace(size_t limit) {
  std::vector<uint32_t> blocks;
  const char* file = std::getenv("RAGFS_BENCH_TRACE");
  std::FILE* pipe = file == nullptr ? nullptr : ::popen(fmt::format("zstd -dcf '{}' 2>/dev/null", file).c_str(), "r");
  if (pipe == nullptr) return blocks;
  char* line = nullptr;
  size_t capacity = 0;
  while (blocks.size() < limit && ::getline(&line, &capacity, pipe) > 0) {
    const char* at = std::strstr(line, "\"hash_ids\"");
    at = at == nullptr ? nullptr : std::strchr(at, '[');
    while (at != nullptr && *at != ']' && *at != '\0') {
      char* end = nullptr;
      blocks.push_back(static_cast<uint32_t>(std::strtoul(at + 1, &end, 10)));
      at = end;
      while (*at == ' ') ++at;
    }
  }
  std::free(line);
  ::pclose(pipe);
  return blocks;
}

void replay(Report& report, const ScratchDirectory& scratch, const std::vector<uint32_t>& trace) {
  constexpr uint64_t kBlock = 4096;
  SecondTierConfig config;
  config.disks = {{.directory = scratch.sub("trace"),
                   .capacity_bytes = 50'000 * kBlock,
                   .bucket_bytes = uint64_t{4} << 20,
                   .min_free_bytes = 0}};
  config.flush_ms = 100;
  auto second = SecondTier::open(config, {});
  if (!second) die(second.error().text());
  auto memory = MemoryTier::create({.capacity_bytes = uint64_t{64} << 20, .max_objects = 5'000, .sink = second->get()});
  (*second)->attach(**memory);
  const std::string value(kBlock - record_bytes(kKeyBytes, 0), 'v');
  uint64_t dram_hits = 0, disk_hits = 0;
  const Deadline no_deadline;
  for (const uint32_t block : trace) {
    const std::string key = key_of(block);
    const uint64_t hash = hash64(key);
    if ((*memory)->get(key, hash)) {
      ++dram_hits;
    } else if ((*second)->get(key, hash, no_deadline)) {
      ++disk_hits;
    } else {
      const SecondTier::ChangeGuard change(**second, hash, no_deadline);
      (void)(*memory)->put({.key = key, .hash = hash, .head = value});
    }
  }
  const auto total = static_cast<double>(trace.size());
  const uint64_t written = (*second)->shards()[0]->disk()->count(DiskCounter::records_written);
  report.add("trace_dram_hits", static_cast<double>(dram_hits) / total);
  report.add("trace_disk_hits", static_cast<double>(disk_hits) / total);
  report.add("trace_writes_per_disk_hit",
             disk_hits == 0 ? 0 : static_cast<double>(written) / static_cast<double>(disk_hits));
  (*second)->close(Deadline::in_ms(60'000));
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  // Let the scheduler place the reader and the tier's background threads freely.
  unpin_thread();
  const ScratchDirectory scratch;
  Report report("disk");
  hits(report, scratch, 4096, options.quick ? 20'000 : 100'000, options.quick ? 1'000 : 10'000);
  hits(report, scratch, 65'536, options.quick ? 1'000 : 8'000, options.quick ? 400 : 4'000);
  hits(report, scratch, 4096, options.quick ? 20'000 : 50'000, options.quick ? 5'000 : 50'000, false);
  fills(report, scratch, options.quick ? 256 : 512);
  recovery(report, scratch, options.quick ? 200'000 : 1'000'000);
  const auto trace = read_trace(options.quick ? 100'000 : SIZE_MAX);
  if (!trace.empty()) replay(report, scratch, trace);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
