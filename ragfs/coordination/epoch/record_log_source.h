// The LogSource of a tree that several hosts can reach. It grants the log that the backend's epoch record names.
//
// Thread safety: the function may be called from any thread. The caller serializes all calls of the source.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>

#include "ragfs/coordination/epoch_store.h"
#include "ragfs/coordination/host/host_log_source.h"
#include "ragfs/coordination/log_source.h"

namespace ragfs {

struct RecordLogOptions {
  std::shared_ptr<EpochStore> store;
  HostTree tree;
  // Opens a Redis log, like open_redis_log(). The function is empty if no Redis is configured.
  std::function<Result<std::shared_ptr<InvalidationLog>>(std::string_view id, Deadline)> open_redis;
  // The read lease is the time for which a reader may serve hits after a poll of Redis. This is the length that this
  // node proposes for a new epoch. All nodes use the value in the epoch record.
  int64_t read_lease_ms = 10;
  // If true, the node uses its host's log in shared memory when the epoch record is missing and cannot be created.
  bool single_host = false;
  const Clock* clock = &boot_clock();
  // True for a process that runs a single command. It creates or changes the epoch record only if it writes.
  bool is_short_lived = false;
  // Receives a warning if other hosts will not learn of some writes. Each warning is passed only once. May be empty.
  std::function<void(std::string_view reason)> warn = {};
};

std::unique_ptr<LogSource> make_record_log_source(RecordLogOptions options);

}  // namespace ragfs
