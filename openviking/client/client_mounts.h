// ClientMounts: mount() and unmount() of the Python module, with the checks, warnings and errors of upstream RAGFS.
//
// This class converts arguments and errors. Instance::attach() builds the layers of a mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "openviking/client/options.h"
#include "openviking/client/path_resolver.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::openviking {

class ClientMounts {
 public:
  // `instance` and `options` must outlive this object. `changed` is called after each mount and unmount.
  ClientMounts(Instance& instance, const Options& options, std::function<void()> changed);

  using LogLines = std::vector<std::string>;
  // `parameters` must be an object. Returns a line that names the module, the cache provider and the consistency mode,
  // and any advice on path locks. A control backend has no lines.
  ClientResult<LogLines> mount(const std::string& type, const std::string& path, const nlohmann::json& parameters);
  ClientResult<void> unmount(const std::string& path);
  // Path and type of each mount, sorted by path.
  std::vector<std::pair<std::string, std::string>> list() const;
  // Statistics of the mount that contains `path`, or of all mounts.
  ClientResult<std::vector<MountOperations>> stats(const std::optional<std::string>& path) const;
  // Invalidates the cached objects at and below `path`.
  ClientResult<void> invalidate(std::string_view path);

  // Later mounts are not cached.
  void stop_caching() { caches_ = false; }

 private:
  // Completes `config` from `parameters` and opens its backend.
  Result<OpenedMount> open(MountConfig& config, const nlohmann::json& parameters) const;
  // Starts the cache if necessary, adds the mount to the Instance and logs its warnings. Returns the same as mount().
  ClientResult<LogLines> attach(OpenedMount& mount);

  Instance& instance_;
  const Options& options_;
  const std::function<void()> changed_;
  const PathResolver resolver_;
  const bool encrypts_;       // the client has keys, so all mounts except control backends are encrypted
  std::atomic<bool> caches_;  // new mounts request caching
  Mutex mutex_;
  std::unique_ptr<PeriodicTask> upgrade_task_ RAGFS_GUARDED_BY(mutex_);  // only /local has an upgrade period
};

}  // namespace ragfs::openviking
