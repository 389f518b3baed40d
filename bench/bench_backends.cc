// Latency of read, stat, list and tree on each backend, with and without the cache.
//
// Uses 4 KiB files in directories of 20, accessed with a Zipf distribution. Database servers run on the loopback
// interface. S3 has a simulated latency of 20 ms (s3_bench.h).
#include <fmt/format.h>

#include <cstdlib>
#include <functional>

#include "bench/s3_bench.h"
#include "bench/stack.h"
#include "bench/support.h"
#include "tests/sql/sql_server.h"

namespace ragfs::bench {
namespace {

constexpr size_t kFileBytes = 4096;
constexpr uint32_t kFilesPerDirectory = 20;

MountConfig sqlite_mount(const std::string& dir) {
  MountConfig mount{.type = "sqlfs", .durability = "none"};
  mount.sql.db_path = dir + "/tree.db";
  return mount;
}

template <SqlConfig::Database kKind>
MountConfig server_mount(const std::string& /*dir*/) {
  const sql::ServerAddress server = sql_test::SqlServer::shared(kKind).fresh_config().server;
  MountConfig mount{.type = "sqlfs", .durability = "none"};
  mount.sql.backend = kKind == SqlConfig::Database::postgresql ? "postgresql" : "mariadb";
  mount.sql.port = server.port;
  mount.sql.user = server.user;
  mount.sql.given_password = server.password.value();
  mount.sql.database = server.database;
  return mount;
}

struct Storage {
  const char* name;
  MountConfig (*create)(const std::string& dir);  // returns an empty backend; `dir` is a new directory
};
constexpr Storage kBackends[] = {
    {"localfs", local_mount},
    {"sqlite", sqlite_mount},
    {"postgresql", server_mount<SqlConfig::Database::postgresql>},
    {"mariadb", server_mount<SqlConfig::Database::mariadb>},
};

struct Files {
  std::vector<std::string> paths;
  std::vector<std::string> dirs;
};

Files fill(FileSystem& fs, uint32_t count) {
  Files files;
  const std::string content(kFileBytes, 'v');
  for (uint32_t i = 0; i < count; ++i) {
    if (i % kFilesPerDirectory == 0) files.dirs.push_back(fmt::format("/d{:04}", i / kFilesPerDirectory));
    files.paths.push_back(fmt::format("{}/f{:05}.md", files.dirs.back(), i));
  }
  const Context ctx;
  std::vector<WriteItem> items;
  for (const std::string& dir : files.dirs) (void)fs.mkdir(ctx, PathView::from_normal(dir), kDefaultDirMode);
  for (const std::string& path : files.paths) items.push_back({PathView::from_normal(path), content});
  for (const auto& written : fs.write_many(ctx, items)) {
    if (!written) std::abort();
  }
  return files;
}

// Returns the mean latency of `call` over the indexes in `order`.
double mean_us(const std::vector<uint32_t>& order, const std::function<bool(uint32_t)>& call) {
  const int64_t start_ns = now_ns();
  for (const uint32_t i : order) {
    if (!call(i)) std::abort();
  }
  return static_cast<double>(now_ns() - start_ns) / 1e3 / static_cast<double>(order.size());
}

void measure(const Storage& backend, const Options& options, Report& report) {
  const TempDirectory dir;
  const uint32_t count = options.quick ? 1'000 : 4'000;
  const MountConfig mount = backend.create(dir.path());
  const Stack stacks[] = {{mount, no_cache()}, {mount, memory_cache(uint64_t{256} << 20)}};
  const Files files = fill(stacks[0].fs(), count);
  const Context ctx;
  const auto draws = zipf_draws(count, 1.0, options.quick ? 1'000 : 5'000, 7);
  const auto dirs = uniform_draws(static_cast<uint32_t>(files.dirs.size()), 200, 8);
  const std::vector<uint32_t> once = {0};
  const auto add = [&](std::string_view operation, const std::vector<uint32_t>& order,
                       const std::function<bool(FileSystem&, uint32_t)>& call) {
    const auto variant = [&](const Stack& stack) {
      return [&] { return mean_us(order, [&](uint32_t i) { return call(stack.fs(), i); }); };
    };
    const auto measurements = alternate(options.quick ? 3 : 7, {variant(stacks[0]), variant(stacks[1])});
    report.add(fmt::format("{}_{}_us", backend.name, operation), median(measurements[0]));
    report.add(fmt::format("{}_{}_cached_us", backend.name, operation), median(measurements[1]));
    report.add_ratio(fmt::format("{}_{}_speedup", backend.name, operation), measurements[1], measurements[0]);
  };
  add("read", draws, [&](FileSystem& fs, uint32_t i) {
    return fs.read(ctx, PathView::from_normal(files.paths[i]), 0, 0).has_value();
  });
  add("stat", draws,
      [&](FileSystem& fs, uint32_t i) { return fs.stat(ctx, PathView::from_normal(files.paths[i])).has_value(); });
  add("list", dirs,
      [&](FileSystem& fs, uint32_t i) { return fs.read_dir(ctx, PathView::from_normal(files.dirs[i])).has_value(); });
  add("tree", once, [&](FileSystem& fs, uint32_t) { return fs.tree(ctx, PathView(), {}).has_value(); });
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  unpin_thread();  // the servers, the proxy and parallel readers inherit this thread's CPU set
  Report report("backends");
  for (const Storage& backend : kBackends) measure(backend, options, report);
  measure_s3(options, report);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
