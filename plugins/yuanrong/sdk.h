// Includes openYuanrong's SDK, and tells its two generations apart. They share neither an ABI nor a protocol.
//
// With 0.8, the workers register in etcd and speak ZeroMQ. With 0.10, they register at openYuanrong's own coordinator
// and speak bRPC, and the SDK has no transactions.
//
// Thread safety: only a macro.
#pragma once

#include <datasystem/kv_client.h>

#if __has_include(<datasystem/utils/coordinator_discovery.h>)
#define RAGFS_YUANRONG_HAS_COORDINATOR 1
#else
#define RAGFS_YUANRONG_HAS_COORDINATOR 0
#endif
