// Cache hits in a local directory and in S3, against RocksDB's HyperClockCache (65,536 files of 4 KiB, Zipf 1.0).
//
// A hit in a local directory needs a system call, which looks for outside changes. The *_s3 results have none.
// All variants look up the same paths in the same order and read the first byte of the value. HyperClockCache accepts
// only 16-byte keys, so its lookup includes the XXH3-128 hash of the path; the *_prehashed results exclude it. The
// *_quiet results are measured without mutations. The others are measured with 65,536 subtree records and 10,000 path
// records in the view of the log, and with one mutation per 1,000 reads, whose own time is excluded.
#include <fmt/format.h>
#include <rocksdb/cache.h>

#include <array>
#include <atomic>
#include <cstdlib>
#include <cstring>
#include <thread>

#include "bench/stack.h"
#include "bench/support.h"
#include "ragfs/base/hash.h"
#include "tests/s3/s3_server.h"

namespace ragfs::bench {
namespace {

constexpr uint32_t kFiles = 65'536;
constexpr size_t kFileBytes = 4096;
constexpr uint32_t kSubtreeRecords = 65'536;
constexpr uint32_t kPathRecords = 10'000;
constexpr size_t kReadsPerMutation = 1'000;

using Draws = std::vector<uint32_t>;

// A contiguous array of equal-length strings. A real caller has just built or received its path, so the path is in the
// CPU cache. To model this, all variants prefetch the strings of upcoming lookups.
class StringArray {
 public:
  void add(std::string_view text) {
    if (arena_.empty()) length_ = text.size();
    if (text.size() != length_) std::abort();
    arena_ += text;
  }
  std::string_view operator[](size_t i) const { return {arena_.data() + i * length_, length_}; }
  std::string_view back() const { return std::string_view(arena_).substr(arena_.size() - length_); }
  // Prefetches the string for draw `i + kPrefetchDistance`.
  void prefetch(const Draws& draws, size_t i) const {
    if (i + kPrefetchDistance >= draws.size()) return;
    const char* const text = arena_.data() + draws[i + kPrefetchDistance] * length_;
    __builtin_prefetch(text);
    __builtin_prefetch(text + length_ - 1);
  }

 private:
  static constexpr size_t kPrefetchDistance = 8;
  size_t length_ = 0;
  std::string arena_;
};

// Uses 2,048 directories, each of which needs an inotify watch.
std::string path_of(uint32_t i) {
  return fmt::format("/acct{:02}/resources/project{:03}/docs/topic{:03}/page{:06}.md", i % 16, i / 16 % 64,
                     i / 1024 % 2, i);
}

[[noreturn]] void die(std::string_view message) {
  fmt::print(stderr, "bench_hit: {}\n", message);
  std::exit(1);
}

struct Timing {
  double mean_ns = 0;
  std::vector<double> samples_ns;  // latencies of sampled hits
};

// Timing a hit costs two clock reads, so only one in 61 is timed. The statistics layers time one call in 64; the two
// intervals are coprime so that the samples rarely coincide.
constexpr size_t kSampleEvery = 61;

class RagfsCache {
 public:
  explicit RagfsCache(MountConfig mount) : stack_(std::move(mount), memory_cache(uint64_t{600} << 20)) {
    value_.assign(kFileBytes, 'v');
    for (uint32_t i = 0; i < kFiles; ++i) {
      paths_.add(path_of(i));
      const PathView path = PathView::from_normal(paths_.back());
      if (!stack_.fs().ensure_parent_dirs(ctx_, path, kDefaultDirMode)) die("cannot create a directory");
      if (!stack_.fs().write(ctx_, path, value_, 0, WriteFlag::create)) die("a write failed");
    }
  }
  // Adds invalidation records for unrelated paths of the same accounts. A failed mutation leaves records too.
  void add_records() {
    for (uint32_t i = 0; i < kSubtreeRecords; ++i) {
      const std::string path = fmt::format("/acct{:02}/resources/old{:03}/x{:06}", i % 16, i / 16 % 64, i);
      if (!stack_.cache().commands().invalidate(PathView::from_normal(path))) die("an invalidation failed");
    }
    for (uint32_t i = 0; i < kPathRecords; ++i) {
      const std::string path = fmt::format("/acct{:02}/resources/old{:03}/y{:06}", i % 16, i / 16 % 64, i);
      if (stack_.fs().truncate(ctx_, PathView::from_normal(path), 0)) die("a missing file was truncated");
    }
  }
  void run(const Draws& draws, bool mutates, Timing& timing) {
    const Context ctx;
    uint64_t sum = 0;
    int64_t excluded_ns = 0;
    const int64_t start_ns = now_ns();
    for (size_t i = 0; i < draws.size(); ++i) {
      if (mutates && i % kReadsPerMutation == 0) {
        const int64_t mutation_ns = now_ns();
        const PathView path = PathView::from_normal(paths_[draws[(i + 7) % draws.size()]]);
        if (!stack_.fs().write(ctx, path, value_, 0, WriteFlag::create)) die("a write failed");
        excluded_ns += now_ns() - mutation_ns;
      }
      paths_.prefetch(draws, i);
      const bool sampled = i % kSampleEvery == 0;
      const int64_t hit_ns = sampled ? now_ns() : 0;
      const Result<Bytes> found = stack_.fs().read(ctx, PathView::from_normal(paths_[draws[i]]), 0, 0);
      if (!found) die("a read failed");
      sum += static_cast<unsigned char>(*found->data());
      if (sampled) timing.samples_ns.push_back(static_cast<double>(now_ns() - hit_ns));
    }
    keep(sum);
    timing.mean_ns = static_cast<double>(now_ns() - start_ns - excluded_ns) / static_cast<double>(draws.size());
  }
  uint64_t misses() const { return stack_.count("file_miss"); }

