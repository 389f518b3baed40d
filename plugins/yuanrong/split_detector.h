// SplitDetector: notices that the workers of a cluster disagree about which of them owns a key.
//
// This happens when the metadata service loses its data. No call fails then, but a client misses a part of the keys
// that were written through another worker. So in most periods of two seconds, one client writes a group of keys that
// is named after the period. The others read it in the next period. A working cluster shows all of a group or nothing.
//
// Thread safety: one thread calls step(). is_split() may be called from any thread.
#pragma once

#include <datasystem/kv_client.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <optional>
#include <random>
#include <string>
#include <vector>

namespace ragfs::yuanrong {

class SplitDetector {
 public:
  static constexpr std::chrono::seconds kPeriod{2};

  // One partial group is no proof: its writer may have been slow, or a worker may have restarted.
  bool is_split() const { return partial_groups_ >= 2; }

  // Call it once in each period. It returns at the first failed request.
  void step(datasystem::KVClient& client) {
    const int64_t period = std::chrono::system_clock::now().time_since_epoch() / kPeriod;
    if (period - last_partial_period_ > kRememberedPeriods) partial_groups_ = 0;  // the other clients have left
    if (written_period_ != period - 1) {
      const std::optional<size_t> found = count_keys(client, period - 1);
      if (!found) return;
      judge(*found, period);
    }
    // Clients that step at the same moment would otherwise all write, and none of them would read.
    const bool volunteers = std::bernoulli_distribution()(random_);
    if (volunteers && count_keys(client, period) == size_t{0}) write_group(client, period);
  }

 private:
  static constexpr size_t kGroupKeys = 32;
  static constexpr int kMaxPartialGroups = 16;
  static constexpr int64_t kRememberedPeriods = 60;
  static constexpr uint32_t kTtlSeconds = 30;  // also allows for clocks that differ

  static std::vector<std::string> group_of(int64_t period) {
    std::vector<std::string> keys;
    for (size_t i = 0; i < kGroupKeys; ++i)
      keys.push_back("ragfs-probe:" + std::to_string(period) + ":" + std::to_string(i));
    return keys;
  }

  // Returns nullopt if the request fails.
  static std::optional<size_t> count_keys(datasystem::KVClient& client, int64_t period) {
    std::vector<std::string> values;
    const datasystem::Status got = client.Get(group_of(period), values);
    if (got.GetCode() == datasystem::K_NOT_FOUND) return 0;
    if (!got.IsOk()) return std::nullopt;
    return static_cast<size_t>(std::ranges::count_if(values, [](const std::string& value) { return !value.empty(); }));
  }

  void judge(size_t found, int64_t period) {
    if (found == kGroupKeys) {
      // The writer may use our own worker, so one whole group does not outweigh many partial ones.
      partial_groups_ = partial_groups_ / 2;
    } else if (found > 0) {
      partial_groups_ = std::min(partial_groups_ + 1, kMaxPartialGroups);
      last_partial_period_ = period;
    }
  }

  void write_group(datasystem::KVClient& client, int64_t period) {
    datasystem::MSetParam param{};
    param.writeMode = datasystem::WriteMode::NONE_L2_CACHE;  // an eviction would leave a partial group
    param.ttlSecond = kTtlSeconds;
    std::vector<std::string> failed_keys;
    const std::vector<std::string> keys = group_of(period);
    const auto stored = client.MSet(keys, std::vector(kGroupKeys, datasystem::StringView("1")), failed_keys, param);
    if (!stored.IsOk() || !failed_keys.empty()) {  // a full worker may have stored a part
      failed_keys.clear();
      (void)client.Del(keys, failed_keys);
    }
    written_period_ = period;
  }

  std::atomic<int> partial_groups_{0};
  int64_t last_partial_period_ = 0;
  int64_t written_period_ = 0;
  std::minstd_rand random_{std::random_device()()};
};

}  // namespace ragfs::yuanrong
