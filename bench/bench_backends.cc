// Every backend with the cache in front of it beside the same without: reads, stats, listings and a tree, per backend.
//
// 4 KiB files in directories of 20, read by Zipf's law. Databases are servers on loopback; S3 is a store 20 ms away,
// its requests counted (far_store.h).
#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>
#include <functional>

#include "bench/far_store.h"
#include "bench/stack.h"
#include "bench/support.h"
#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "tests/sql/sql_server.h"

namespace ragfs::bench {
namespace {

constexpr size_t kFileBytes = 4096;
constexpr uint32_t kFilesOfADirectory = 20;

using Opened = std::shared_ptr<FileSystem>;

template <typename FileSystemType>
Opened need(Result<std::unique_ptr<FileSystemType>> opened) {
  if (opened) return *std::move(opened);
  fmt::print(stderr, "{}\n", opened.error().text());
  std::exit(1);
}

Opened open_sqlite(const std::string& dir) {
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = dir + "/tree.db";
  return need(SqlFileSystem::open(config));
}

template <SqlConfig::Database kKind>
Opened open_server(const std::string& /*dir*/) {
  return need(SqlFileSystem::open(sql_test::SqlServer::shared(kKind).fresh_config()));
}

struct Backend {
  const char* name;
  Opened (*open)(const std::string& dir);  // empty; `dir` is a fresh directory
};
constexpr Backend kBackends[] = {
    {"localfs",
     [](const std::string& dir) {
       return need(LocalFileSystem::open({.root_dir = dir, .durability = Durability::none}));
     }},
    {"sqlite", open_sqlite},
    {"postgresql", open_server<SqlConfig::Database::postgresql>},
    {"mariadb", open_server<SqlConfig::Database::mariadb>},
};

struct Files {
  std::vector<std::string> paths;
  std::vector<std::string> dirs;
};

Files fill(FileSystem& fs, uint32_t count) {
  Files files;
  const std::string content(kFileBytes, 'v');
  for (uint32_t i = 0; i < count; ++i) {
    if (i % kFilesOfADirectory == 0) files.dirs.push_back(fmt::format("/d{:04}", i / kFilesOfADirectory));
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

// Microseconds of one call, over all of them together.
double mean_us(const std::vector<uint32_t>& order, const std::function<bool(uint32_t)>& call) {
  const int64_t start_ns = now_ns();
  for (const uint32_t i : order) {
    if (!call(i)) std::abort();
  }
  return static_cast<double>(now_ns() - start_ns) / 1e3 / static_cast<double>(order.size());
}

void measure(const Backend& backend, const Options& options, Report& report) {
  char name[] = "/tmp/ragfs_bench_XXXXXX";
  if (::mkdtemp(name) == nullptr) std::abort();
  {
    const uint32_t count = options.quick ? 1'000 : 4'000;
    const Opened opened = backend.open(name);
    const Files files = fill(*opened, count);
    const Stack sides[] = {Stack::uncached_over(opened), Stack::cached_over(opened, uint64_t{256} << 20)};
    const Context ctx;
    const auto draws = zipf_draws(count, 1.0, options.quick ? 1'000 : 5'000, 7);
    const auto dirs = uniform_draws(static_cast<uint32_t>(files.dirs.size()), 200, 8);
    const std::vector<uint32_t> once = {0};
    const auto add = [&](std::string_view what, const std::vector<uint32_t>& order,
                         const std::function<bool(FileSystem&, uint32_t)>& call) {
      const auto side = [&](const Stack& stack) {
        return [&] { return mean_us(order, [&](uint32_t i) { return call(*stack.top, i); }); };
      };
      const auto figures = alternate(options.quick ? 3 : 7, {side(sides[0]), side(sides[1])});
      report.add(fmt::format("{}_{}_us", backend.name, what), median(figures[0]));
      report.add(fmt::format("{}_{}_cached_us", backend.name, what), median(figures[1]));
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
  std::filesystem::remove_all(name);
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  unpin_thread();  // servers, proxy and what reads side by side are threads and children of this one
  Report report("backends");
  for (const Backend& backend : kBackends) measure(backend, options, report);
  measure_far_store(options, report);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
