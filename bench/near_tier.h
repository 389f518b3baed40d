// Compares a hit in the near cache of a remote provider with a hit in the embedded provider.
//
// Both are measured as reads of a cached 4 KiB file.
// Thread-safety: call from one thread.
#pragma once

#include <fmt/format.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "bench/stack.h"
#include "bench/support.h"

namespace ragfs::bench {

// A local directory whose files are all cached in this process's memory.
class CachedFiles {
 public:
  explicit CachedFiles(CacheConfig cache) : stack_(local_mount(root_.path()), std::move(cache)) {
    const std::string value(4096, 'v');
    for (int i = 0; i < kFiles; ++i) {
      paths_.push_back(Path::parse(fmt::format("/f{}", i)).value());
      (void)stack_.fs().write(Context(), paths_.back(), value, 0, WriteFlag::create).value();
    }
    (void)hit_ns(kFiles);
  }
  // Returns the mean latency of a read in nanoseconds.
  double hit_ns(int reads) const {
    const Context ctx;
    const int64_t start_ns = now_ns();
    for (int i = 0; i < reads; ++i) {
      const auto content = stack_.fs().read(ctx, paths_[static_cast<size_t>(i % kFiles)], 0, 0);
      keep(content.value().data()[0]);
    }
    return static_cast<double>(now_ns() - start_ns) / reads;
  }

 private:
  static constexpr int kFiles = 1'000;
  std::vector<Path> paths_;
  TempDirectory root_;
  Stack stack_;
};

// Adds embedded_hit_ns, near_hit_ns and near_ratio to the report, each preceded by `prefix`. Closes `remote`.
inline void measure_near(Report& report, const std::string& prefix, const std::shared_ptr<CacheProvider>& remote,
                         int passes, int reads) {
  const CachedFiles with_near(custom_cache(remote));
  const CachedFiles embedded(memory_cache(CacheConfig().near_cache_bytes));
  const auto measurements =
      alternate(passes, {[&] { return embedded.hit_ns(reads); }, [&] { return with_near.hit_ns(reads); }});
  report.add(prefix + "embedded_hit_ns", median(measurements[0]));
  report.add(prefix + "near_hit_ns", median(measurements[1]));
  report.add_ratio(prefix + "near_ratio", measurements[0], measurements[1]);
}

}  // namespace ragfs::bench
