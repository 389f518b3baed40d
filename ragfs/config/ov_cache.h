// Reads the section `cache` of ov.conf, for translate_ov_conf().
//
// Up to OpenViking 0.5.5, that section describes one provider, with the keys `provider` and `params`. From 0.5.6 on,
// `cache.instances` names several such descriptions, and each service chooses one with its key `instance`. A "provider
// section" is the key of one description: "cache", or "cache.instances.NAME".
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/ov_values.h"
#include "ragfs/error.h"

namespace ragfs {

// The services that can keep their data in a provider.
enum class OvService : uint8_t { files, locks, coordination, queues, backups };

// A file with both forms has the old one, because only the releases before 0.5.6 accept it.
bool has_ov_instances(const JsonDocument& conf);

// Returns the provider that the provider section `section` names, without outer spaces, or else "".
std::string ov_provider_name(const JsonDocument& conf, const std::string& section);

// Returns the provider section that `service` uses, which may be missing from `conf`, or "" if it uses none.
std::string ov_provider_section(const JsonDocument& conf, OvService service);

// Returns the provider section that also holds the invalidation log, or "" if no service uses a provider. This is the
// section of the files, or else the first Redis in the order of OvService. All processes of a tree must choose alike.
std::string ov_main_provider_section(const JsonDocument& conf);

// Stores the settings of a provider section in `cache`, which must be that of the Config of `values`.
void read_ov_provider(const JsonDocument& conf, const std::string& section, OvValues& values, CacheConfig& cache);

// Returns the settings of a provider section, apart from any other configuration. Errors: config.
Result<CacheConfig> translate_ov_provider(const JsonDocument& conf, const std::string& section,
                                          const std::string& service_name);

// Returns the keys of `params` that OpenViking passes to the module for the provider redis.
std::vector<std::string> ov_redis_keys();

}  // namespace ragfs