 private:
  Context ctx_;
  Stack stack_;
  StringArray paths_;
  std::string value_;
};

class HyperClock {
 public:
  HyperClock() {
    cache_ = rocksdb::HyperClockCacheOptions(size_t{512} << 20, kFileBytes + 256).MakeSharedCache();
    for (uint32_t i = 0; i < kFiles; ++i) {
      paths_.add(path_of(i));
      keys_.add(Key(paths_.back()).text());
      void* value = std::malloc(kFileBytes);
      std::memset(value, 'v', kFileBytes);
      const auto free_value = [](const rocksdb::Slice&, void* pointer) { std::free(pointer); };
      const rocksdb::Slice key(keys_.back().data(), keys_.back().size());
      if (!cache_->Insert(key, value, kFileBytes, free_value).ok()) die("an insert failed");
    }
  }
  // Hashes the path as part of each lookup.
  void run(const Draws& draws, bool, Timing& timing) {
    run(draws, paths_, [](std::string_view path) { return Key(path); }, timing);
  }
  // Uses precomputed keys.
  void run_prehashed(const Draws& draws, Timing& timing) {
    run(draws, keys_, [](std::string_view key) { return rocksdb::Slice(key.data(), key.size()); }, timing);
  }

 private:
  class Key {
   public:
    explicit Key(std::string_view path) : hash_(hash128(path)) {}
    operator rocksdb::Slice() const { return {reinterpret_cast<const char*>(&hash_), sizeof hash_}; }
    std::string_view text() const { return {reinterpret_cast<const char*>(&hash_), sizeof hash_}; }

   private:
    Hash128 hash_;
  };

  template <typename KeyOf>
  void run(const Draws& draws, const StringArray& strings, const KeyOf& key_of, Timing& timing) {
    uint64_t sum = 0;
    const int64_t start_ns = now_ns();
    for (size_t i = 0; i < draws.size(); ++i) {
      strings.prefetch(draws, i);
      const bool sampled = i % kSampleEvery == 0;
      const int64_t hit_ns = sampled ? now_ns() : 0;
      rocksdb::Cache::Handle* handle = cache_->Lookup(key_of(strings[draws[i]]));
      if (handle == nullptr) die("unexpected miss in HyperClockCache");
      sum += *static_cast<unsigned char*>(cache_->Value(handle));
      cache_->Release(handle);
      if (sampled) timing.samples_ns.push_back(static_cast<double>(now_ns() - hit_ns));
    }
    keep(sum);
    timing.mean_ns = static_cast<double>(now_ns() - start_ns) / static_cast<double>(draws.size());
  }

