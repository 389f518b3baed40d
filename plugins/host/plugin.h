// Plugin: an engine plugin loaded into this process, with the one engine handle created from it.
//
// The library is never unloaded, because SDKs leave threads running. It is loaded with RTLD_DEEPBIND, because SDKs
// bundle their own versions of libraries that this program also uses.
// Thread safety: all methods except close() may be called from any thread. Nothing may be called after close().
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "plugins/host/wire.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine {

class Plugin {
 public:
  // Each option is "name=value". Errors: config (the file is not a compatible plugin, or an option is invalid);
  // unavailable or timeout (the engine cannot be reached; a retry may succeed).
  static Result<std::unique_ptr<Plugin>> open(const std::string& file, const std::vector<std::string>& options);
  ~Plugin() = default;  // without close(), the engine runs until the process exits
  Plugin(const Plugin&) = delete;
  Plugin& operator=(const Plugin&) = delete;

  // The plugin's function table, the engine instance, and the engine's features and limits (ragfs_engine_v1.h).
  const ragfs_engine_v1& table() const { return *table_; }
  ragfs_engine_v1_handle* handle() const { return handle_; }
  const ragfs_engine_v1_abilities& abilities() const { return abilities_; }

  // Runs get, put, erase or put_if_absent_tx (which stores all items or none) and sets the status of every item. All
  // but put_if_absent_tx are split into batches of max_batch_keys; batches that would start after the deadline get
  // TIMEOUT.
  void call(Op op, std::span<ragfs_engine_v1_item> items, Deadline deadline) const;
  // Returns a ragfs_engine_v1_status.
  int32_t health(Deadline deadline) const;
  // Describes the calling thread's last failure, or returns "".
  std::string last_error() const;
  // Returns at most 64 configuration warnings.
  std::vector<std::string> warnings() const;
  // Destroys the engine on a separate thread, which is abandoned at the deadline. No call may be running. The thread
  // does not use this object, so the object may be destroyed after a timeout. Errors: timeout.
  Result<void> close(Deadline deadline);

 private:
  Plugin(const ragfs_engine_v1* table, ragfs_engine_v1_handle* handle);

  const ragfs_engine_v1* const table_;
  ragfs_engine_v1_handle* const handle_;
  ragfs_engine_v1_abilities abilities_{};
};

}  // namespace ragfs::engine
