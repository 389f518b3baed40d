// ValueLimit: finds out whether the server accepts a large value, before the value is sent.
//
// Redis closes a connection whose command exceeds proto-max-bulk-len or client-query-buffer-limit. That would fail the
// other requests on the connection and look like an outage. Neither limit can be set below 1 MiB, so smaller values
// need no check. For a larger one, the limits are read with CONFIG GET. If an ACL or a proxy denies that, a probe is
// sent on a separate connection. A probe is a SET of the same size with an invalid option, which the server reads
// completely and then rejects. All servers of a client are assumed to have the same limits.
// Thread-safety: all methods may be called from any thread. No lock is held during I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/clients/redis/router.h"

namespace ragfs::redis {

class ValueLimit {
 public:
  // The server's query buffer holds more than the value: the rest of the command, and possibly the start of the next
  // commands on the connection. The margin leaves room for both.
  static constexpr size_t kMarginBytes = size_t{32} << 10;
  static constexpr size_t kAlwaysAcceptedBytes = (size_t{1} << 20) - kMarginBytes;

  struct Limit {
    size_t max_bytes = SIZE_MAX;
    std::string setting;  // the server's setting that causes it
  };

  ValueLimit(ClientContext& context, Router& router) : context_(context), router_(router) {}

  // Checks a value of `bytes` for `key`, which is in `slot`. Errors: too_large, which names the server's setting; those
  // of NodePool::run().
  Result<void> check(std::string_view key, uint16_t slot, size_t bytes, Deadline deadline) {
    return bytes <= kAlwaysAcceptedBytes ? Result<void>() : check_large(key, slot, bytes, deadline);
  }
  // Returns the lowest limit in the server's configuration, or nullopt if that cannot be read.
  Result<std::optional<Limit>> configured_limit(NodePool& pool, Deadline deadline) const;

 private:
  // Sizes up to `accepted_bytes` are accepted, and sizes above `limit.max_bytes` are rejected. A size in between needs
  // a probe. If the server's configuration can be read, the two bounds are equal.
  struct Knowledge {
    size_t accepted_bytes = kAlwaysAcceptedBytes;
    Limit limit;
    int64_t expires_ns = 0;  // the operator may change the settings at any time
  };

  Result<void> check_large(std::string_view key, uint16_t slot, size_t bytes, Deadline deadline);
  // Updates `known` from the server's configuration or from a probe, so that it either accepts or rejects `bytes`.
  Result<void> learn(NodePool& pool, std::string_view key, size_t bytes, Knowledge& known, Deadline deadline) const;

  ClientContext& context_;
  Router& router_;
  Mutex mutex_;
  Knowledge known_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::redis
