// StressSetting: the provider, backend, faults and cache options of a stress run. Stack: the objects built from a
// setting.
//
// From top to bottom, a stack has CachedFileSystem mounts, one CacheCore per node, a FaultyProvider, and a
// WatchedFileSystem that reports to the Oracle.
// Thread safety: build and destroy a Stack on one thread. Its parts are thread-safe.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/cached_file_system.h"
#include "tools/stress/faulty_provider.h"
#include "tools/stress/oracle.h"
#include "tools/stress/watched_file_system.h"
#include "tools/stress/workload.h"

namespace ragfs::stress {

// Opens the storage that survives restarts. Each process of a restart test calls both functions with the same `dir`.
struct PersistentStorage {
  std::function<Result<std::shared_ptr<CacheProvider>>(const std::string& dir)> provider;
  std::function<Result<std::shared_ptr<FileSystem>>(const std::string& dir)> backend;
};

struct StressSetting {
  std::string name;
  // Opens the provider that FaultyProvider wraps.
  std::function<Result<std::shared_ptr<CacheProvider>>()> provider;
  // Opens the backend, which must be empty. The default is memfs.
  std::function<Result<std::shared_ptr<FileSystem>>()> backend;
  // Optional. Weakens the capabilities that the provider reports.
  std::function<void(ProviderCapabilities&)> limit_capabilities;
  uint64_t near_bytes = 0;  // size of the near cache; 0 = none
  uint32_t nodes = 1;  // the mounts are divided among this many nodes, which share a log, the provider and the backend
  uint64_t log_trim_interval = 0;  // see SharedLog
  // If set, the run is a restart test (restarts.h), which derives `provider` and `backend` from this.
  std::optional<PersistentStorage> persistent;
  std::string persistent_dir;  // the directory that the processes of a restart test share, or empty
  ProviderFaults provider_faults;
  BackendFaults backend_faults;
  CacheCoreConfig core;
  MountCacheConfig mount;
  WorkloadConfig workload;
};

// The system clock with its wall time set back by 10 s, so that a file never appears recently modified.
const Clock& backdated_clock();

// Returns the built-in settings, which ./test runs.
const std::vector<StressSetting>& standard_settings();
// Errors: invalid_argument, listing the known names.
Result<StressSetting> find_setting(std::string_view name);

// Returns a setting for an open provider, named after it. Provider faults and a near cache are enabled unless the
// provider is in-process.
StressSetting setting_for_provider(std::shared_ptr<CacheProvider> provider);

// Returns `setting` with another, slower backend. It uses fewer files and mutations, because the affected paths are
// read back after each mutation.
StressSetting with_backend(StressSetting setting, std::function<Result<std::shared_ptr<FileSystem>>()> backend);

// Writes the initial files of the layout. Does nothing if the backend is not empty, as after a restart.
Result<void> seed_files(const Oracle& oracle, const Layout& layout, FileSystem& backend);

class Stack {
 public:
  // Errors: config, and those of the provider and the backend.
  static Result<std::unique_ptr<Stack>> build(const StressSetting& setting, uint64_t seed);

  Oracle& oracle() { return oracle_; }
  const Layout& layout() const { return *layout_; }
  WatchedFileSystem& backend() { return *watched_; }
  FaultyProvider& provider() { return *provider_; }
  std::vector<FileSystem*> mounts() const;
  uint64_t count(CacheCounter counter) const;
  // Disables all faults and cancels delayed backend mutations. Delayed provider writes may still take effect.
  void stop_faults();

 private:
  Stack() = default;
  Result<void> start_nodes(const StressSetting& setting);

  Oracle oracle_;
  std::unique_ptr<Layout> layout_;
  std::shared_ptr<WatchedFileSystem> watched_;
  std::shared_ptr<FaultyProvider> provider_;
  std::vector<std::shared_ptr<CacheCore>> cores_;
  std::vector<std::shared_ptr<CachedFileSystem>> mounts_;
};

}  // namespace ragfs::stress
