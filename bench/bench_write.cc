// Latency of overwrites and of a bulk import on a local directory, with and without the embedded cache.
//
// An overwrite replaces a whole 4 KiB file. The import writes 10,000 new files to an empty directory. The benchmark
// then rereads a previously hot working set to check that the import did not evict it.
#include <fmt/format.h>

#include <cstdlib>

#include "bench/stack.h"
#include "bench/support.h"

namespace ragfs::bench {
namespace {

void write(Stack& stack, std::string_view path, std::string_view data) {
  const Context ctx;
  if (!stack.fs().write(ctx, PathView::from_normal(path), data, 0, WriteFlag::create)) std::abort();
}

double overwrite_p50_ns(Stack& stack, const std::vector<std::string>& paths, std::string_view data) {
  std::vector<double> samples;
  for (const std::string& path : paths) {
    const int64_t start_ns = now_ns();
    write(stack, path, data);
    samples.push_back(static_cast<double>(now_ns() - start_ns));
  }
  return median(std::move(samples));
}

double import_ms(Stack& stack, const std::string& dir, size_t files, std::string_view data) {
  const Context ctx;
  const int64_t start_ns = now_ns();
  (void)stack.fs().mkdir(ctx, PathView::from_normal(dir), kDefaultDirMode);
  for (size_t i = 0; i < files; ++i) write(stack, fmt::format("{}/f{:05}.md", dir, i), data);
  return static_cast<double>(now_ns() - start_ns) / 1e6;
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const int passes = options.quick ? 5 : 15;
  const size_t import_files = options.quick ? 2'000 : 10'000;
  constexpr size_t kFiles = 1'000;
  constexpr size_t kWorkingSet = 2'000;
  const TempDirectory plain_root;
  const TempDirectory cached_root;
  Stack plain(local_mount(plain_root.path()), no_cache());
  // Room for the working set and about a third of the import.
  Stack cached(local_mount(cached_root.path()), memory_cache(uint64_t{24} << 20));
  const std::string data(4096, 'v');
  std::vector<std::string> paths;
  for (size_t i = 0; i < kFiles; ++i) paths.push_back(fmt::format("/f{:05}.md", i));
  const auto overwrites = alternate(passes, {[&] { return overwrite_p50_ns(plain, paths, data); },
                                             [&] { return overwrite_p50_ns(cached, paths, data); }});
  const Context ctx;
  std::vector<std::string> hot;
  for (size_t i = 0; i < kWorkingSet; ++i) {
    hot.push_back(fmt::format("/hot{:05}.md", i));
    write(cached, hot.back(), data);
  }
  for (int pass = 0; pass < 3; ++pass) {
    for (const std::string& path : hot) (void)cached.fs().read(ctx, PathView::from_normal(path), 0, 0);
  }
  int round = 0;
  const auto imports = alternate(
      options.quick ? 3 : 5, {[&] { return import_ms(plain, fmt::format("/in{}", round++), import_files, data); },
                              [&] { return import_ms(cached, fmt::format("/in{}", round++), import_files, data); }});
  const uint64_t hits_before = cached.count("file_hit");
  for (const std::string& path : hot) (void)cached.fs().read(ctx, PathView::from_normal(path), 0, 0);
  const uint64_t hits = cached.count("file_hit") - hits_before;
  Report report("write");
  report.add("uncached_p50_ns", median(overwrites[0]));
  report.add("cached_p50_ns", median(overwrites[1]));
  report.add_ratio("ratio_p50", overwrites[0], overwrites[1]);
  report.add("import_files", static_cast<double>(import_files));
  report.add("import_uncached_ms", median(imports[0]));
  report.add("import_cached_ms", median(imports[1]));
  report.add_ratio("import_ratio", imports[0], imports[1]);
  report.add("working_set_hit_rate_after_import", static_cast<double>(hits) / static_cast<double>(kWorkingSet));
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
