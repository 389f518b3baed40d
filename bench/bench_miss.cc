// Cache miss latency on local files in the page cache, with and without a fill, compared with open + read + close.
//
// Uses 4 KiB files. Without a fill: the files exceed max_file_size_bytes, so a read stores nothing. With a fill: the
// cache is flushed before each pass, so every read misses and stores the file.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <thread>

#include "bench/stack.h"
#include "bench/support.h"

namespace ragfs::bench {
namespace {

constexpr size_t kFileBytes = 4096;

// Returns the median latency of `operation` in nanoseconds.
template <typename Operation>
double p50_ns(const std::vector<uint32_t>& order, const Operation& operation) {
  std::vector<double> samples;
  samples.reserve(order.size());
  for (const uint32_t i : order) {
    const int64_t start_ns = now_ns();
    operation(i);
    samples.push_back(static_cast<double>(now_ns() - start_ns));
  }
  return median(std::move(samples));
}

int run(int argc, char** argv) {
  const Options options = start(argc, argv);
  const uint32_t files = options.quick ? 2'000 : 10'000;
  const int passes = options.quick ? 7 : 31;
  const TempDirectory root;
  std::vector<std::string> host_paths;
  std::vector<std::string> paths;
  const Stack plain(local_mount(root.path()), no_cache());
  const Context ctx;
  for (uint32_t i = 0; i < files; ++i) {
    paths.push_back(fmt::format("/d{:02}/f{:05}.md", i % 50, i));
    host_paths.push_back(root.path() + paths.back());
    const PathView path = PathView::from_normal(paths.back());
    (void)plain.fs().ensure_parent_dirs(ctx, path, kDefaultDirMode);
    if (!plain.fs().write(ctx, path, std::string(kFileBytes, 'v'), 0, WriteFlag::create)) return 1;
  }
  // Measure the common case. Files that changed in the last two seconds take a slower path (stable_read.h).
  std::this_thread::sleep_for(std::chrono::milliseconds(2'100));
  CacheConfig cache = memory_cache(uint64_t{128} << 20);
  Stack fills(local_mount(root.path()), cache);
  cache.max_file_size_bytes = kFileBytes - 1;
  Stack misses(local_mount(root.path()), cache);
  const auto order = uniform_draws(files, files, 3);
  std::vector<uint32_t> sequential(files);
  for (uint32_t i = 0; i < files; ++i) sequential[i] = i;
  std::string buffer(kFileBytes, '\0');
  const auto read_directly = [&](uint32_t i) {
    const int fd = ::open(host_paths[i].c_str(), O_RDONLY | O_CLOEXEC);
    if (::read(fd, buffer.data(), buffer.size()) != static_cast<ssize_t>(kFileBytes)) std::abort();
    ::close(fd);
    keep(buffer[0]);
  };
  const auto read_through = [&](Stack& stack) {
    return [&](uint32_t i) {
      const auto found = stack.fs().read(ctx, PathView::from_normal(paths[i]), 0, 0);
      if (!found || found->size() != kFileBytes) std::abort();
      keep(found->data()[0]);
    };
  };
  const auto measurements = alternate(
      passes, {[&] { return p50_ns(order, read_directly); }, [&] { return p50_ns(order, read_through(misses)); },
               [&] {
                 if (!fills.cache().commands().flush(Deadline::never())) std::abort();
                 return p50_ns(sequential, read_through(fills));
               }});
  Report report("miss");
  report.add("open_read_close_p50_ns", median(measurements[0]));
  report.add("miss_p50_ns", median(measurements[1]));
  report.add("miss_fill_p50_ns", median(measurements[2]));
  report.add_ratio("ratio_p50", measurements[0], measurements[1]);
  report.add_ratio("ratio_fill_p50", measurements[0], measurements[2]);
  report.print();
  return 0;
}

}  // namespace
}  // namespace ragfs::bench

int main(int argc, char** argv) { return ragfs::bench::run(argc, argv); }
