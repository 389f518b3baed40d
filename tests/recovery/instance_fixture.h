// InstanceFixture: complete RAGFS instances over a temporary data directory, for restart and multi-process tests.
//
// Thread-safety: not thread-safe.
#pragma once

#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>

#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/config/loader.h"
#include "ragfs/runtime/instance.h"
#include "tests/recovery/child.h"
#include "tests/support/eventually.h"

namespace ragfs {

class InstanceFixture : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string name = ::testing::TempDir() + "instances-XXXXXX";
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    root = name;
    std::filesystem::create_directories(root + "/files");
    put("f", "old");
    put("g", "other");
  }
  void TearDown() override { std::filesystem::remove_all(root); }

  // Writes directly to the backend. The file is dated one hour back, so that its version can be trusted.
  void put(const std::string& name, const std::string& data) const {
    std::ofstream(root + "/files/" + name, std::ios::binary) << data;
    std::filesystem::last_write_time(root + "/files/" + name,
                                     std::filesystem::file_time_type::clock::now() - std::chrono::hours(1));
  }
  std::string backend_content(const std::string& name) const {
    std::ifstream in(root + "/files/" + name, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  }
  // `cache` adds lines to the cache section; `mount` adds keys to the mount.
  Config config(const std::string& cache = "", const std::string& mount = "") const {
    const std::string text = "storage:\n  agfs:\n    mounts:\n      - {path: /, type: localfs, local_dir: " + root +
                             "/files" + shown + mount + "}\n    cache:\n      state_dir: " + state + "\n" + cache;
    auto parsed = parse_config(text, root + "/t.yaml");
    EXPECT_TRUE(parsed) << parsed.error().message;
    return parsed ? *parsed : Config();
  }
  static std::unique_ptr<Instance> open(const Config& config) {
    auto opened = Instance::open(config);
    EXPECT_TRUE(opened) << opened.error().message;
    return opened ? *std::move(opened) : nullptr;
  }
  static std::string read(Instance& instance, std::string_view path) {
    const auto got = instance.fs().read(Context(), *Path::parse(path), 0, 0);
    return got ? got->str() : "<" + std::string(kind_name(got.error().code)) + ">";
  }
  // Returns the error text, or "" on success.
  static std::string write(Instance& instance, std::string_view path, std::string_view data) {
    const auto done = instance.fs().write(Context(), *Path::parse(path), data, 0, WriteFlag::create);
    return done ? "" : done.error().text();
  }
  static bool hits(Instance& instance, std::string_view path) {
    const uint64_t before = instance.cache_report().hits;
    (void)read(instance, path);
    return instance.cache_report().hits > before;
  }
  // Hits, and entries that were served after a version check.
  static uint64_t reused_entries(Instance& instance) {
    const CacheReport report = instance.cache_report();
    return report.hits + report.counters.at(static_cast<size_t>(CacheCounter::revalidated)).second;
  }
  static bool reuses_entry(Instance& instance, std::string_view path) {
    const uint64_t before = reused_entries(instance);
    (void)read(instance, path);
    return reused_entries(instance) > before;
  }
  // Waits until a read of `path` is a hit.
  static bool hits_eventually(Instance& instance, std::string_view path, decltype(&hits) is_hit = hits) {
    return eventually([&] { return is_hit(instance, path); });
  }
  static Result<void> close(Instance& instance) { return instance.close(Deadline::in_ms(10'000)); }

  std::string root;
  std::string state = "./state";  // below root
  std::string shown;              // the subdirectory of files/ that config() mounts
};

// The cache providers whose contents survive a restart.
enum class Engine : uint8_t { redis, disk };

}  // namespace ragfs
