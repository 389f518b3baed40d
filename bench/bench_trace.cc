// Hit ratio and latency of an agent workload at several cache sizes, compared with LRU, LFU and Belady's MIN.
//
// The backend is a local directory in the page cache. A second part repeats a grep of a tree that is larger than the
// cache. A third part replays the workload with and without prefetching, and with and without think time before each
// call. All variants pause equally, because a pause slows the next call.
//
// RAGFS_BENCH_PAGES=DIR   a directory of pages (default: generated pages)
// RAGFS_BENCH_TRACE=FILE  a request trace, as JSON lines with "hash_ids" (default: generated conversations)
// RAGFS_BENCH_AHEAD=1     run only the third part
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <functional>
#include <map>
#include <random>
#include <set>
#include <thread>
#include <utility>

#include "bench/agent_workload.h"
#include "bench/policies.h"
#include "bench/stack.h"
#include "bench/support.h"
#include "ragfs/backends/local/local_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"

namespace ragfs::bench {
namespace {

constexpr uint64_t kSeed = 20'250'101;
// Bytes per cached object in addition to its payload and path: entry header, key and envelope.
constexpr uint32_t kObjectOverheadBytes = 64 + 55 + 96;

[[noreturn]] void die(std::string_view operation, std::string_view path, const Error& error) {
  fmt::print(stderr, "bench_trace: {} {}: {}\n", operation, path, error.text());
  std::exit(1);
}

std::string env_or_empty(const char* name) {
  const char* const value = std::getenv(name);
  return value == nullptr ? "" : value;
}

class TempTree {
 public:
  explicit TempTree(const Tree& tree) {
    auto backend = LocalBackend::open({.root_dir = directory_.path(), .durability = Durability::none});
    if (!backend) die("open", directory_.path(), backend.error());
    backend_ = std::make_shared<BackendFileSystem>(*std::move(backend));
    const Context ctx;
    for (const PageFile& file : tree.files) {
      const PathView path = PathView::from_normal(file.path);
      (void)backend_->ensure_parent_dirs(ctx, path, kDefaultDirMode);
      const auto written = backend_->write(ctx, path, std::string(file.size, 'p'), 0, WriteFlag::create);
      if (!written) die("write", file.path, written.error());
    }
  }
  std::shared_ptr<FileSystem> backend() const { return backend_; }
  MountConfig mount() const { return local_mount(directory_.path()); }

 private:
  TempDirectory directory_;
  std::shared_ptr<FileSystem> backend_;
};

// Records the object accesses of a run, for replay against the simulated policies.
class Recorder {
 public:
  // The run uses `unlimited`, a cache that never evicts. The record is corrected so that a policy without a limit
  // has exactly the same hits. Only get() uses it.
  explicit Recorder(const Stack& unlimited) : unlimited_(unlimited) {}

  void get(const std::string& key, size_t payload_bytes) {
    const uint64_t misses = unlimited_.count("file_miss") + unlimited_.count("directory_miss");
    if (std::exchange(misses_, misses) != misses) {
      drop(key);
    } else if (!ids_.contains(key) || dropped_.contains(ids_[key])) {
      put(key, payload_bytes);
    }
    record(key, payload_bytes, AccessKind::get);
  }
  void put(const std::string& key, size_t payload_bytes) { record(key, payload_bytes, AccessKind::put); }
  void drop(const std::string& key) {
    const auto found = ids_.find(key);
    if (found != ids_.end()) drop(found->second);
  }
  void drop_subtree(const std::string& path) {
    for (const char* kind : {"f:", "d:"}) {
      drop(kind + path);
      const std::string prefix = kind + path + "/";
      for (auto it = ids_.lower_bound(prefix); it != ids_.end() && it->first.starts_with(prefix); ++it) {
        drop(it->second);
      }
    }
  }
  const std::vector<Access>& accesses() const { return accesses_; }
  // The total size of all objects that were read or written.
  uint64_t working_set_bytes() const {
    std::map<uint32_t, uint32_t> sizes;
    for (const Access& access : accesses_) {
      if (access.kind != AccessKind::drop) sizes[access.object] = access.bytes;
    }
    uint64_t bytes = 0;
    for (const auto& [object, size] : sizes) bytes += size;
    return bytes;
  }

