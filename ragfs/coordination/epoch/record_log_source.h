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
  // As open_redis_log(). Empty if no Redis is configured.
  std::function<Result<std::shared_ptr<InvalidationLog>>(std::string_view id, Deadline)> open_redis;
  int64_t read_lease_ms = 10;  // proposed by this node; the record's value counts
  bool single_host = false;    // use the ring if the record is missing and cannot be created
  const Clock* clock = &boot_clock();
  bool is_short_lived = false;  // a single command, which leaves the record alone unless it writes
  // Receives, once each, the reasons for which other hosts do not learn of writes. May be empty.
  std::function<void(std::string_view reason)> warn = {};
};

std::unique_ptr<LogSource> make_record_log_source(RecordLogOptions options);

}  // namespace ragfs
