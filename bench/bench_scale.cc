// Memory overhead and get latency of the embedded provider as it grows from 10^4 to 10^7 objects.
//
// Values have 64 bytes, and keys have the format of real cache keys. The overhead per object is (RSS growth - keys -
// values) / objects; it includes the allocator and the index. Gets are uniformly distributed and read the first byte of
// the value. The summary reports the worst result of all sizes.
//
// A table that outgrows the CPU caches and the TLB costs one memory access per get, regardless of its design. That
// latency is measured separately and subtracted: ns_ratio = (get_ns - missing_load_ns) / get_ns of the previous size.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <memory>

#include "bench/support.h"
#include "ragfs/base/hash.h"
#include "ragfs/providers/embedded/embedded_provider.h"

namespace ragfs::bench {
namespace {

constexpr size_t kValueBytes = 64;
constexpr std::string_view kPrefix = "file:bench:account:";

// Keys are generated on demand, because an array of them would count towards the RSS.
CacheKey key_of(uint64_t number) {
  std::array<char, kPrefix.size() + 32> text;
  std::copy(kPrefix.begin(), kPrefix.end(), text.begin());
  const uint64_t halves[2] = {mix64(number + 1), mix64(~number)};
  for (size_t i = 0; i < 32; ++i) text[kPrefix.size() + i] = "0123456789abcdef"[halves[i / 16] >> (i % 16 * 4) & 15];
  return CacheKey(std::string_view(text.data(), text.size()), mix64(number));
}

[[noreturn]] void die(std::string_view message) {
  fmt::print(stderr, "bench_scale: {}\n", message);
  std::exit(1);
}

struct SizeResult {
  double bytes_per_object = 0;
  double get_ns = 0;
  double put_ns = 0;
  double load_ns = 0;
  std::vector<std::vector<double>> passes_ns;  // the gets and the loads
};

double gets_ns(EmbeddedProvider& provider, const std::vector<uint32_t>& draws) {
  uint64_t sum = 0;
  const int64_t start = now_ns();
  for (const uint32_t draw : draws) {
    const GetResult found = provider.get(key_of(draw), Deadline::never());
    if (!found || !found->has_value()) die("unexpected miss");
    sum += static_cast<unsigned char>(*(*found)->data());
  }
  keep(sum);
  return static_cast<double>(now_ns() - start) / static_cast<double>(draws.size());
}

SizeResult measure(uint32_t objects, int passes, MemoryLatencyProbe& probe) {
  SizeResult result;
  const std::string value(kValueBytes, 'v');
  const size_t key_bytes = key_of(0).text().size();
  const size_t before = resident_bytes();
  // The capacity is large enough that nothing is evicted.
  auto provider =
      EmbeddedProvider::create({.dram_bytes = std::max<uint64_t>(uint64_t{256} << 20, uint64_t{objects} * 320)});
  if (!provider) die(provider.error().text());
  EmbeddedProvider& tier = **provider;
  const int64_t start = now_ns();
  for (uint32_t i = 0; i < objects; ++i) {
    if (!tier.put(key_of(i), {"", value}, {}, Deadline::never())) die("a put failed");
  }
  result.put_ns = static_cast<double>(now_ns() - start) / objects;
  const size_t after = resident_bytes();
  if (tier.memory().stats().objects != objects) die("objects were evicted");
  result.bytes_per_object = (static_cast<double>(after) - static_cast<double>(before)) / objects -
                            static_cast<double>(kValueBytes + key_bytes);
  const std::vector<uint32_t> draws = uniform_draws(objects, std::max<size_t>(200'000, objects / 10), objects);
  result.passes_ns =
      alternate(passes, {[&] { return gets_ns(tier, draws); }, [&] { return probe.measure_ns(draws.size()); }});
  result.get_ns = median(result.passes_ns[0]);
  result.load_ns = median(result.passes_ns[1]);
  return result;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  Report report("scale");
  double worst_bytes = 0;
  double worst_ratio = 0;
  std::vector<double> worst_passes;
  double keys = 0;
  SizeResult previous;
  MemoryLatencyProbe probe(size_t{options.quick ? 128U : 1024U} << 20);
  for (int exponent = 4; exponent <= (options.quick ? 6 : 7); ++exponent) {
    const auto objects = static_cast<uint32_t>(std::lround(std::pow(10, exponent)));
    const SizeResult current = measure(objects, options.quick ? 5 : 11, probe);
    report.add(fmt::format("bytes_per_object_1e{}", exponent), current.bytes_per_object);
    report.add(fmt::format("get_ns_1e{}", exponent), current.get_ns);
    report.add(fmt::format("put_ns_1e{}", exponent), current.put_ns);
    report.add(fmt::format("missing_load_ns_1e{}", exponent), current.load_ns);
    worst_bytes = std::max(worst_bytes, current.bytes_per_object);
    if (keys != 0) {
      const double ratio = (current.get_ns - current.load_ns) / previous.get_ns;
      std::vector<double> corrected;
      std::vector<double> uncorrected;
      for (size_t i = 0; i < current.passes_ns[0].size(); ++i) {
        corrected.push_back((current.passes_ns[0][i] - current.passes_ns[1][i]) / previous.get_ns);
        uncorrected.push_back(current.passes_ns[0][i] / previous.get_ns);
      }
      report.add(fmt::format("ns_ratio_1e{}", exponent), ratio, corrected);
      report.add(fmt::format("ns_ratio_uncorrected_1e{}", exponent), current.get_ns / previous.get_ns, uncorrected);
      if (ratio > worst_ratio) worst_passes = corrected;
      worst_ratio = std::max(worst_ratio, ratio);
    }
    keys = objects;
    previous = current;
  }
  report.add("keys", keys);
  report.add("bytes_per_object", worst_bytes);
  report.add("ns_ratio", worst_ratio, worst_passes);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
