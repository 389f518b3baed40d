// ClientMounts: mount() and unmount() of the Python module, with the checks, warnings and errors of upstream RAGFS.
//
// The Instance builds the mounts.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "openviking/client/options.h"
#include "openviking/client/path_resolver.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::openviking {

class ClientMounts {
 public:
  ClientMounts(Instance& instance, const Options& options);

  // `parameters` must be an object.
  ClientResult<void> mount(const std::string& type, const std::string& path, const nlohmann::json& parameters);
  ClientResult<void> unmount(const std::string& path);
  // Path and type of each mount, sorted by path.
  std::vector<std::pair<std::string, std::string>> list() const;
  // Statistics of the mount that contains `path`, or of all mounts.
  ClientResult<std::vector<MountOperations>> stats(const std::optional<std::string>& path) const;
  // Invalidates the cached objects at and below `path`.
  ClientResult<void> invalidate(std::string_view path);

  // Whether new mounts are cached.
  bool caches() const { return caches_; }
  void stop_caching() { caches_ = false; }

 private:
  // Completes `config` from `parameters` and opens its backend.
  Result<OpenedMount> open(MountConfig& config, const nlohmann::json& parameters) const;
  ClientResult<void> attach(const OpenedMount& mount);

  Instance& instance_;
  const PathResolver resolver_;
  const bool encrypts_;
  const bool has_redis_;
  std::atomic<bool> caches_;
};

}  // namespace ragfs::openviking
