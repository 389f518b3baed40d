// Channel: the transport to an engine, which runs either in a host process or in this process.
//
// A channel moves keys and bytes; the provider adds and checks integrity tags (value_tag.h). put_if_absent_tx stores
// all its items atomically if none of the keys exists. The arena is the memory that is shared with a host.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "plugins/host/wire.h"
#include "ragfs/bytes.h"
#include "ragfs/context.h"
#include "ragfs/providers/plugin/engine_config.h"
#include "ragfs/providers/plugin/engine_stats.h"

namespace ragfs::engine {

// One key of a call: the request fields, then the result fields.
struct ChannelItem {
  std::string_view key;
  std::array<std::string_view, 3> parts = {};  // put: the value is their concatenation
  uint64_t capacity = 0;                       // get: buffer size in bytes
  int64_t ttl_ms = 0;                          // put: time to live; 0 = no expiry
  bool preferred = false;                      // put: hint to evict this value last

  int32_t status = 0;       // a ragfs_engine_v1_status
  int32_t engine_code = 0;  // the error code of the engine's SDK; 0 = none
  uint64_t size = 0;        // get: length of the value, even if it did not fit
  Bytes value = {};         // get

  uint64_t put_bytes() const { return parts[0].size() + parts[1].size() + parts[2].size(); }
};

class Channel {
 public:
  virtual ~Channel() = default;

  // Runs get, put, erase or put_if_absent_tx and sets the result fields of each item. Returns the engine's last error
  // message, which may be empty. Errors: unavailable or timeout (the outcome of the items is unknown); too_large (an
  // atomic put does not fit into the arena).
  virtual Result<std::string> call(Op op, std::span<ChannelItem> items, Deadline deadline) = 0;
  virtual Result<void> health(Deadline deadline) = 0;
  virtual std::vector<std::string> warnings(Deadline deadline) = 0;
  // Waits for the first connection attempt to finish, or for the deadline. Errors: config if it failed permanently.
  virtual Result<void> wait_for_start(Deadline deadline) = 0;
  // The abilities reported at the first connection, or EngineConfig::assumed until then.
  virtual Abilities abilities() const = 0;
  virtual std::string engine_version() const = 0;  // name and version; "" until connected
  virtual void append_metrics(std::vector<ProviderMetric>& out) const = 0;
  // Errors: timeout; unavailable if the host exited with an error.
  virtual Result<void> close(Deadline deadline) = 0;
};

}  // namespace ragfs::engine
