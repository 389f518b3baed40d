// Maps Mooncake Store error codes to engine statuses. mooncake_adapter.py has the same table.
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
  if (code <= -1000 && code >= -1011) return RAGFS_ENGINE_UNAVAILABLE;  // high-availability errors (etcd)
  switch (code) {
    case kNotFound:
    case -702:                             // INVALID_REPLICA
    case -703:                             // REPLICA_IS_NOT_READY
    case -707:                             // LEASE_EXPIRED
    case -710:                             // REPLICA_NOT_FOUND
    case -712:                             // REPLICA_IS_GONE
    case -1101:                            // FILE_OPEN_FAIL: the object's SSD copy is unreadable
    case -1102: return RAGFS_ENGINE_MISS;  // FILE_READ_FAIL
    case kNoSpace:
    case -10:                              // BUFFER_OVERFLOW
    case -1203:                            // KEYS_ULTRA_LIMIT
    case -1204:                            // NO_AVAILABLE_DISK
    case -1700: return RAGFS_ENGINE_FULL;  // TENANT_QUOTA_EXCEEDED
    case kBadParameters:
    case -400: return RAGFS_ENGINE_INVALID_ARGUMENT;  // INVALID_KEY
    case -901:                                        // RPC_TIMEOUT
    case -1600: return RAGFS_ENGINE_TIMEOUT;          // DFS_NETWORK_TIMEOUT
    case -101:                                        // SEGMENT_NOT_FOUND
    case -103:                                        // CLIENT_NOT_FOUND
    case -706:                                        // OBJECT_HAS_LEASE
    case -708:                                        // OBJECT_HAS_REPLICATION_TASK
    case -714:                                        // OBJECT_REPLICA_BUSY
    case -800:                                        // TRANSFER_FAIL
    case -900:                                        // RPC_FAIL
    case -903:                                        // RPC_INCOMPATIBLE
    case -1601: return RAGFS_ENGINE_UNAVAILABLE;      // DFS_SERVICE_UNAVAILABLE
    case -705: return RAGFS_ENGINE_EXISTS;            // OBJECT_ALREADY_EXISTS
    case -801: return RAGFS_ENGINE_INVALID_DATA;      // CHECKSUM_MISMATCH
    case -902:                                        // RPC_NOT_SUPPORTED
    case -1012: return RAGFS_ENGINE_NOT_SUPPORTED;    // NOT_SUPPORTED
    default: return RAGFS_ENGINE_INTERNAL;
  }
}

}  // namespace ragfs::mooncake
