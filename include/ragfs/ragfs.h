// Ragfs: the entry point for programs that embed RAGFS (docs/reference/cpp.md).
//
// Opens the configured mounts, with the cache and path locks in front of them, as one FileSystem. This header includes
// the whole public C++ API.
// Thread safety: fs() and warnings() may be called from any thread. close() and the destructor must not run
// concurrently with any other call, including calls on the FileSystem.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/provider.h"

namespace ragfs {

class Instance;

class Ragfs {
 public:
  // Reads a YAML configuration file (docs/reference/config.md) or OpenViking's ov.conf.
  // Errors: config, with one line for each problem.
  static Result<Config> read_config(const std::string& file);

  // Opens the mounts and the cache; copies `config`. To use your own provider, set `config.cache.custom_provider`.
  // Objects with the same cache namespace in one process share one cache, so their cache settings must agree.
  // Errors: config; with `failure_mode: strict`, also the error of a provider that cannot be reached.
  static Result<std::unique_ptr<Ragfs>> open(const Config& config);
  // Equivalent to read_config() followed by open().
  static Result<std::unique_ptr<Ragfs>> open_config_file(const std::string& file);

  // Calls close() with a deadline of one second and ignores its result.
  ~Ragfs();
  Ragfs(const Ragfs&) = delete;
  Ragfs& operator=(const Ragfs&) = delete;

  // The tree of all mounts. Owned by this object and valid until close().
  FileSystem& fs();
  // Problems that did not prevent the start, such as an unreachable provider in bypass mode.
  std::vector<std::string> warnings() const;

  // Waits until `deadline` for background work and records a clean shutdown, so that a persistent cache is still
  // valid at the next start. Later calls do nothing. After a recent S3 request without a reply, it then waits for up to
  // 12 s more, so that the request cannot undo a write of the next process.
  // Errors: those of the provider or the state directory. No file data is lost, but the next start may be cold.
  Result<void> close(Deadline deadline);

 private:
  explicit Ragfs(std::unique_ptr<Instance> instance);

  std::unique_ptr<Instance> instance_;
};

}  // namespace ragfs