 private:
  void drop(uint32_t id) {
    accesses_.push_back({id, 0, AccessKind::drop});
    dropped_.insert(id);
  }
  void record(const std::string& key, size_t payload_bytes, AccessKind kind) {
    const auto id = ids_.try_emplace(key, static_cast<uint32_t>(ids_.size())).first->second;
    accesses_.push_back({id, static_cast<uint32_t>(payload_bytes + key.size() + kObjectOverheadBytes), kind});
    dropped_.erase(id);
  }
  const Stack& unlimited_;
  uint64_t misses_ = 0;
  std::map<std::string, uint32_t> ids_;
  std::set<uint32_t> dropped_;
  std::vector<Access> accesses_;
};

struct Latencies {
  std::vector<double> read_ns;
  std::vector<double> list_ns;
  std::vector<double> write_ns;
};

std::string parent_of(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == 0 ? "/" : path.substr(0, slash);
}

class Runner {
 public:
  Runner(FileSystem& fs, Latencies* times, Recorder* recorder) : fs_(fs), times_(times), recorder_(recorder) {}

  void run(const std::vector<Call>& calls, const std::function<void()>& before_call = {}) {
    for (const Call& call : calls) {
      if (before_call) before_call();
      execute(call);
    }
  }

 private:
  template <typename Operation>
  auto timed(std::vector<double> Latencies::* samples, const Operation& operation) {
    const int64_t start_ns = now_ns();
    auto result = operation();
    if (times_ != nullptr) (times_->*samples).push_back(static_cast<double>(now_ns() - start_ns));
    return result;
  }

  void execute(const Call& call) {
    const PathView path = PathView::from_normal(call.path);
    switch (call.kind) {
      case CallKind::list: return list(call, path);
      case CallKind::read:
      case CallKind::scan_read: return read(call, path);
      case CallKind::write:
      case CallKind::append: return write(call, path);
      case CallKind::rename_directory: {
        const auto renamed = fs_.rename(ctx_, path, PathView::from_normal(call.to));
        if (!renamed) die("rename", call.path, renamed.error());
        return record_subtree_change(call.path, call.to);
      }
      case CallKind::remove_all: {
        (void)fs_.remove_all(ctx_, path);  // the session may not exist
        return record_subtree_change(call.path, call.path);
      }
    }
  }
  void list(const Call& call, PathView path) {
    const auto entries = timed(&Latencies::list_ns, [&] { return fs_.read_dir(ctx_, path); });
    if (!entries) die("list", call.path, entries.error());
    size_t bytes = 0;
    for (const FileInfo& entry : *entries) bytes += entry.name.size() + 32;
    if (recorder_ != nullptr) recorder_->get("d:" + call.path, bytes);
  }
  void read(const Call& call, PathView path) {
    const auto bytes = timed(&Latencies::read_ns, [&] { return fs_.read(ctx_, path, 0, 0); });
    if (!bytes) die("read", call.path, bytes.error());
    if (recorder_ != nullptr) recorder_->get("f:" + call.path, bytes->size());
  }
  void write(const Call& call, PathView path) {
    const bool append = call.kind == CallKind::append;
    const std::string data(call.size, 'w');
    if (append) (void)fs_.ensure_parent_dirs(ctx_, path, kDefaultDirMode);
    const auto written = timed(&Latencies::write_ns, [&] {
      const auto appended = fs_.write(ctx_, path, data, 0, append ? WriteFlag::append : WriteFlag::create);
      const bool absent = append && !appended && appended.error().code == ErrorCode::not_found;
      return absent ? fs_.write(ctx_, path, data, 0, WriteFlag::create) : appended;
    });
    if (!written) die("write", call.path, written.error());
    if (recorder_ == nullptr) return;
    recorder_->drop("d:" + parent_of(call.path));
    if (append) {
      recorder_->drop("f:" + call.path);
    } else {
      recorder_->put("f:" + call.path, data.size());
    }
  }
  void record_subtree_change(const std::string& from, const std::string& to) {
    if (recorder_ == nullptr) return;
    recorder_->drop_subtree(from);
    recorder_->drop_subtree(to);
    recorder_->drop("d:" + parent_of(from));
  }

