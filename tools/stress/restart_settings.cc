#include "tools/stress/restart_settings.h"

#include <filesystem>
#include <utility>

#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tools/stress/file_provider.h"

namespace ragfs::stress {
namespace {

Result<std::shared_ptr<FileSystem>> open_lasting_database(const std::string& dir) {
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = dir + "/tree.db";
  Result<std::unique_ptr<SqlFileSystem>> opened = SqlFileSystem::open(config);
  if (!opened) return std::unexpected(std::move(opened.error()));
  return std::shared_ptr<FileSystem>(*std::move(opened));
}

// Memory for a part of the objects, so that a killed process leaves some on the disk as well.
Result<std::shared_ptr<CacheProvider>> open_disk(const std::string& dir) {
  const std::string disk = dir + "/disk";
  std::error_code ignored;  // the provider says what is wrong
  std::filesystem::create_directories(disk, ignored);
  EmbeddedConfig config;
  config.dram_bytes = uint64_t{1} << 20;
  config.max_objects = 128;
  config.disk = SecondTierConfig{
      .disks = {{.directory = disk, .capacity_bytes = 8 << 20, .bucket_bytes = 256 << 10, .min_free_bytes = 0}},
      .admit_all = true,
      .promote_hits = 1,
      .flush_ms = 3};
  Result<std::unique_ptr<EmbeddedProvider>> made = EmbeddedProvider::create(config);
  if (!made) return std::unexpected(std::move(made.error()));
  return std::shared_ptr<CacheProvider>(*std::move(made));
}

}  // namespace

Result<std::shared_ptr<FileSystem>> open_persistent_files(const std::string& dir) {
  LocalConfig config;
  config.durability = Durability::none;
  config.root_dir = dir + "/files";
  std::error_code ignored;  // the file system says what is wrong
  std::filesystem::create_directories(config.root_dir, ignored);
  Result<std::unique_ptr<LocalFileSystem>> opened = LocalFileSystem::open(config);
  if (!opened) return std::unexpected(std::move(opened.error()));
  return std::shared_ptr<FileSystem>(*std::move(opened));
}

std::vector<StressSetting> lasting_settings(const StressSetting& faulty) {
  StressSetting base = faulty;
  base.workload.cold_files = 200;  // every process looks at all of them, twice
  // These backends take their time, so the promise is a longer one; a close waits for it, so few calls are late.
  base.backend_faults.late_apply_bound_ms = 500;
  base.backend_faults.timeout_delayed = 300;
  base.backend_faults.timeout_lost = 100;

  // The engine keeps all that it confirmed, whoever is killed; a version tells whether an object is still right. No
  // near tier hides what the engine has.
  StressSetting server = base;
  server.name = "restarts";
  server.persistent = Lasting{.provider = [](const std::string& dir) -> Result<std::shared_ptr<CacheProvider>> {
                                return std::make_shared<KeptProvider>(dir + "/engine");
                              },
                              .backend = open_lasting_database};

  StressSetting disk = base;
  disk.name = "restarts-disk";
  disk.provider_faults = {};  // it is in this process
  disk.persistent = Lasting{.provider = open_disk, .backend = open_persistent_files};
  return {server, disk};
}

}  // namespace ragfs::stress