  std::shared_ptr<rocksdb::Cache> cache_;
  StringArray paths_;
  StringArray keys_;
};

// Returns the total hits per second of one thread per element of `draws`.
template <typename Cache>
double hits_per_s(Cache& cache, std::span<const Draws> draws, bool mutates) {
  std::atomic<size_t> ready{0};
  std::vector<Timing> timings(draws.size());
  {
    std::vector<std::jthread> threads;
    for (size_t t = 0; t < draws.size(); ++t) {
      threads.emplace_back([&, t] {
        pin_thread_to_nth(t);
        ++ready;
        while (ready.load() < draws.size()) {
        }
        cache.run(draws[t], mutates, timings[t]);
      });
    }
  }
  double rate = 0;
  for (const Timing& timing : timings) rate += 1e9 / timing.mean_ns;
  return rate;
}

void measure(RagfsCache& ours, HyperClock& hyperclock, const std::array<Draws, 2>& draws, int passes, bool mutates,
             std::string_view suffix, Report& report) {
  std::vector<double> our_p50;
  std::vector<double> our_p99;
  std::vector<double> hyperclock_p50;
  std::vector<double> prehashed_p50;
  const auto pass = [](auto&& run, std::vector<double>& p50, std::vector<double>* p99) {
    Timing timing;
    run(timing);
    p50.push_back(percentile(timing.samples_ns, 0.5));
    if (p99 != nullptr) p99->push_back(percentile(timing.samples_ns, 0.99));
    return timing.mean_ns;
  };
  const auto hyperclock_run = [&](Timing& timing) { hyperclock.run(draws[0], mutates, timing); };
  const auto prehashed_run = [&](Timing& timing) { hyperclock.run_prehashed(draws[0], timing); };
  const auto our_run = [&](Timing& timing) { ours.run(draws[0], mutates, timing); };
  const auto means = alternate(passes, {[&] { return pass(hyperclock_run, hyperclock_p50, nullptr); },
                                        [&] { return pass(prehashed_run, prehashed_p50, nullptr); },
                                        [&] { return pass(our_run, our_p50, &our_p99); }});
  const auto rates_1 =
      alternate(passes / 2 + 1, {[&] { return hits_per_s(hyperclock, std::span(draws).first(1), mutates); },
                                 [&] { return hits_per_s(ours, std::span(draws).first(1), mutates); }});
  const auto rates_2 = alternate(passes / 2 + 1, {[&] { return hits_per_s(hyperclock, std::span(draws), mutates); },
                                                  [&] { return hits_per_s(ours, std::span(draws), mutates); }});
  const auto key = [&](std::string_view name) { return fmt::format("{}{}", name, suffix); };
  report.add(key("hit_p50_ns"), median(our_p50));
  report.add(key("hit_p99_ns"), median(our_p99));
  report.add(key("hyperclock_p50_ns"), median(hyperclock_p50));
  report.add_ratio(key("ratio_p50"), hyperclock_p50, our_p50);
  report.add(key("hyperclock_p50_ns_prehashed"), median(prehashed_p50));
  report.add_ratio(key("ratio_p50_prehashed"), prehashed_p50, our_p50);
  report.add(key("hit_mean_ns"), median(means[2]));
  report.add(key("hyperclock_mean_ns"), median(means[0]));
  report.add_ratio(key("ratio_mean"), means[0], means[2]);
  report.add_ratio(key("ratio_mean_prehashed"), means[1], means[2]);
  report.add(key("hits_per_s_1t"), median(rates_1[1]));
  report.add(key("hits_per_s_2t"), median(rates_2[1]));
  report.add(key("hyperclock_per_s_2t"), median(rates_2[0]));
  report.add_ratio(key("ratio_per_s_2t"), rates_2[0], rates_2[1]);
}

MountConfig s3_mount(const s3_test::S3Server& server) {
  // No entry becomes due during a run.
  MountConfig mount{.type = "s3fs", .revalidate_ms = 3'600'000, .content_revalidate_ms = 3'600'000};
  mount.s3.endpoint = server.endpoint();
  mount.s3.bucket = s3_test::S3Server::kBucket;
  mount.s3.access_key_id = s3_test::S3Server::kAccessKey;
  mount.s3.secret_access_key_env = "RAGFS_BENCH_S3_SECRET";
  ::setenv(mount.s3.secret_access_key_env.c_str(), s3_test::S3Server::kSecretKey, 1);
  return mount;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const int passes = options.quick ? 5 : 21;
  const size_t draws_per_pass = options.quick ? 300'000 : 1'000'000;
  const std::array<Draws, 2> draws{zipf_draws(kFiles, 1.0, draws_per_pass, 1),
                                   zipf_draws(kFiles, 1.0, draws_per_pass, 2)};
  HyperClock hyperclock;
  Report report("hit");
  const auto measure_mount = [&](MountConfig mount, const std::string& suffix) {
    RagfsCache ours(std::move(mount));
    measure(ours, hyperclock, draws, passes, false, suffix + "_quiet", report);
    ours.add_records();
    measure(ours, hyperclock, draws, passes, true, suffix, report);
    report.add("misses" + suffix, static_cast<double>(ours.misses()));
  };
  const TempDirectory root;
  measure_mount(local_mount(root.path()), "");
  const s3_test::S3Server server;
  measure_mount(s3_mount(server), "_s3");
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
