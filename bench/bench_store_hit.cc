// MemoryTier hit latency, compared with RocksDB's HyperClockCache (65,536 values of 4 KiB, Zipf 1.0).
//
// Both caches look up and hash the same 16-byte keys in the same order, read the first byte of the value and release
// it. Also measures two threads, and MemoryTier with keys as long as real cache keys.
#include <fmt/format.h>
#include <rocksdb/cache.h>

#include <array>
#include <atomic>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <thread>

#include "bench/support.h"
#include "ragfs/base/hash.h"
#include "ragfs/store/memory/memory_tier.h"

namespace ragfs::bench {
namespace {

constexpr uint32_t kItems = 65'536;
constexpr size_t kValueBytes = 4096;
constexpr size_t kShortKeyBytes = 16;
constexpr size_t kLongKeyBytes = 57;  // "file:namespace:account:" and 32 hex digits

using Draws = std::vector<uint32_t>;

struct Keys {
  explicit Keys(size_t key_bytes_in) : key_bytes(key_bytes_in), text(kItems * key_bytes_in, 'k') {
    for (uint32_t i = 0; i < kItems; ++i) {
      const std::string tail = fmt::format("{:016x}", mix64(i));
      std::memcpy(&text[(i + 1) * key_bytes - kShortKeyBytes], tail.data(), kShortKeyBytes);
    }
  }
  std::string_view operator[](uint32_t i) const { return {&text[i * key_bytes], key_bytes}; }
  size_t key_bytes;
  std::string text;
};

[[noreturn]] void die(std::string_view message) {
  fmt::print(stderr, "bench_store_hit: {}\n", message);
  std::exit(1);
}

class RagfsCache {
 public:
  explicit RagfsCache(const Keys& keys) : keys_(keys) {
    auto tier = MemoryTier::create({.capacity_bytes = uint64_t{512} << 20});
    if (!tier) die(tier.error().text());
    tier_ = std::move(*tier);
    const std::string value(kValueBytes, 'v');
    for (uint32_t i = 0; i < kItems; ++i) {
      if (!tier_->put({.key = keys[i], .hash = hash64(keys[i]), .head = value, .tail = ""})) die("a put failed");
    }
  }
  void run(const Draws& draws) const {
    uint64_t sum = 0;
    for (const uint32_t draw : draws) {
      const std::string_view key = keys_[draw];
      const std::optional<Bytes> found = tier_->get(key, hash64(key));
      if (!found) die("unexpected miss");
      sum += static_cast<unsigned char>(*found->data());
    }
    keep(sum);
  }

 private:
  const Keys& keys_;
  std::unique_ptr<MemoryTier> tier_;
};

class HyperClock {
 public:
  explicit HyperClock(const Keys& keys) : keys_(keys) {
    cache_ = rocksdb::HyperClockCacheOptions(size_t{512} << 20, kValueBytes + 256).MakeSharedCache();
    const auto free_value = [](const rocksdb::Slice&, void* value) { std::free(value); };
    for (uint32_t i = 0; i < kItems; ++i) {
      void* value = std::malloc(kValueBytes);
      std::memset(value, 'v', kValueBytes);
      if (!cache_->Insert(slice(i), value, kValueBytes, free_value).ok()) die("an insert failed");
    }
  }
  void run(const Draws& draws) const {
    uint64_t sum = 0;
    for (const uint32_t draw : draws) {
      rocksdb::Cache::Handle* handle = cache_->Lookup(slice(draw));
      if (handle == nullptr) die("unexpected miss in HyperClockCache");
      sum += *static_cast<unsigned char*>(cache_->Value(handle));
      cache_->Release(handle);
    }
    keep(sum);
  }

 private:
  rocksdb::Slice slice(uint32_t i) const { return {keys_[i].data(), keys_[i].size()}; }
  const Keys& keys_;
  std::shared_ptr<rocksdb::Cache> cache_;
};

template <typename Cache>
double ns_per_hit(const Cache& cache, const Draws& draws) {
  const int64_t start = now_ns();
  cache.run(draws);
  return static_cast<double>(now_ns() - start) / static_cast<double>(draws.size());
}

// Returns the total hits per second of two threads, each with its own draws.
template <typename Cache>
double two_thread_hits_per_s(const Cache& cache, const std::array<Draws, 2>& draws) {
  std::atomic<int> ready{0};
  std::array<int64_t, 2> elapsed_ns{};
  {
    std::vector<std::jthread> threads;
    for (size_t t = 0; t < 2; ++t) {
      threads.emplace_back([&, t] {
        pin_thread_to_nth(t);
        ++ready;
        while (ready.load() < 2) {
        }
        const int64_t start = now_ns();
        cache.run(draws[t]);
        elapsed_ns[t] = now_ns() - start;
      });
    }
  }
  double rate = 0;
  for (size_t t = 0; t < 2; ++t)
    rate += static_cast<double>(draws[t].size()) * 1e9 / static_cast<double>(elapsed_ns[t]);
  return rate;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const int passes = options.quick ? 7 : 31;
  const size_t draws_per_pass = options.quick ? 500'000 : 2'000'000;
  const Keys keys(kShortKeyBytes);
  const Keys long_keys(kLongKeyBytes);
  const RagfsCache ours(keys);
  const RagfsCache ours_long(long_keys);
  const HyperClock hyperclock(keys);
  const std::array<Draws, 2> draws{zipf_draws(kItems, 1.0, draws_per_pass, 1),
                                   zipf_draws(kItems, 1.0, draws_per_pass, 2)};

  const auto single =
      alternate(passes, {[&] { return ns_per_hit(hyperclock, draws[0]); }, [&] { return ns_per_hit(ours, draws[0]); },
                         [&] { return ns_per_hit(ours_long, draws[0]); }});
  const auto two = alternate(passes, {[&] { return two_thread_hits_per_s(hyperclock, draws); },
                                      [&] { return two_thread_hits_per_s(ours, draws); }});
  Report report("store_hit");
  report.add("hyper_clock_ns", median(single[0]));
  report.add("hit_ns", median(single[1]));
  report.add_ratio("ratio", single[0], single[1]);
  report.add("hit_long_key_ns", median(single[2]));
  report.add_ratio("ratio_long_key", single[0], single[2]);
  report.add("hyper_clock_hits_per_s_2", median(two[0]));
  report.add("hits_per_s_2", median(two[1]));
  report.add_ratio("throughput_ratio_2", two[0], two[1]);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
