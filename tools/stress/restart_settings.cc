#include "tools/stress/restart_settings.h"

#include <filesystem>
#include <utility>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/support/as_file_system.h"
#include "tools/stress/file_provider.h"

namespace ragfs::stress {
namespace {

Result<std::shared_ptr<FileSystem>> open_persistent_database(const std::string& dir) {
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = dir + "/tree.db";
  RAGFS_ASSIGN_OR_RETURN(auto opened, as_file_system(SqlBackend::open(config, backdated_clock())));
  return std::shared_ptr<FileSystem>(std::move(opened));
}

// The memory tier is small, so that a killed process also leaves entries on disk.
Result<std::shared_ptr<CacheProvider>> open_disk(const std::string& dir) {
  const std::string disk = dir + "/disk";
  std::error_code ignored;  // create() reports a missing directory
  std::filesystem::create_directories(disk, ignored);
  EmbeddedConfig config;
  config.dram_bytes = uint64_t{1} << 20;
  config.max_objects = 128;
  config.disk = SecondTierConfig{
      .disks = {{.directory = disk, .capacity_bytes = 8 << 20, .bucket_bytes = 256 << 10, .min_free_bytes = 0}},
      .promote_hits = 1,
      .flush_ms = 3};
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<EmbeddedProvider> created, EmbeddedProvider::create(config));
  return std::shared_ptr<CacheProvider>(std::move(created));
}

}  // namespace

Result<std::shared_ptr<FileSystem>> open_persistent_files(const std::string& dir) {
  LocalConfig config;
  config.durability = Durability::none;
  config.root_dir = dir + "/files";
  std::error_code ignored;  // open() reports a missing directory
  std::filesystem::create_directories(config.root_dir, ignored);
  RAGFS_ASSIGN_OR_RETURN(auto opened, as_file_system(LocalBackend::open(config)));
  return std::shared_ptr<FileSystem>(std::move(opened));
}

std::vector<StressSetting> restart_settings(const StressSetting& faulty) {
  StressSetting base = faulty;
  base.workload.cold_files = 200;  // each process reads all files twice
  // These backends are slow, so the bound on delayed calls is longer. Their paths bypass the cache for
  // that long, so delayed calls are made rare.
  base.backend_faults.late_apply_bound_ms = 500;
  base.backend_faults.timeout_delayed = 300;
  base.backend_faults.timeout_lost = 100;

  // The provider keeps every acknowledged write across a kill, and the backend's versions allow revalidation. There is
  // no near cache, which could hide the provider's entries.
  StressSetting server = base;
  server.name = "restarts";
  server.persistent =
      PersistentStorage{.provider = [](const std::string& dir) -> Result<std::shared_ptr<CacheProvider>> {
                          return std::make_shared<FileProvider>(dir + "/provider");
                        },
                        .backend = open_persistent_database};

  StressSetting disk = base;
  disk.name = "restarts-disk";
  disk.provider_faults = {};  // an in-process provider has no network faults
  disk.persistent = PersistentStorage{.provider = open_disk, .backend = open_persistent_files};
  return {server, disk};
}

}  // namespace ragfs::stress