  FileSystem& fs_;
  Latencies* times_;
  Recorder* recorder_;
  Context ctx_;
};

double hit_ratio_of(const Stack& stack) {
  const auto hits = static_cast<double>(stack.count("file_hit") + stack.count("directory_hit"));
  return hits / (hits + static_cast<double>(stack.count("file_miss") + stack.count("directory_miss")));
}

void add_times(Report& report, const std::string& suffix, const Latencies& times) {
  report.add("read_p50_ns" + suffix, median(times.read_ns));
  report.add("read_p99_ns" + suffix, percentile(times.read_ns, 0.99));
  report.add("list_p50_ns" + suffix, median(times.list_ns));
  report.add("list_p99_ns" + suffix, percentile(times.list_ns, 0.99));
  report.add("write_p50_ns" + suffix, median(times.write_ns));
  report.add("write_p99_ns" + suffix, percentile(times.write_ns, 0.99));
}

Recorder record_accesses(Report& report, const Tree& tree, const std::vector<Call>& calls) {
  const TempTree files(tree);
  const Stack stack(files.mount(), memory_cache((uint64_t{256} << 20) + 2 * tree.bytes));
  Recorder recorder(stack);
  Runner(stack.fs(), nullptr, &recorder).run(calls);
  report.add("hit_ratio_unlimited", hit_ratio_of(stack));
  report.add("lru_hit_ratio_unlimited", lru_hit_ratio(recorder.accesses(), UINT64_MAX));
  return recorder;
}

// The size of the cached objects, without the index, allocation rounding and fragmentation.
uint64_t object_bytes(CacheProvider& provider) {
  uint64_t bytes = 0;
  (void)provider.erase_if(  // only visits
      [&](std::string_view key, std::string_view value) {
        bytes += Entry::bytes_for(key.size(), value.size());
        return false;
      },
      Deadline::never());
  return bytes;
}

// The simulated policies have no overhead, so their budget is the most that the real cache held: its usable bytes.
void compare_policies(Report& report, const Tree& tree, const std::vector<Call>& calls, const Recorder& recorder) {
  constexpr size_t kCallsPerSample = 1'000;
  std::vector<double> vs_lru;
  std::vector<double> vs_lfu;
  for (const int divisor : {8, 4, 2, 1}) {
    const uint64_t budget = std::max(recorder.working_set_bytes() / divisor, MemoryTierConfig::kMinCapacityBytes);
    const TempTree files(tree);
    const std::shared_ptr<CacheProvider> provider = EmbeddedProvider::create({.dram_bytes = budget}).value();
    const Stack stack(files.mount(), custom_cache(provider));
    Latencies times;
    uint64_t usable = 0;
    size_t done = 0;
    Runner(stack.fs(), &times, nullptr).run(calls, [&] {
      if (++done % kCallsPerSample == 0) usable = std::max(usable, object_bytes(*provider));
    });
    const double ours = hit_ratio_of(stack);
    const double lru = lru_hit_ratio(recorder.accesses(), usable);
    const double lfu = lfu_hit_ratio(recorder.accesses(), usable);
    vs_lru.push_back(ours / lru);
    vs_lfu.push_back(ours / lfu);
    const std::string suffix = fmt::format("_1_{}", divisor);  // the budget is 1/divisor of the working set
    report.add("budget_bytes" + suffix, static_cast<double>(budget));
    report.add("usable_bytes" + suffix, static_cast<double>(usable));
    report.add("hit_ratio" + suffix, ours);
    report.add("lru_hit_ratio" + suffix, lru);
    report.add("lfu_hit_ratio" + suffix, lfu);
    report.add("min_hit_ratio" + suffix, min_hit_ratio(recorder.accesses(), usable));
    add_times(report, suffix, times);
  }
  report.add("worst_vs_lru", std::ranges::min(vs_lru));
  report.add("worst_vs_lfu", std::ranges::min(vs_lfu));
}

// Repeats a grep of files whose contents total 1.2 times the cache's capacity. Reports the worst pass after the first.
void measure_loop(Report& report) {
  constexpr uint64_t kCapacityBytes = 64 << 20;
  constexpr int kPasses = 6;
  std::mt19937_64 random(kSeed);
  std::lognormal_distribution<double> sizes(9.0, 1.0);  // median 8 KiB
  Tree tree;
  while (tree.bytes < kCapacityBytes * 6 / 5) {
    const size_t number = tree.files.size();
    tree.files.push_back({fmt::format("/acct/d{}/f{}.md", number / 50, number), static_cast<uint32_t>(sizes(random))});
    tree.bytes += tree.files.back().size;
  }
  const TempTree files(tree);
  MountConfig mount = files.mount();
  mount.cached_grep = true;  // as for S3
  const Stack stack(mount, memory_cache(kCapacityBytes));
  GrepOptions options;
  options.pattern = "absent";
  options.recursive = true;
  std::vector<double> ratios;
  for (int pass = 1; pass <= kPasses; ++pass) {
    const uint64_t before = stack.count("file_miss");
    const auto done = stack.fs().grep(Context(), PathView(), options, [](const auto&) { return true; });
    if (!done) die("grep", "/", done.error());
    const auto misses = static_cast<double>(stack.count("file_miss") - before);
    const double ratio = 1 - misses / static_cast<double>(tree.files.size());
    report.add(fmt::format("loop_hit_ratio_pass_{}", pass), ratio);  // 0 in pass 1 shows that grep uses the cache
    if (pass > 1) ratios.push_back(ratio);
  }
  report.add("loop_hit_ratio", std::ranges::min(ratios));
}

// One variant of the prefetch comparison, with its own files, cache and latency samples. It uses no Instance, because
// the time between turns is simulated.
class PrefetchVariant {
 public:
  PrefetchVariant(const Tree& tree, uint64_t budget, bool prefetch)
      : files_(tree),
        core_(std::make_shared<CacheCore>(core_config(prefetch),
                                          EmbeddedProvider::create({.dram_bytes = budget}).value(), clock_)),
        cached_(files_.backend(), core_, MountCacheConfig()) {}

