// MooncakeFence: a test fixture with a real Mooncake master and two segment owners. `owner_` offloads to a FaultDisk,
// and `peer_` to an ordinary directory.
//
// Thread-safety: one thread at a time.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "tests/faults/fault_disk.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/mooncake_cluster.h"

namespace ragfs::engine_test {

class MooncakeFence : public testing::Test {
 protected:
  using State = ProviderDisk::State;
  using Keys = std::vector<std::string>;
  static constexpr size_t kLargeBytes = 60 << 10;
  static constexpr size_t kLargePerSegment = (16 << 20) / kLargeBytes;

  void make_disk(const faults::FaultDisk::Options& options = {}) {
    auto made = faults::FaultDisk::make(options);
    ASSERT_TRUE(made) << made.error().text();
    disk_ = *std::move(made);
  }
  // All providers share their keys.
  static std::unique_ptr<CacheProvider> connect(engine::EngineConfig config) {
    config.key_prefix = "fence";
    config.log = [](std::string_view line) { fmt::print("{}\n", line); };
    return engine::EngineProvider::create(std::move(config)).value();
  }
  void start_owner(int offload_interval_s = 1, int64_t timeout_ms = engine::OffloadDiskConfig().timeout_ms) {
    engine::EngineConfig config = cluster_.config_with_ssd(disk_->directory(), offload_interval_s);
    config.disk.state_dir = cluster_.dir().path();
    config.disk.timeout_ms = timeout_ms;
    owner_ = connect(std::move(config));
  }
  void start_peer() { peer_ = connect(cluster_.config_with_ssd()); }
  // Starts both owners, with `on_disk_` on the owner's disk only and `in_memory_` in its memory.
  void start_with_objects(const faults::FaultDisk::Options& options = {}) {
    ASSERT_NO_FATAL_FAILURE(make_disk(options));
    start_owner();
    const Keys old = keys("old", 100);
    ASSERT_EQ(put_all(*owner_, old, kLargeBytes), "");
    // An object that still waits for its offload cannot be evicted.
    ASSERT_TRUE(eventually([&] { return object_files().size() >= old.size(); }));
    // These evict `old` from memory. The segment is full whenever the offload lags behind.
    for (const std::string& key : keys("filler", kLargePerSegment + 30)) {
      ASSERT_TRUE(eventually([&] { return put_all(*owner_, {key}, kLargeBytes).empty(); }));
    }
    start_peer();
    on_disk_ = hits(*peer_, old);
    ASSERT_GE(on_disk_.size(), 40U);
    in_memory_ = keys("new", 20);
    ASSERT_EQ(put_all(*owner_, in_memory_, 100), "");
  }

  static Keys keys(std::string_view prefix, size_t count) {
    Keys out;
    for (size_t i = 0; i < count; ++i) out.push_back(fmt::format("{}:{}", prefix, i));
    return out;
  }
  // Puts each key once, with a value that begins with the key and `version`. Returns the first error, or "".
  static std::string put_all(CacheProvider& provider, const Keys& keys, size_t bytes, char version = '1') {
    const std::string payload(bytes, version);
    for (const std::string& key : keys) {
      const Result<void> put = provider.put(CacheKey(key), {key, payload}, {}, soon());
      if (!put) return key + ": " + put.error().text();
    }
    return "";
  }
  // Returns the keys that have a value. An error or a wrong value fails the test.
  static Keys hits(CacheProvider& provider, const Keys& keys, char version = '1') {
    Keys out;
    for (const std::string& key : keys) {
      const GetResult got = provider.get(CacheKey(key), soon());
      EXPECT_TRUE(got) << key << ": " << got.error().text();
      if (!got || !got->has_value()) continue;
      EXPECT_TRUE((*got)->view().starts_with(key + version)) << key;
      out.push_back(key);
    }
    return out;
  }
  // Whether the master still sends readers to the owner's disk: they get a value or a file error.
  bool advertised() {
    const double errors = metric(*peer_, "disk_read_errors_total");
    return !hits(*peer_, on_disk_).empty() || metric(*peer_, "disk_read_errors_total") > errors;
  }

  // The files of the objects on the owner's disk whose keys contain `part`, except for those of the health check.
  std::vector<std::filesystem::path> object_files(std::string_view part = "") const {
    std::vector<std::filesystem::path> out;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(disk_->directory())) {
      const std::string name = entry.path().filename();
      if (name.starts_with("default_") && name.contains(part) && !name.contains("ragfs-probe"))
        out.push_back(entry.path());
    }
    return out;
  }
  State state() const { return owner_->disks().at(0).state; }
  double gauge(std::string_view name) const {
    return metric(*owner_, fmt::format("{}{{dir=\"{}\"}}", name, disk_->directory()));
  }
  bool unmounted() const { return state() != State::serving && gauge("disk_unmount_pending") == 0; }
  // Waits for a host that was started after the first `starts`.
  bool wait_for_new_host(double starts) {
    return eventually([&] { return metric(*owner_, "host_starts_total") > starts && owner_->health(soon()); });
  }

  // Destroyed in reverse order, so that no process uses the disk when it is unmounted.
  std::unique_ptr<faults::FaultDisk> disk_;
  MooncakeCluster cluster_{/*offload=*/true};
  std::unique_ptr<CacheProvider> owner_;
  std::unique_ptr<CacheProvider> peer_;
  Keys on_disk_;
  Keys in_memory_;
};

}  // namespace ragfs::engine_test
