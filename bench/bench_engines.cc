// Mooncake and openYuanrong as providers, beside their own clients called directly: hit, miss, put, erase, get_many.
//
// Each engine's own client runs in a program of its own and is asked for a figure in turn with ours. Mooncake's has a
// store of its own, so that both sides own the segment that they use. RAGFS_BENCH_ONLY=mooncake.get_many64: only the
// figures whose names begin so.
#include <fmt/format.h>
#include <sched.h>
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>
#include <memory>

#include "bench/engine_calls.h"
#include "bench/near_tier.h"
#include "bench/support.h"
#include "tests/support/temp_directories.h"
#include "plugins/host/plugin.h"
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/mooncake_cluster.h"
#include "tests/plugins/yuanrong_worker.h"

namespace ragfs::bench {
namespace {

constexpr int kKeys = 64;
constexpr uint64_t kSegmentBytes = uint64_t{512} << 20;

[[noreturn]] void give_up(const std::string& why) {
  fmt::print(stderr, "bench_engines: {}\n", why);
  std::exit(1);
}
Deadline soon() { return Deadline::in_ms(20'000); }

// A program that measures an engine's own client when it is asked to.
class Direct {
 public:
  explicit Direct(const std::vector<std::string>& command) {
    // popen() goes one way; the questions take the other by a named pipe.
    if (::mkfifo((dir_ / "ask").c_str(), 0600) != 0) give_up("no named pipe");
    std::string line;
    for (const std::string& word : command) line += "'" + word + "' ";
    answers_ = ::popen((line + "< " + (dir_ / "ask")).c_str(), "r");
    questions_ = std::fopen((dir_ / "ask").c_str(), "w");
    char ready[16] = {};
    if (answers_ == nullptr || questions_ == nullptr || std::fscanf(answers_, "%15s", ready) != 1) {
      give_up(line + "does not start");
    }
  }
  ~Direct() {
    std::fclose(questions_);
    ::pclose(answers_);
  }
  Direct(const Direct&) = delete;
  Direct& operator=(const Direct&) = delete;

  CallFigures measure(const std::string& op, size_t size, int threads, int64_t ms) {
    fmt::print(questions_, "{} {} {} {}\n", op, size, threads, ms);
    std::fflush(questions_);
    CallFigures out;
    if (std::fscanf(answers_, "%lf %lf", &out.p50_us, &out.per_s) != 2) give_up("an engine's own client ended");
    return out;
  }

 private:
  redis_test::TempDir dir_;
  FILE* answers_ = nullptr;
  FILE* questions_ = nullptr;
};

class Ours {
 public:
  explicit Ours(engine::EngineConfig config) {
    config.arena_bytes = uint64_t{256} << 20;  // for 64 values of 1 MiB at once
    auto made = engine::EngineProvider::create(std::move(config));
    if (!made) give_up(made.error().text());
    provider_ = *std::move(made);
    if (auto up = provider_->health(soon()); !up) give_up(up.error().text());
  }
  ~Ours() { (void)provider_->close(soon()); }
  Ours(const Ours&) = delete;
  Ours& operator=(const Ours&) = delete;
  const std::shared_ptr<CacheProvider>& provider() const { return provider_; }

  CallFigures measure(const std::string& op, size_t size, int threads, int64_t ms) {
    const std::string value(size, 'v');
    std::vector<CacheKey> keys;
    std::vector<CacheKey> none;
    for (int k = 0; k < kKeys; ++k) {
      keys.emplace_back(fmt::format("k{}:{}", size, k));
      none.emplace_back(fmt::format("none:{}", k));
      if (op.starts_with("get") && !provider_->put(keys.back(), {"", value}, {}, soon())) give_up("a put failed");
    }
    return measure_calls(threads, ms, [&](int i) {
      const auto at = static_cast<size_t>(i % kKeys);
      if (op == "put") return must(op, provider_->put(keys[at], {"", value}, {}, soon()));
      if (op == "erase") return must(op, provider_->erase(none[at], soon()));
      if (op == "miss") return must(op, provider_->get(none[at], soon()));
      if (op == "get") return must_hit(provider_->get(keys[at], soon()));
      for (const GetResult& got : provider_->get_many(keys, soon())) must_hit(got);
    });
  }

 private:
  static void must(const std::string& op, const auto& result) {
    if (!result) give_up(op + " failed: " + result.error().text());
  }
  static void must_hit(const GetResult& got) {
    must("get", got);
    if (!got->has_value()) give_up("what was put is not there");
  }

  std::shared_ptr<CacheProvider> provider_;
};

// The plug-in that is an engine by itself, called as a host calls it: what is left is the way there.
class ExampleCalls {
 public:
  ExampleCalls() {
    auto opened = engine::Plugin::open(built_program("libragfs_engine_example.so"), {});
    if (!opened) give_up(opened.error().text());
    plugin_ = *std::move(opened);
  }

  CallFigures measure(const std::string& op, size_t size, int threads, int64_t ms) {
    const std::string value(size, 'v');
    std::vector<std::string> keys;
    for (int k = 0; k < kKeys; ++k) keys.push_back(fmt::format("k{}:{}", size, k));
    for (const std::string& key : keys) ask(engine::Op::put, std::span(&key, 1), value);
    const std::string none = "none";
    return measure_calls(threads, ms, [&](int i) {
      const std::span<const std::string> one(&keys[static_cast<size_t>(i % kKeys)], 1);
      if (op == "put") return ask(engine::Op::put, one, value);
      if (op == "erase") return ask(engine::Op::erase, std::span(&none, 1), "");
      if (op == "miss") return ask(engine::Op::get, std::span(&none, 1), value);
      ask(engine::Op::get, op == "get" ? one : std::span<const std::string>(keys), value);
    });
  }

 private:
  void ask(engine::Op op, std::span<const std::string> keys, std::string_view value) {
    std::vector<ragfs_engine_v1_item> items;
    std::vector<std::string> values;  // of the caller's own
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

struct Side {
  std::string name;
  std::function<CallFigures(const std::string& op, size_t size, int threads, int64_t ms)> measure;
};

struct Case {
  std::string op;
  size_t size;
  int threads;
};

bool chosen(std::string_view name) {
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

// Median of b - a over pairs that ran next to each other.
double more(const std::vector<double>& a, const std::vector<double>& b) {
  std::vector<double> out;
  for (size_t i = 0; i < a.size(); ++i) out.push_back(b[i] - a[i]);
  return median(out);
}

// The first side is the engine's own client; each other one is compared with it, in pairs that ran next to each other.
void compare(Report& report, const std::string& engine, std::vector<Side>& sides, const Options& options) {
  const int64_t ms = options.quick ? 100 : 200;
  for (const Case& one : cases(options.quick)) {
    const std::string name =
        fmt::format("{}.{}{}_{}k", engine, one.op, one.op == "get_many" ? "64" : "", one.size >> 10);
    if (!chosen(name)) continue;
    const bool has_a_goal = one.size == 4096 && one.op.starts_with("get");
    const int passes = options.quick ? 3 : has_a_goal ? 15 : 5;
    std::vector<std::vector<CallFigures>> figures(sides.size());
    for (int pass = 0; pass < passes; ++pass) {
      for (size_t i = 0; i < sides.size(); ++i) {
        const size_t at = pass % 2 == 0 ? i : sides.size() - 1 - i;
        figures[at].push_back(sides[at].measure(one.op, one.size, one.threads, ms));
      }
    }
    const auto column = [&](size_t side) {
      std::vector<double> out;
      for (const CallFigures& at : figures[side]) out.push_back(one.threads == 1 ? at.p50_us : at.per_s);
      return out;
    };
    const std::string unit = one.threads == 1 ? "us" : fmt::format("per_s_{}", one.threads);
    for (size_t i = 0; i < sides.size(); ++i) {
      report.add(fmt::format("{}_{}_{}", name, sides[i].name, unit), median(column(i)));
    }
    if (one.op == "get_many" && one.size == 4096) {
      report.add(engine + ".get_many64_ratio", median_ratio(column(0), column(1)));
    }
    for (size_t i = 1; i < sides.size(); ++i) {
      report.add(fmt::format("{}_{}_ratio{}", name, sides[i].name, one.threads == 1 ? "" : "_16"),
                 median_ratio(column(0), column(i)));
      if (one.threads == 1) report.add(fmt::format("{}_{}_more_us", name, sides[i].name), more(column(0), column(i)));
    }
  }
}

// What packing 64 small files into one object would save beside get_many of 64 objects.
void measure_blobs(Report& report, const std::string& engine, Ours& ours, const Options& options) {
  if (!chosen(engine + ".blob")) return;
  const int64_t ms = options.quick ? 200 : 500;
  for (const size_t size : {size_t{400}, size_t{1'000}, size_t{4'096}}) {
    const double many_us = ours.measure("get_many", size, 1, ms).p50_us;
    const double blob_us = ours.measure("get", size * kKeys, 1, ms).p50_us;
    report.add(fmt::format("{}.get_many64_{}b_us", engine, size), many_us);
    report.add(fmt::format("{}.blob_of_64_{}b_us", engine, size), blob_us);
    report.add(fmt::format("{}.one_of_{}b_us", engine, size), ours.measure("get", size, 1, ms).p50_us);
  }
}

Side side_of(std::string name, auto& measured) {
  return {std::move(name), [&measured](const std::string& op, size_t size, int threads, int64_t ms) {
            return measured.measure(op, size, threads, ms);
          }};
}

void run_mooncake(Report& report, const Options& options) {
  const engine_test::MooncakeCluster theirs;
  const engine_test::MooncakeCluster cluster;
  Direct direct(theirs.inside({engine_test::engine_python(), source_file("bench/peers/mooncake_calls.py"),
                               "127.0.0.1:50051", std::to_string(kSegmentBytes)}));
  Ours ours(cluster.config(kSegmentBytes));
  std::vector<Side> sides = {side_of("direct", direct), side_of("ours", ours)};
  compare(report, "mooncake", sides, options);
  measure_blobs(report, "mooncake", ours, options);
  if (chosen("mooncake.near")) measure_near(report, "mooncake.", ours.provider(), 5, options.quick ? 100'000 : 500'000);
}

void run_yuanrong(Report& report, const Options& options) {
  const engine_test::YuanrongWorker worker({.memory_mb = 1'024});
  Direct direct({built_program("bench/yuanrong_calls"), "127.0.0.1", std::to_string(worker.port())});
  Ours ours(worker.config(false));
  Ours in_process(worker.config(true));
  std::vector<Side> sides = {side_of("direct", direct), side_of("ours", ours), side_of("in_process", in_process)};
  compare(report, "yuanrong", sides, options);
  measure_blobs(report, "yuanrong", ours, options);
  if (chosen("yuanrong.near")) measure_near(report, "yuanrong.", ours.provider(), 5, options.quick ? 100'000 : 500'000);
}

void run_example(Report& report, const Options& options) {
  const engine_test::ExampleEngine engine;
  ExampleCalls direct;
  Ours ours(engine.config(false));
  Ours in_process(engine.config(true));
  std::vector<Side> sides = {side_of("direct", direct), side_of("ours", ours), side_of("in_process", in_process)};
  compare(report, "example", sides, options);
}

int run(int argc, char** argv) {
  cpu_set_t all;  // for the engines too, which inherit it
  (void)::sched_getaffinity(0, sizeof all, &all);
  const Options options = start(argc, argv);
  (void)::sched_setaffinity(0, sizeof all, &all);
  Report report("engines");
  if (chosen("example")) run_example(report, options);
  if (chosen("mooncake")) run_mooncake(report, options);
  if (chosen("yuanrong")) run_yuanrong(report, options);  // its client leaves threads behind
  report.print();
  std::fflush(stdout);
  std::_Exit(0);  // threads of an engine's client in this process would go on
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
