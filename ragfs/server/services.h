// Services: the state that the handlers and connections of one server share.
// Thread-safety: every member is immutable or thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/admin/control_socket.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/index_guard.h"
#include "ragfs/server/files/handle_table.h"
#include "ragfs/server/http/http_counters.h"
#include "ragfs/server/http/socket_owner.h"
#include "ragfs/server/limits/connection_table.h"
#include "ragfs/server/limits/memory_budget.h"
#include "ragfs/server/limits/spool_budget.h"
#include "ragfs/server/limits/worker_pool.h"

namespace ragfs::server {

// The settings that a reload can change, other than files.
struct LiveSettings {
  explicit LiveSettings(const ServerConfig& config) { set(config); }
  void set(const ServerConfig& config) {
    read_only = config.read_only;
    allow_local_mounts = config.allow_local_mounts;
    idle_timeout_ms = config.idle_timeout_ms;
    request_timeout_ms = config.request_timeout_ms;
  }

  std::atomic<bool> read_only;
  std::atomic<bool> allow_local_mounts;
  std::atomic<int64_t> idle_timeout_ms;
  std::atomic<int64_t> request_timeout_ms;
};

struct Services {
  Services(Instance& served_instance, const ServerConfig& server, std::string program_version)
      : instance(served_instance),
        config(server),
        version(std::move(program_version)),
        error_log(served_instance.log()),
        handles(static_cast<size_t>(server.max_handles)),
        pool(static_cast<size_t>(server.worker_threads), static_cast<size_t>(server.queue_limit)) {}

  FileSystem& fs() { return instance.fs(); }
  IndexGuard index_guard() const { return {instance, accepted_risk}; }

  Instance& instance;
  const ServerConfig config;  // as at the start; `live` has the current value of a reloadable setting
  LiveSettings live{config};
  const std::string version;
  const std::vector<uid_t> admitted_users = own_users();  // if the server has no tokens
  IndexRisk accepted_risk = IndexRisk::none;              // set before the first request
  // Receives the original message of an error that was redacted in the reply (redaction.h).
  const std::shared_ptr<Log> error_log;
  HttpCounters counters;
  LatencyHistogram file_latency;  // of the requests that read or write files, so that monitoring does not affect it
  const Admin admin{instance, &file_latency};
  std::unique_ptr<ControlSocket> control;  // set before the first request; may be null
  ConnectionTable connections{config, counters.buffered_bytes};
  SpoolBudget spools{config.max_spooled_bytes};
  // Separate, so that a queue's server that hangs does not delay files.
  MemoryBudget file_memory{config.max_buffered_bytes};
  MemoryBudget queue_memory{config.max_buffered_bytes};
  HandleTable handles;
  WorkerPool pool;
  std::atomic<bool> draining{false};       // the server is shutting down and rejects new requests
  std::atomic<int> streaming_searches{0};  // streaming greps in progress
  std::atomic<int> large_chunks{0};        // see LargeChunkPermit
};

}  // namespace ragfs::server
