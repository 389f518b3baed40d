// SecondTierTest: a test fixture that connects a 64-object memory tier to a SecondTier, as the embedded provider does.
// It uses a temporary directory with injectable system call failures.
//
// Thread-safety: get(), put() and logged() may be called from any thread.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/provider.h"
#include "ragfs/store/tiering/second_tier.h"
#include "tests/support/faulty_files.h"

namespace ragfs {

class SecondTierTest : public testing::Test {
 protected:
  SecondTierTest() {
    std::string name = testing::TempDir() + "second_tier_XXXXXX";
    directory_ = ::mkdtemp(name.data());
  }
  ~SecondTierTest() override {
    stop();
    std::filesystem::remove_all(directory_);
  }
  SecondTierConfig config() const {
    return {
        .disks = {{.directory = directory_, .capacity_bytes = 16 << 20, .bucket_bytes = 1 << 20, .min_free_bytes = 0}},
        .promote_hits = 0,
        .flush_ms = 1,
        .read_timeout_ms = 20'000};
  }
  void start(const SecondTierConfig& options) { start(options, files_); }
  void start(const SecondTierConfig& options, PosixFiles& files) {
    auto opened = SecondTier::open(
        options,
        [this](std::string_view line) {
          const MutexLock lock(log_mutex_);
          lines_.emplace_back(line);
        },
        files);
    ASSERT_TRUE(opened.has_value()) << opened.error().text();
    tier_ = std::move(*opened);
    memory_ =
        MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 64, .shards = 1, .sink = tier_.get()}).value();
    tier_->attach(*memory_);
  }
  void start() { start(config()); }
  void stop(Deadline deadline = Deadline::in_ms(20'000)) {
    if (tier_ == nullptr) return;
    tier_->close(deadline);
    memory_.reset();
    tier_.reset();
  }
  static uint64_t hash(const std::string& key) { return hash64(key); }
  void put(const std::string& key, const std::string& value) {
    const SecondTier::ChangeGuard change(*tier_, hash(key), Deadline::in_ms(20'000));
    ASSERT_TRUE(memory_->put({.key = key, .hash = hash(key), .head = value}).has_value());
  }
  void erase(const std::string& key) {
    const SecondTier::ChangeGuard change(*tier_, hash(key), Deadline::in_ms(20'000));
    memory_->erase(key, hash(key));
  }
  std::optional<std::string> get(const std::string& key) {
    std::optional<Bytes> found = memory_->get(key, hash(key));
    if (!found) found = tier_->get(key, hash(key), Deadline::in_ms(20'000));
    return found ? std::optional(found->str()) : std::nullopt;
  }
  // Evicts the existing objects from memory by putting new ones. These get hits, or they would evict each other.
  void flood(int count = 200) {
    for (int i = 0; i < count; ++i) {
      const std::string key = fmt::format("flood{}", flooded_++);
      put(key, "x");
      for (int hit = 0; hit < 2; ++hit) (void)memory_->get(key, hash(key));
    }
  }
  bool flush() { return tier_->flush(Deadline::in_ms(20'000)); }
  double metric(std::string_view name) const {
    for (const ProviderMetric& count : tier_->metrics()) {
      if (count.full_name() == name) return count.value;
    }
    return -1;
  }
  bool logged(std::string_view part) {
    const MutexLock lock(log_mutex_);
    return std::any_of(lines_.begin(), lines_.end(), [&](const auto& l) { return l.find(part) != l.npos; });
  }
  static bool wait_until(const std::function<bool()>& condition) {
    const Deadline deadline = Deadline::in_ms(20'000);
    while (!condition()) {
      if (deadline.expired()) return false;
      std::this_thread::yield();
    }
    return true;
  }
  bool in_memory(const std::string& key) { return memory_->contains(key, hash(key)); }

  std::string directory_;
  ManualClock clock_;
  FaultyFiles files_;
  std::unique_ptr<SecondTier> tier_;
  std::unique_ptr<MemoryTier> memory_;
  int flooded_ = 0;
  Mutex log_mutex_;
  std::vector<std::string> lines_ RAGFS_GUARDED_BY(log_mutex_);
};

}  // namespace ragfs
