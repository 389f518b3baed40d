// CacheFixture: a CachedFileSystem over memfs and a ScriptedProvider, with helpers that return results as strings.
//
// Thread-safety: the helpers for file operations may be called from any thread; open() and open_over() may not.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/coordination/rules.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/scripted/scripted_provider.h"

namespace ragfs {

inline Path path_of(std::string_view text) { return *Path::parse(text); }

// Replaces the default provider timeout. A busy machine can exceed it, which would turn an expected hit into a miss.
inline CacheCoreConfig with_long_timeout(CacheCoreConfig config) {
  if (config.guard.operation_timeout_ms == GuardConfig().operation_timeout_ms)
    config.guard.operation_timeout_ms = 20'000;
  return config;
}

class CacheFixture : public ::testing::Test {
 protected:
  void SetUp() override { open({}, {}); }
  // Stops the CacheCore's thread before a derived fixture's clock is destroyed.
  void TearDown() override {
    PausePoints::clear();
    cached.reset();
    core.reset();
  }

  // Starts over with an empty backend and provider.
  void open(CacheCoreConfig config, MountCacheConfig mount) {
    cached.reset();
    core.reset();
    auto memory = as_file_system(MemBackend::open({}));
    ASSERT_TRUE(memory);
    backend = std::shared_ptr<FileSystem>(*std::move(memory));
    provider = std::make_shared<ScriptedProvider>();
    open_over(std::move(config), std::move(mount));
  }
  // Creates a new CacheCore and mount over the current backend and provider.
  void open_over(CacheCoreConfig config, MountCacheConfig mount, const Clock& clock = Clock::system()) {
    ASSERT_TRUE(config.validate());
    ASSERT_TRUE(mount.validate());
    cached.reset();
    core = std::make_shared<CacheCore>(with_long_timeout(std::move(config)), provider, clock, near);
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
  }

  // Returns the data, or "ERROR <kind>", so that one EXPECT_EQ covers both cases.
  static std::string text_of(const Result<Bytes>& result) {
    return result ? result->str() : "ERROR " + std::string(kind_name(result.error().code));
  }
  std::string read(std::string_view path) { return text_of(cached->read(ctx, path_of(path), 0, 0)); }
  template <typename T>
  static std::string kind_of(const Result<T>& result) {
    return result ? "ok" : std::string(kind_name(result.error().code));
  }
  std::string read_backend(std::string_view path) { return text_of(backend->read(ctx, path_of(path), 0, 0)); }
  bool write(std::string_view path, std::string_view data, WriteFlag flag = WriteFlag::create) {
    return cached->write(ctx, path_of(path), data, 0, flag).has_value();
  }
  bool mkdir(std::string_view path) { return cached->mkdir(ctx, path_of(path), kDefaultDirMode).has_value(); }
  // Writes directly to the backend, without invalidating the cache.
  void put_in_backend(std::string_view path, std::string_view data) {
    const Path target = path_of(path);
    ASSERT_TRUE(backend->ensure_parent_dirs(ctx, target, kDefaultDirMode));
    ASSERT_TRUE(backend->write(ctx, target, data, 0, WriteFlag::create));
  }
  // Returns the names in display order, separated by spaces.
  std::string list(std::string_view path) {
    const auto entries = cached->read_dir(ctx, path_of(path));
    if (!entries) return "ERROR " + std::string(kind_name(entries.error().code));
    std::vector<FileInfo> sorted = *entries;
    sort_entries(sorted);
    std::string names;
    for (const FileInfo& entry : sorted) names += (names.empty() ? "" : " ") + entry.name;
    return names;
  }
  std::string stat_size(std::string_view path) {
    const auto info = cached->stat(ctx, path_of(path));
    return info ? std::to_string(info->size) : "ERROR " + std::string(kind_name(info.error().code));
  }
  uint64_t hits() const { return cached->count(CacheCounter::file_hit); }

  Context ctx;
  std::shared_ptr<FileSystem> backend;
  std::shared_ptr<ScriptedProvider> provider;
  std::shared_ptr<CacheProvider> near;  // memory of a near tier; nullptr = none
  std::shared_ptr<CacheCore> core;
  std::shared_ptr<CachedFileSystem> cached;
};

}  // namespace ragfs
