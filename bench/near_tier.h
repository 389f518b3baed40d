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

#include "bench/support.h"
#include "ragfs/backends/mem/mem_file_system.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"

namespace ragfs::bench {

// A cached memfs whose files are all cached in this process's memory.
class CachedFiles {
 public:
  CachedFiles(std::shared_ptr<CacheProvider> provider, std::shared_ptr<CacheProvider> near) {
    const auto backend = std::shared_ptr<FileSystem>(MemFileSystem::open({}).value());
    domain_ =
        std::make_shared<CoherenceDomain>(CoherenceConfig{}, std::move(provider), Clock::system(), std::move(near));
    files_ = std::make_shared<CachedFileSystem>(backend, domain_, CachedMountConfig{});
    const std::string value(4096, 'v');
    for (int i = 0; i < kFiles; ++i) {
      paths_.push_back(Path::parse(fmt::format("/f{}", i)).value());
      (void)files_->write(Context(), paths_.back(), value, 0, WriteFlag::create).value();
    }
    (void)hit_ns(kFiles);
  }
  // Returns the mean latency of a read in nanoseconds.
  double hit_ns(int reads) const {
    const Context ctx;
    const int64_t start_ns = now_ns();
    for (int i = 0; i < reads; ++i) {
      const auto content = files_->read(ctx, paths_[static_cast<size_t>(i % kFiles)], 0, 0);
      keep(content.value().data()[0]);
    }
    return static_cast<double>(now_ns() - start_ns) / reads;
  }

 private:
  static constexpr int kFiles = 1'000;
  std::vector<Path> paths_;
  std::shared_ptr<CoherenceDomain> domain_;
  std::shared_ptr<CachedFileSystem> files_;
};

// Adds embedded_hit_ns, near_hit_ns and near_ratio to the report, each preceded by `prefix`.
inline void measure_near(Report& report, const std::string& prefix, const std::shared_ptr<CacheProvider>& remote,
                         int passes, int reads) {
  constexpr uint64_t kNearBytes = uint64_t{64} << 20;
  const auto memory = [] {
    return std::shared_ptr<CacheProvider>(EmbeddedProvider::create({.dram_bytes = kNearBytes}).value());
  };
  const CachedFiles with_near(remote, memory());
  const CachedFiles embedded(memory(), nullptr);
  const auto measurements =
      alternate(passes, {[&] { return embedded.hit_ns(reads); }, [&] { return with_near.hit_ns(reads); }});
  report.add(prefix + "embedded_hit_ns", median(measurements[0]));
  report.add(prefix + "near_hit_ns", median(measurements[1]));
  report.add_ratio(prefix + "near_ratio", measurements[0], measurements[1]);
}

}  // namespace ragfs::bench
