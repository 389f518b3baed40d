// Runs the provider contract on the embedded provider with a disk tier. The memory tier holds only 16 objects.
#include <filesystem>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/contract/provider_contract.h"

namespace ragfs::contract {
namespace {

struct Engine {
  Engine() {
    std::string name = testing::TempDir() + "disk_contract_XXXXXX";
    directory = ::mkdtemp(name.data());
  }
  ~Engine() { std::filesystem::remove_all(directory); }
  ManualClock clock;
  std::string directory;
};

ProviderCase disk_case() {
  return {.name = "embedded_disk",
          .make =
              [] {
                const auto engine = std::make_shared<Engine>();
                EmbeddedConfig config{.dram_bytes = 64 << 20, .max_object_bytes = 4 << 20, .clock = &engine->clock};
                config.max_objects = 16;
                config.disk = SecondTierConfig{.disks = {{.directory = engine->directory,
                                                          .capacity_bytes = uint64_t{256} << 20,
                                                          .bucket_bytes = 8 << 20,
                                                          .min_free_bytes = 0}},
                                               .flush_ms = 1,
                                               .read_timeout_ms = 20'000};
                return ProviderHarness{.engine = engine,
                                       .provider = EmbeddedProvider::create(config).value(),
                                       .advance_time = [engine](int64_t ms) { engine->clock.advance_ms(ms); }};
              },
          .faults = {},
          .max_miss_percent = 1};
}

RAGFS_PROVIDER_CONTRACT(EmbeddedDisk, disk_case());

}  // namespace
}  // namespace ragfs::contract
