// Latency of the Mooncake and openYuanrong providers against their native clients: hit, miss, put, erase, get_many.
//
// Each native client runs in a separate program, and its measurements alternate with ours. Mooncake's native client
// gets a separate store, so that each side owns the segment that it uses. RAGFS_BENCH_ONLY=mooncake.get_many64 runs
// only the measurements with that name prefix.
#include <fmt/format.h>
#include <sched.h>
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>
#include <memory>

#include "bench/engine_calls.h"
#include "bench/near_tier.h"
#include "bench/support.h"
#include "plugins/host/plugin.h"
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/mooncake_cluster.h"
#include "tests/plugins/yuanrong_worker.h"
#include "tests/support/build_paths.h"

namespace ragfs::bench {
namespace {

constexpr int kKeys = 64;
constexpr uint64_t kSegmentBytes = uint64_t{512} << 20;

[[noreturn]] void die(const std::string& why) {
  fmt::print(stderr, "bench_engines: {}\n", why);
  std::exit(1);
}
Deadline soon() { return Deadline::in_ms(20'000); }

// Drives a child program that measures an engine's native client.
class NativeClient {
 public:
  explicit NativeClient(const std::vector<std::string>& command) {
    // popen() carries the replies; requests go through a named pipe.
    if (::mkfifo((dir_ / "requests").c_str(), 0600) != 0) die("cannot create a named pipe");
    std::string line;
    for (const std::string& word : command) line += "'" + word + "' ";
    replies_ = ::popen((line + "< " + (dir_ / "requests")).c_str(), "r");
    requests_ = std::fopen((dir_ / "requests").c_str(), "w");
    char ready[16] = {};
    if (replies_ == nullptr || requests_ == nullptr || std::fscanf(replies_, "%15s", ready) != 1) {
      die(line + "did not start");
    }
  }
  ~NativeClient() {
    std::fclose(requests_);
    ::pclose(replies_);
  }
  NativeClient(const NativeClient&) = delete;
  NativeClient& operator=(const NativeClient&) = delete;

  CallStats measure(const std::string& op, size_t size, int threads, int64_t ms) {
    fmt::print(requests_, "{} {} {} {}\n", op, size, threads, ms);
    std::fflush(requests_);
    CallStats out;
    if (std::fscanf(replies_, "%lf %lf", &out.p50_us, &out.per_s) != 2) die("the native client exited");
    return out;
  }

 private:
  redis_test::TempDir dir_;
  FILE* replies_ = nullptr;
  FILE* requests_ = nullptr;
};

class ProviderClient {
 public:
  explicit ProviderClient(engine::EngineConfig config) {
    config.arena_bytes = uint64_t{256} << 20;  // room for 64 values of 1 MiB
    auto made = engine::EngineProvider::create(std::move(config));
    if (!made) die(made.error().text());
    provider_ = *std::move(made);
    if (auto up = provider_->health(soon()); !up) die(up.error().text());
  }
  ~ProviderClient() { (void)provider_->close(soon()); }
  ProviderClient(const ProviderClient&) = delete;
  ProviderClient& operator=(const ProviderClient&) = delete;
  const std::shared_ptr<CacheProvider>& provider() const { return provider_; }

  CallStats measure(const std::string& op, size_t size, int threads, int64_t ms) {
    const std::string value(size, 'v');
    std::vector<CacheKey> keys;
    std::vector<CacheKey> absent;
    for (int k = 0; k < kKeys; ++k) {
      keys.emplace_back(fmt::format("k{}:{}", size, k));
      absent.emplace_back(fmt::format("none:{}", k));
      if (op.starts_with("get") && !provider_->put(keys.back(), {"", value}, {}, soon())) die("a put failed");
    }
    return measure_calls(threads, ms, [&](int i) {
      const auto at = static_cast<size_t>(i % kKeys);
      if (op == "put") return require_ok(op, provider_->put(keys[at], {"", value}, {}, soon()));
      if (op == "erase") return require_ok(op, provider_->erase(absent[at], soon()));
      if (op == "miss") return require_ok(op, provider_->get(absent[at], soon()));
      if (op == "get") return require_hit(provider_->get(keys[at], soon()));
      for (const GetResult& got : provider_->get_many(keys, soon())) require_hit(got);
    });
  }

 private:
  static void require_ok(const std::string& op, const auto& result) {
    if (!result) die(op + " failed: " + result.error().text());
  }
  static void require_hit(const GetResult& got) {
    require_ok("get", got);
    if (!got->has_value()) die("a stored key is missing");
  }

  std::shared_ptr<CacheProvider> provider_;
};

// Calls the example plugin directly. It has no network, so the comparison shows only the provider's overhead.
class ExampleCalls {
 public:
  ExampleCalls() {
    auto opened = engine::Plugin::open(built_program("libragfs_engine_example.so"), {});
    if (!opened) die(opened.error().text());
    plugin_ = *std::move(opened);
  }

  CallStats measure(const std::string& op, size_t size, int threads, int64_t ms) {
    const std::string value(size, 'v');
    std::vector<std::string> keys;
    for (int k = 0; k < kKeys; ++k) keys.push_back(fmt::format("k{}:{}", size, k));
    for (const std::string& key : keys) call(engine::Op::put, std::span(&key, 1), value);
    const std::string absent = "none";
    return measure_calls(threads, ms, [&](int i) {
      const std::span<const std::string> one(&keys[static_cast<size_t>(i % kKeys)], 1);
      if (op == "put") return call(engine::Op::put, one, value);
      if (op == "erase") return call(engine::Op::erase, std::span(&absent, 1), "");
      if (op == "miss") return call(engine::Op::get, std::span(&absent, 1), value);
      call(engine::Op::get, op == "get" ? one : std::span<const std::string>(keys), value);
    });
  }

 private:
  void call(engine::Op op, std::span<const std::string> keys, std::string_view value) {
    std::vector<ragfs_engine_v1_item> items;
    std::vector<std::string> values;  // buffers for gets
    for (const std::string& key : keys) {
      ragfs_engine_v1_item item{};
      item.key = key.data();
      item.key_size = static_cast<uint32_t>(key.size());
      if (op == engine::Op::get) {
        values.emplace_back(value.size(), '\0');
        item.data = values.back().data();
        item.capacity = value.size();
      } else if (op == engine::Op::put) {
        item.data = const_cast<char*>(value.data());
        item.size = value.size();
      }
      items.push_back(item);
    }
    (void)plugin_->call(op, items, soon());
  }

  std::unique_ptr<engine::Plugin> plugin_;
};

struct Contender {
  std::string name;
  std::function<CallStats(const std::string& op, size_t size, int threads, int64_t ms)> measure;
};

struct Case {
  std::string op;
  size_t size;
  int threads;
};

bool is_selected(std::string_view name) {
  const char* const only = std::getenv("RAGFS_BENCH_ONLY");
  return only == nullptr || name.starts_with(only) || std::string_view(only).starts_with(name);
}

std::vector<Case> cases(bool quick) {
  std::vector<Case> out = {{"miss", 4096, 1}, {"erase", 4096, 1}};
  for (const size_t size : {size_t{4096}, size_t{64} << 10, size_t{1} << 20}) {
    for (const char* op : {"get", "put", "get_many"}) out.push_back({op, size, 1});
    out.push_back({"get", size, 16});
  }
  if (quick) std::erase_if(out, [](const Case& one) { return one.size > 64 << 10; });
  return out;
}

// Returns b[i] - a[i]. The two samples of a pair were measured back to back.
std::vector<double> differences(const std::vector<double>& a, const std::vector<double>& b) {
  std::vector<double> out;
  for (size_t i = 0; i < a.size(); ++i) out.push_back(b[i] - a[i]);
  return out;
}

// Compares each contender with the first one, the native client. The order alternates between passes.
void compare(Report& report, const std::string& engine, std::vector<Contender>& contenders, const Options& options) {
  const int64_t ms = options.quick ? 100 : 200;
  for (const Case& one : cases(options.quick)) {
    const std::string name =
        fmt::format("{}.{}{}_{}k", engine, one.op, one.op == "get_many" ? "64" : "", one.size >> 10);
    if (!is_selected(name)) continue;
    const bool has_target = one.size == 4096 && one.op.starts_with("get");
    const int passes = options.quick ? 3 : has_target ? 15 : 5;
    std::vector<std::vector<CallStats>> stats(contenders.size());
    for (int pass = 0; pass < passes; ++pass) {
      for (size_t i = 0; i < contenders.size(); ++i) {
        const size_t at = pass % 2 == 0 ? i : contenders.size() - 1 - i;
        stats[at].push_back(contenders[at].measure(one.op, one.size, one.threads, ms));
      }
    }
    const auto column = [&](size_t contender) {
      std::vector<double> out;
      for (const CallStats& at : stats[contender]) out.push_back(one.threads == 1 ? at.p50_us : at.per_s);
      return out;
    };
    const std::string unit = one.threads == 1 ? "us" : fmt::format("per_s_{}", one.threads);
    for (size_t i = 0; i < contenders.size(); ++i) {
      report.add(fmt::format("{}_{}_{}", name, contenders[i].name, unit), median(column(i)));
    }
    if (one.op == "get_many" && one.size == 4096) {
      report.add_ratio(engine + ".get_many64_ratio", column(0), column(1));
    }
    for (size_t i = 1; i < contenders.size(); ++i) {
      report.add_ratio(fmt::format("{}_{}_ratio{}", name, contenders[i].name, one.threads == 1 ? "" : "_16"), column(0),
                       column(i));
      if (one.threads != 1) continue;
      const std::vector<double> more_us = differences(column(0), column(i));
      report.add(fmt::format("{}_{}_more_us", name, contenders[i].name), median(more_us), more_us);
    }
  }
}

// Compares get_many of 64 small objects with one get of a blob that packs all 64.
void measure_blobs(Report& report, const std::string& engine, ProviderClient& ours, const Options& options) {
  if (!is_selected(engine + ".blob")) return;
  const int64_t ms = options.quick ? 200 : 500;
  for (const size_t size : {size_t{400}, size_t{1'000}, size_t{4'096}}) {
    const double many_us = ours.measure("get_many", size, 1, ms).p50_us;
    const double blob_us = ours.measure("get", size * kKeys, 1, ms).p50_us;
    report.add(fmt::format("{}.get_many64_{}b_us", engine, size), many_us);
    report.add(fmt::format("{}.blob_of_64_{}b_us", engine, size), blob_us);
    report.add(fmt::format("{}.one_of_{}b_us", engine, size), ours.measure("get", size, 1, ms).p50_us);
  }
}

Contender make_contender(std::string name, auto& measured) {
  return {std::move(name), [&measured](const std::string& op, size_t size, int threads, int64_t ms) {
            return measured.measure(op, size, threads, ms);
          }};
}

void run_mooncake(Report& report, const Options& options) {
  const engine_test::MooncakeCluster native_cluster;
  const engine_test::MooncakeCluster cluster;
  NativeClient direct(native_cluster.inside({engine_test::engine_python(), source_file("bench/peers/mooncake_calls.py"),
                                             "127.0.0.1:50051", std::to_string(kSegmentBytes)}));
  ProviderClient ours(cluster.config(kSegmentBytes));
  std::vector<Contender> contenders = {make_contender("direct", direct), make_contender("ours", ours)};
  compare(report, "mooncake", contenders, options);
  measure_blobs(report, "mooncake", ours, options);
  if (is_selected("mooncake.near"))
    measure_near(report, "mooncake.", ours.provider(), 5, options.quick ? 100'000 : 500'000);
}

void run_yuanrong(Report& report, const Options& options) {
  const engine_test::YuanrongWorker worker({.memory_mb = 1'024});
  NativeClient direct({built_program("bench/yuanrong_calls"), "127.0.0.1", std::to_string(worker.port())});
  ProviderClient ours(worker.config(false));
  ProviderClient in_process(worker.config(true));
  std::vector<Contender> contenders = {make_contender("direct", direct), make_contender("ours", ours),
                                       make_contender("in_process", in_process)};
  compare(report, "yuanrong", contenders, options);
  measure_blobs(report, "yuanrong", ours, options);
  if (is_selected("yuanrong.near"))
    measure_near(report, "yuanrong.", ours.provider(), 5, options.quick ? 100'000 : 500'000);
}

void run_example(Report& report, const Options& options) {
  const engine_test::ExampleEngine engine;
  ExampleCalls direct;
  ProviderClient ours(engine.config(false));
  ProviderClient in_process(engine.config(true));
  std::vector<Contender> contenders = {make_contender("direct", direct), make_contender("ours", ours),
                                       make_contender("in_process", in_process)};
  compare(report, "example", contenders, options);
}

int run(int argc, char** argv) {
  cpu_set_t all;  // undo the pinning of start(); the engines inherit the affinity
  (void)::sched_getaffinity(0, sizeof all, &all);
  const Options options = start(argc, argv);
  (void)::sched_setaffinity(0, sizeof all, &all);
  Report report("engines");
  if (is_selected("example")) run_example(report, options);
  if (is_selected("mooncake")) run_mooncake(report, options);
  if (is_selected("yuanrong")) run_yuanrong(report, options);  // last, because its SDK leaves threads running
  report.print();
  std::fflush(stdout);
  std::_Exit(0);  // do not run destructors while SDK threads are running
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
