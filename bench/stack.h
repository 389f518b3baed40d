// Stack: the layers of an instance, assembled by hand so that benchmarks can change internal settings.
//
// From the top: statistics, path locks, mount table, statistics, cache, backend. The product builds its stack in
// ragfs/runtime/instance.h.
// Thread-safety: the file systems may be used from any thread.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "ragfs/cache/cached_file_system.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"

namespace ragfs::bench {

struct Stack {
  std::shared_ptr<FileSystem> backend;
  std::shared_ptr<EmbeddedProvider> provider;  // nullptr without a cache
  std::shared_ptr<CoherenceDomain> domain;     // nullptr without a cache
  std::shared_ptr<CachedFileSystem> cached;
  std::shared_ptr<FileSystem> top;

  // Mounts `backend` at "/" behind an embedded cache of `dram_bytes`.
  static Stack with_cache(std::shared_ptr<FileSystem> backend, uint64_t dram_bytes, CachedMountConfig mount = {},
                          PrefetchConfig prefetch = {}, const Clock& clock = Clock::system()) {
    EmbeddedConfig embedded;
    embedded.dram_bytes = dram_bytes;
    CoherenceConfig config;
    // Disable sweeps, which would compete with the measured calls.
    config.sweep_interval_ms = 0;
    config.sweep_records = SIZE_MAX;
    config.prefetch = prefetch;
    Stack stack;
    stack.backend = backend;
    stack.provider = *EmbeddedProvider::create(embedded);
    stack.domain = std::make_shared<CoherenceDomain>(config, stack.provider, clock);
    stack.cached = std::make_shared<CachedFileSystem>(std::move(backend), stack.domain, mount);
    stack.top = add_upper_layers(stack.cached);
    return stack;
  }
  static Stack without_cache(std::shared_ptr<FileSystem> backend) {
    Stack stack;
    stack.backend = backend;
    stack.top = add_upper_layers(std::move(backend));
    return stack;
  }

 private:
  static std::shared_ptr<FileSystem> add_upper_layers(std::shared_ptr<FileSystem> mounted) {
    auto table = std::make_shared<MountTable>();
    (void)table->mount(PathView(), std::make_shared<StatsFileSystem>(std::move(mounted)));
    return std::make_shared<StatsFileSystem>(
        std::make_shared<PathLockFileSystem>(std::move(table), std::make_shared<PathLocks>()));
  }
};

}  // namespace ragfs::bench