  // Runs the calls of one agent turn, optionally with a pause before each call.
  void run_turn(const std::vector<Call>& calls, bool with_think_time) {
    constexpr int64_t kTurnMs = 5'000;  // simulated time between turns
    constexpr std::chrono::microseconds kThinkTime{500};
    clock_.advance_ms(kTurnMs);
    Runner(cached_, &times_, nullptr).run(calls, [&] {
      if (with_think_time) std::this_thread::sleep_for(kThinkTime);
    });
    // Pending prefetches must not disturb the next variant.
    if (PrefetchExecutor* const executor = core_->prefetch_executor())
      (void)executor->wait_until_idle(Deadline::in_ms(kTurnMs));
  }
  const Latencies& times() const { return times_; }
  double hit_ratio() const {
    const double hits = count(CacheCounter::file_hit) + count(CacheCounter::directory_hit);
    return hits / (hits + count(CacheCounter::file_miss) + count(CacheCounter::directory_miss));
  }
  double count(CacheCounter counter) const { return static_cast<double>(cached_.count(counter)); }

 private:
  static CacheCoreConfig core_config(bool prefetch) {
    CacheCoreConfig config;
    config.prefetch.enabled = prefetch;
    config.invalidation.sweep_interval_ms = 0;  // in simulated time, sweeps would be far too frequent
    config.invalidation.sweep_records = SIZE_MAX;
    return config;
  }
  ManualClock clock_;
  TempTree files_;
  std::shared_ptr<CacheCore> core_;
  CachedFileSystem cached_;
  Latencies times_;
};

// The variants take turns, in rotating order, so that they see the same machine load. A variant without think time is
// therefore still idle between its turns, which gives its prefetches time to run. Two variants are identical (no
// prefetching); their difference shows the measurement noise.
void compare_prefetch(Report& report, const Tree& tree, const std::vector<std::vector<Call>>& turns, uint64_t budget,
                      const std::string& suffix) {
  constexpr size_t kTurnsWithPauses = 1'000;
  for (const bool with_think_time : {true, false}) {
    PrefetchVariant with(tree, budget, true);
    PrefetchVariant without(tree, budget, false);
    PrefetchVariant control(tree, budget, false);
    const std::array<PrefetchVariant*, 3> variants = {&without, &with, &control};
    const size_t count = with_think_time ? std::min(turns.size(), kTurnsWithPauses) : turns.size();
    for (size_t i = 0; i < count; ++i) {
      for (size_t variant = 0; variant < variants.size(); ++variant)
        variants[(i + variant) % variants.size()]->run_turn(turns[i], with_think_time);
    }
    const std::string name = fmt::format("{}_{}", suffix, with_think_time ? "thinking" : "hurried");
    const double hits = with.count(CacheCounter::prefetch_hit);
    const double misses = with.count(CacheCounter::file_miss) + with.count(CacheCounter::directory_miss);
    report.add("hit_ratio_plain" + name, without.hit_ratio());
    report.add("hit_ratio_ahead" + name, with.hit_ratio());
    report.add("precision" + name, hits / with.count(CacheCounter::prefetch_filled));
    report.add("coverage" + name, hits / (hits + misses));
    report.add("read_ahead" + name, with.count(CacheCounter::prefetch_filled));
    report.add("waste" + name, with.count(CacheCounter::prefetch_waste));
    report.add("dropped" + name, with.count(CacheCounter::prefetch_dropped));
    const auto ratios = [&](const char* metric, std::vector<double> Latencies::* times, double quantile) {
      const double plain = percentile(without.times().*times, quantile);
      report.add(fmt::format("{}_ratio{}", metric, name), percentile(with.times().*times, quantile) / plain);
      report.add(fmt::format("{}_ratio_of_alike{}", metric, name),
                 percentile(control.times().*times, quantile) / plain);
    };
    ratios("read_p50", &Latencies::read_ns, 0.5);
    ratios("read_p99", &Latencies::read_ns, 0.99);
    ratios("list_p99", &Latencies::list_ns, 0.99);
  }
}

// Splits the calls into agent turns. Each turn starts by listing the root.
std::vector<std::vector<Call>> split_into_turns(const std::vector<Call>& calls) {
  std::vector<std::vector<Call>> turns;
  for (const Call& call : calls) {
    if (turns.empty() || (call.kind == CallKind::list && call.path == "/")) turns.emplace_back();
    turns.back().push_back(call);
  }
  return turns;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const Tree tree = make_tree(env_or_empty("RAGFS_BENCH_PAGES"), kSeed);
  const std::vector<Request> requests =
      load_requests(env_or_empty("RAGFS_BENCH_TRACE"), options.quick ? 3'000 : 12'000, kSeed);
  const std::vector<Call> calls = generate_calls(tree, requests, kSeed);
  Report report("trace");
  report.add("pages", static_cast<double>(tree.files.size()));
  report.add("turns", static_cast<double>(requests.size()));
  report.add("calls", static_cast<double>(calls.size()));

  const Recorder recorder = record_accesses(report, tree, calls);
  {
    const TempTree files(tree);
    const Stack stack(files.mount(), no_cache());
    Latencies times;
    Runner(stack.fs(), &times, nullptr).run(calls);
    add_times(report, "_uncached", times);
  }
  const uint64_t working_set = recorder.working_set_bytes();
  report.add("working_set_bytes", static_cast<double>(working_set));
  if (env_or_empty("RAGFS_BENCH_AHEAD").empty()) {
    compare_policies(report, tree, calls, recorder);
    measure_loop(report);
  }
  for (const int divisor : {4, 1}) {
    const uint64_t budget = std::max<uint64_t>(working_set / divisor, MemoryTierConfig::kMinCapacityBytes);
    compare_prefetch(report, tree, split_into_turns(calls), budget, fmt::format("_1_{}", divisor));
  }
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
