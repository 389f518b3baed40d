// The part of a cache provider's description that the configuration needs: its name, its keys and its default timeout.
// The rest is in its ProviderDescriptor (ragfs/runtime/setup/provider_descriptor.h), because this layer must not depend
// on the providers. The build fails if a provider has only one of the two parts.
//
// Thread-safety: immutable.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "ragfs/config.h"

namespace ragfs {

struct Field;

struct ProviderSettings {
  std::string_view name;            // the value of the key `provider`
  Field (*section)() = nullptr;     // the provider's own keys, in a section with the provider's name
  int64_t default_timeout_ms = 50;  // of one call
  bool stores_entries = true;
};

Field embedded_section();
Field redis_section();
Field mooncake_section();
Field yuanrong_section();
Field dynamic_section();

// A call to an engine passes through up to three other processes, each of which may have to wait for a CPU.
inline constexpr int64_t kEngineCallTimeoutMs = 500;

inline constexpr std::array kProviderSettings{
    ProviderSettings{.name = "embedded", .section = embedded_section},
    ProviderSettings{.name = "redis", .section = redis_section, .default_timeout_ms = 20},
    ProviderSettings{.name = "mooncake", .section = mooncake_section, .default_timeout_ms = kEngineCallTimeoutMs},
    ProviderSettings{.name = "yuanrong", .section = yuanrong_section, .default_timeout_ms = kEngineCallTimeoutMs},
    ProviderSettings{.name = "dynamic", .section = dynamic_section},
    ProviderSettings{.name = "disabled", .stores_entries = false},
};

// Returns the defaults, with an empty name, if no provider is called `name`.
constexpr ProviderSettings provider_settings(std::string_view name) {
  for (const ProviderSettings& settings : kProviderSettings) {
    if (settings.name == name) return settings;
  }
  return {};
}

// Of OpenViking's providers, only this one is a server that our Redis client can reach. The other is a library.
inline bool is_redis_server(const CacheConfig& cache) { return cache.provider == "redis"; }

inline bool enables_cache(const CacheConfig& cache) {
  return cache.enabled && provider_settings(cache.provider).stores_entries;
}

}  // namespace ragfs
