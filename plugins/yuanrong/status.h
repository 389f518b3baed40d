// Maps openYuanrong status codes to engine statuses.
//
// Thread safety: a pure function.
#pragma once

#include <cstdint>

#include "plugins/yuanrong/sdk.h"
#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::yuanrong {

inline int32_t status_of(datasystem::StatusCode code) {
  using enum datasystem::StatusCode;
  switch (code) {
    case K_OK: return RAGFS_ENGINE_OK;
    case K_NOT_FOUND:
    case K_NOT_FOUND_IN_L2CACHE:
    case K_WORKER_PULL_OBJECT_NOT_FOUND: return RAGFS_ENGINE_MISS;
    case K_INVALID:
    case K_OUT_OF_RANGE:
    case K_FILE_NAME_TOO_LONG: return RAGFS_ENGINE_INVALID_ARGUMENT;
    case K_NOT_SUPPORTED: return RAGFS_ENGINE_NOT_SUPPORTED;
    case K_DATA_INCONSISTENCY: return RAGFS_ENGINE_INVALID_DATA;
    case K_OC_KEY_ALREADY_EXIST: return RAGFS_ENGINE_EXISTS;
    case K_OUT_OF_MEMORY:
    case K_NO_SPACE:
    case K_FILE_LIMIT_REACHED:
    case K_LRU_HARD_LIMIT:
    case K_LRU_SOFT_LIMIT:
    case K_WRITE_BACK_QUEUE_FULL: return RAGFS_ENGINE_FULL;
    case K_WORKER_TIMEOUT:
    case K_MASTER_TIMEOUT:
    case K_RPC_DEADLINE_EXCEEDED:
    case K_URMA_WAIT_TIMEOUT:
    case K_FUTURE_TIMEOUT: return RAGFS_ENGINE_TIMEOUT;
#if RAGFS_YUANRONG_HAS_COORDINATOR
    case K_NO_AVAILABLE_WORKER:
    case K_NOT_OWNER:
    case K_METADATA_OWNER_UNAVAILABLE:
    case K_RPC_PEER_DEAD:
    case K_RPC_NETWORK_BLIP:
    case K_URMA_WORKER_UNAVAILABLE:
    case K_URMA_DATA_WORKER_UNAVAILABLE:
    case K_URMA_READ_SOURCE_DENIED:
#endif
    case K_NOT_READY:
    case K_NOT_AUTHORIZED:
    case K_INTERRUPTED:
    case K_NOT_LEADER_MASTER:
    case K_RECOVERY_IN_PROGRESS:
    case K_TRY_AGAIN:
    case K_SHUTTING_DOWN:
    case K_WORKER_ABNORMAL:
    case K_CLIENT_WORKER_DISCONNECT:
    case K_REPLICA_NOT_READY:
    case K_CLIENT_WORKER_VERSION_MISMATCH:
    case K_SERVER_FD_CLOSED:
    case K_RETRY_IF_LEAVING:
    case K_SCALE_DOWN:
    case K_SCALING:
    case K_RPC_CANCELLED:
    case K_RPC_UNAVAILABLE:
    case K_URMA_ERROR:
    case K_RDMA_ERROR:
    case K_URMA_NEED_CONNECT:
    case K_RDMA_NEED_CONNECT:
    case K_URMA_TRY_AGAIN:
    case K_URMA_CONNECT_FAILED:
    case K_BUFFER_DEPRECATED: return RAGFS_ENGINE_UNAVAILABLE;
    default: return RAGFS_ENGINE_INTERNAL;
  }
}

}  // namespace ragfs::yuanrong
