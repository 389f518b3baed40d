// Helpers shared by the Redis provider tests: configurations, and sample keys and values.
// Thread-safety: the functions keep no state.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "ragfs/providers/redis/redis_provider.h"
#include "tests/redis/redis_server.h"
#include "tests/support/eventually.h"

namespace ragfs::redis_test {

using redis::Endpoint;
using redis::RedisConfig;
using redis::RedisProvider;

inline Deadline soon() { return Deadline::in_ms(20'000); }

// Upper bound for a call with a short deadline. It allows for a loaded machine, and is below kLongConnectMs, which
// a call that ignores its deadline would wait for.
inline constexpr int64_t kLateMs = 15'000;
// A provider's destructor waits for its connection attempt, so a test must first remove the obstacle.
inline constexpr int64_t kLongConnectMs = 30'000;
// For tests that wait until a connection attempt has timed out.
inline constexpr int64_t kShortConnectMs = 2'000;

inline RedisConfig config_for(const std::string& endpoint, int64_t connect_timeout_ms = 10'000) {
  RedisConfig config;
  config.endpoints = {*Endpoint::parse(endpoint)};
  config.key_prefix = "t";
  config.connect_timeout_ms = connect_timeout_ms;
  return config;
}

inline std::unique_ptr<RedisProvider> provider_for(RedisConfig config) {
  auto created = RedisProvider::create(std::move(config));
  EXPECT_TRUE(created) << created.error().text();
  return *std::move(created);
}

inline CacheKey key_of(int i) { return CacheKey("file:n:a:" + std::to_string(i)); }
inline std::string value_of(int i) {
  return "value " + std::to_string(i) + std::string(static_cast<size_t>(i % 50), 'x');
}

inline Result<void> put(CacheProvider& provider, int i, Deadline deadline = soon()) {
  const std::string value = value_of(i);
  return provider.put(key_of(i), {.header = "", .payload = value}, {}, deadline);
}

// Returns the value, "(absent)", or "error: " and the message.
inline std::string describe(const GetResult& got) {
  if (!got) return "error: " + got.error().text();
  return got->has_value() ? (*got)->str() : "(absent)";
}

}  // namespace ragfs::redis_test
