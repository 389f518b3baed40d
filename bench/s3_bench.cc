#include "bench/s3_bench.h"

#include <fmt/format.h>

#include <atomic>
#include <cstdlib>
#include <functional>

#include "bench/stack.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "tests/proxy/http_proxy.h"
#include "tests/s3/s3_server.h"

namespace ragfs::bench {
namespace {

using s3_test::S3Server;

constexpr int kLatencyMs = 20;
constexpr uint32_t kFiles = 200;

struct Cost {
  double ms = 0;  // mean per operation
  double requests = 0;
};

// Runs `operation` for each index in `order` and returns the mean cost.
Cost cost_of(const std::atomic<uint64_t>& data_requests, const std::vector<uint32_t>& order,
             const std::function<bool(uint32_t)>& operation) {
  const uint64_t requests = data_requests.load();
  const int64_t start_ns = now_ns();
  for (const uint32_t i : order) {
    if (!operation(i)) std::abort();
  }
  const auto count = static_cast<double>(order.size());
  return {static_cast<double>(now_ns() - start_ns) / 1e6 / count,
          static_cast<double>(data_requests.load() - requests) / count};
}

void fill(const S3Server& server, const std::string& prefix, uint32_t count) {
  S3Server::Objects objects;
  for (uint32_t i = 0; i < count; ++i) {
    objects[fmt::format("{}/walk/d{:04}/f{:05}.md", prefix, i / 10, i)] = i % 100 == 0 ? "a needle\n" : "hay\n";
  }
  server.put_objects(objects);
}

bool tree(FileSystem& fs, uint32_t objects) {
  const auto tree = fs.tree(Context(), PathView::from_normal("/walk"), {});
  return tree && tree->size() == objects + objects / 10;
}

bool grep(FileSystem& fs, uint32_t objects) {
  uint32_t found = 0;
  const GrepOptions options{.pattern = "needle", .recursive = true};
  const auto result = fs.grep(Context(), PathView::from_normal("/walk"), options, [&](GrepMatch&&) {
    ++found;
    return true;
  });
  return result && found == objects / 100;
}

}  // namespace

void measure_s3(const Options& options, Report& report) {
  const uint32_t objects = options.quick ? 3'000 : 10'000;
  const S3Server server;
  std::atomic<uint64_t> data_requests{0};  // without those for the epoch record, which depend on the elapsed time
  proxy_test::HttpProxy proxy(server.port());
  MountConfig mount{.type = "s3fs"};
  mount.s3.endpoint = proxy.endpoint();
  mount.s3.bucket = S3Server::kBucket;
  mount.s3.prefix = "bench";
  mount.s3.access_key_id = S3Server::kAccessKey;
  mount.s3.secret_access_key_env = "RAGFS_BENCH_S3_SECRET";
  ::setenv(mount.s3.secret_access_key_env.c_str(), S3Server::kSecretKey, 1);
  fill(server, mount.s3.prefix, objects);
  const Context ctx;
  const auto path = [](uint32_t i) { return *Path::parse(fmt::format("/files/f{}.md", i)); };
  constexpr bool kIsLongRunning = false;  // the requests of background scans would be counted
  const Stack plain(mount, no_cache(), kIsLongRunning);
  const Stack cached(mount, memory_cache(uint64_t{64} << 20), kIsLongRunning);
  for (uint32_t i = 0; i < kFiles; ++i) {
    if (!plain.fs().write(ctx, path(i), std::string(2048, 'v'), 0, WriteFlag::create)) std::abort();
  }
  proxy.set_handler([&](const proxy_test::ProxyRequest& request) {
    if (!request.target.ends_with(s3::kEpochRecordName)) ++data_requests;
    return proxy_test::ProxyAction{.delay_ms = kLatencyMs};
  });

  const auto draws = zipf_draws(kFiles, 1.0, options.quick ? 200 : 1'000, 7);
  const std::vector<uint32_t> once = {0};
  const std::vector<uint32_t> lists(20, 0);
  const auto add = [&](std::string_view name, const Stack& stack, const std::vector<uint32_t>& order,
                       const std::function<bool(FileSystem&, uint32_t)>& operation) {
    const Cost cost = cost_of(data_requests, order, [&](uint32_t i) { return operation(stack.fs(), i); });
    report.add(fmt::format("s3_20ms_{}_ms", name), cost.ms);
    report.add(fmt::format("s3_20ms_{}_requests", name), cost.requests);
  };
  const auto add_both = [&](const std::string& name, const std::vector<uint32_t>& order,
                            const std::function<bool(FileSystem&, uint32_t)>& operation) {
    add(name, plain, order, operation);
    add(name + "_cached", cached, order, operation);
  };
  add_both("read", draws, [&](FileSystem& fs, uint32_t i) { return fs.read(ctx, path(i), 0, 0).has_value(); });
  add_both("stat", draws, [&](FileSystem& fs, uint32_t i) { return fs.stat(ctx, path(i)).has_value(); });
  add_both("list", lists,
           [&](FileSystem& fs, uint32_t) { return fs.read_dir(ctx, PathView::from_normal("/files")).has_value(); });
  const auto walk_tree = [&](FileSystem& fs, uint32_t) { return tree(fs, objects); };
  const auto walk_grep = [&](FileSystem& fs, uint32_t) { return grep(fs, objects); };
  add_both("tree", once, walk_tree);
  add("tree_cached_again", cached, once, walk_tree);
  add_both("grep", once, walk_grep);
  add("grep_cached_again", cached, once, walk_grep);
}

}  // namespace ragfs::bench
