// Upper limits of the settings that an ov.conf can also contain. A RAGFS configuration with a larger value is rejected.
// OpenViking has no such limits, so a larger value from it is reduced with a warning.
//
// Thread-safety: constants.
#pragma once

#include <cstdint>

namespace ragfs {

inline constexpr int64_t kMaxCachedFileBytes = int64_t{1} << 30;
inline constexpr int64_t kMaxCacheTtlSeconds = 315'360'000;  // ten years
inline constexpr int64_t kMaxProviderTimeoutMs = 60'000;
inline constexpr int64_t kMaxRedisPoolSize = 1024;

}  // namespace ragfs
