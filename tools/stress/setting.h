// StressSetting: which provider, which faults and which options of the cache a stress run works with; and Stack, all of
// it built.
//
// For: the runners, the tests and `ragfs-stress`. A setting is a value; later providers and backends add one
// of their own. Thread-safety: a Stack's parts are; building and destroying it belongs to one thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/recovery/recovery_manager.h"
#include "tools/stress/faulty_provider.h"
#include "tools/stress/oracle.h"
#include "tools/stress/watched_file_system.h"
#include "tools/stress/workload.h"

namespace ragfs::stress {

// What outlives the process, in a directory of the run's own: each process of it opens both again.
struct Lasting {
  std::function<Result<std::shared_ptr<CacheProvider>>(const std::string& dir)> provider;
  std::function<Result<std::shared_ptr<FileSystem>>(const std::string& dir)> backend;
};

struct StressSetting {
  std::string name;
  // The engine under the faults. Errors: the engine's own.
  std::function<Result<std::shared_ptr<CacheProvider>>()> provider;
  // The backend under the oracle, empty. Absent: memfs.
  std::function<Result<std::shared_ptr<FileSystem>>()> backend;
  // Changes what the provider says of itself (it can only be made less able). Absent: as it is.
  std::function<void(ProviderCapabilities&)> limit;
  uint64_t near_bytes = 0;  // of a near tier in front of the provider; 0 = none
  bool recovery = false;    // use a RecoveryManager, as a real process does
  // The run is many processes of a process, closed or killed (restarts.h). `provider` and `backend` are made from it.
  std::optional<Lasting> persistent;
  std::string kept_dir;  // of such a run: what one process leaves for the next; "" = nothing stays
  ProviderFaults provider_faults;
  BackendFaults backend_faults;
  CoherenceConfig domain;
  CachedMountConfig mount;
  WorkloadConfig workload;
};

// The system's, with a wall clock that is so far behind that a file is never taken for just changed.
const Clock& earlier_clock();

// The settings of ./test: embedded, scripted engines with and without each ability, small tables, negative entries, ...
const std::vector<StressSetting>& standard_settings();
// Errors: config, naming the settings there are.
Result<StressSetting> find_setting(std::string_view name);

// A setting over an engine that is there. What is out of process is failed, delayed and cut off as well.
// The setting has the engine's name.
StressSetting setting_for_provider(std::shared_ptr<CacheProvider> engine);

// `setting` over a backend whose calls take their time: each change is followed by looks at what it touched, so there
// are fewer files and changes.
StressSetting with_backend(StressSetting setting, std::function<Result<std::shared_ptr<FileSystem>>()> backend);

// Writes the files of the layout, unless an earlier process has left some.
Result<void> seed_files(const Oracle& oracle, const Layout& layout, FileSystem& backend);

class ScratchDirectory;

class Stack {
 public:
  // Errors: config, and those of the provider and the backend.
  static Result<std::unique_ptr<Stack>> build(const StressSetting& setting, uint64_t seed);
  ~Stack();

  Oracle& oracle() { return oracle_; }
  const Layout& layout() const { return *layout_; }
  WatchedFileSystem& backend() { return *watched_; }
  FaultyProvider& provider() { return *provider_; }
  CoherenceDomain& domain() { return *domain_; }
  // nullptr without one.
  RecoveryManager* recovery() { return recovery_.get(); }
  std::vector<FileSystem*> mounts() const;
  uint64_t count(CacheCounter counter) const;
  // Ends all faults. What the backend was late with has landed then; late writes of the provider may still come.
  void calm();

 private:
  Stack() = default;
  // Errors: those of the state directory.
  Result<DomainStart> start_recovery(const StressSetting& setting);
  Oracle oracle_;
  std::unique_ptr<Layout> layout_;
  std::shared_ptr<WatchedFileSystem> watched_;
  std::shared_ptr<FaultyProvider> provider_;
  std::shared_ptr<ScratchDirectory> scratch_;  // for the state of a process; nullptr = none
  std::unique_ptr<RecoveryManager> recovery_;  // outlives the domain
  std::shared_ptr<CoherenceDomain> domain_;
  std::vector<std::shared_ptr<CachedFileSystem>> mounts_;
};

}  // namespace ragfs::stress
