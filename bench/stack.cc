#include "bench/stack.h"

#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>

namespace ragfs::bench {

MountConfig local_mount(const std::string& directory) {
  return {.type = "localfs", .local_dir = directory, .durability = "none", .revalidate_ms = 3'600'000};
}

CacheConfig memory_cache(uint64_t dram_bytes) {
  CacheConfig cache;
  cache.embedded.dram_bytes = dram_bytes;
  return cache;
}

CacheConfig custom_cache(std::shared_ptr<CacheProvider> provider) {
  CacheConfig cache;
  cache.provider = "custom";
  cache.custom_provider = std::move(provider);
  return cache;
}

CacheConfig no_cache() {
  CacheConfig cache;
  cache.enabled = false;
  return cache;
}

Stack::Stack(MountConfig mount, CacheConfig cache) {
  mount.path = "/";
  if (cache.enabled) {
    cache.name_space = std::filesystem::path(state_.path()).filename();
    cache.state_dir = state_.path();
  }
  Config config;
  config.is_long_running = true;
  config.mounts = {std::move(mount)};
  config.cache = std::move(cache);
  auto opened = Instance::open(config);
  if (!opened) {
    fmt::print(stderr, "{}\n", opened.error().text());
    std::exit(1);
  }
  instance_ = *std::move(opened);
  for (const std::string& warning : instance_->warnings()) fmt::print(stderr, "warning: {}\n", warning);
}

uint64_t Stack::count(std::string_view counter) const {
  for (const auto& [name, value] : cache().report().counters) {
    if (name == counter) return value;
  }
  std::abort();
}

}  // namespace ragfs::bench
