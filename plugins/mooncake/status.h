// Maps Mooncake Store error codes to engine statuses. mooncake_host.py has the same table.
//
// Thread safety: a pure function.
#pragma once

#include <cstdint>

#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::mooncake {

// The codes are the values of Mooncake's enum ErrorCode.
constexpr int64_t kNotFound = -704;
constexpr int64_t kNoSpace = -200;
constexpr int64_t kBadParameters = -600;

inline int32_t status_of(int64_t code) {
  if (code >= 0) return RAGFS_ENGINE_OK;
  if (code <= -1000 && code >= -1011) return RAGFS_ENGINE_UNAVAILABLE;
  switch (code) {
    case kNotFound:
    case -702:
    case -703:
    case -707:
    case -710:
    case -712:
    case -1101:
    case -1102: return RAGFS_ENGINE_MISS;
    case kNoSpace:
    case -10:
    case -1203:
    case -1700: return RAGFS_ENGINE_FULL;
    case kBadParameters:
    case -400: return RAGFS_ENGINE_INVALID_ARGUMENT;
    case -901:
    case -1600: return RAGFS_ENGINE_TIMEOUT;
    case -101:
    case -103:
    case -706:
    case -708:
    case -714:
    case -800:
    case -900:
    case -1601: return RAGFS_ENGINE_UNAVAILABLE;
    case -705: return RAGFS_ENGINE_EXISTS;
    case -801: return RAGFS_ENGINE_INVALID_DATA;
    case -1012: return RAGFS_ENGINE_NOT_SUPPORTED;
    default: return RAGFS_ENGINE_INTERNAL;
  }
}

}  // namespace ragfs::mooncake
