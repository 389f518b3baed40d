#include "tools/stress/setting.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/support/as_file_system.h"
#include "tests/support/scripted/scripted_provider.h"
#include "tools/stress/restart_settings.h"
#include "tools/stress/scratch.h"
#include "tools/stress/shared_log.h"

namespace ragfs::stress {
namespace {

// File times are backdated by this much, because the cache does not trust the version of a recently modified file.
constexpr int64_t kAgeNs = 10'000'000'000;

class BackdatedClock final : public Clock {
 public:
  int64_t monotonic_ns() const override { return Clock::system().monotonic_ns(); }
  int64_t wall_ns() const override { return Clock::system().wall_ns() - kAgeNs; }
};

}  // namespace

const Clock& backdated_clock() {
  static const BackdatedClock clock;
  return clock;
}

namespace {

Result<std::shared_ptr<FileSystem>> open_memory() {
  RAGFS_ASSIGN_OR_RETURN(auto opened, as_file_system(MemBackend::open({}, backdated_clock())));
  return std::shared_ptr<FileSystem>(std::move(opened));
}

// Opens SQLite in a temporary directory that is removed with the file system.
Result<std::shared_ptr<FileSystem>> open_database() {
  RAGFS_ASSIGN_OR_RETURN(const auto scratch, ScratchDirectory::make());
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = scratch->path() + "/tree.db";
  auto opened = as_file_system(SqlBackend::open(config, backdated_clock()));
  RAGFS_RETURN_IF_ERROR(opened);
  return std::shared_ptr<FileSystem>(
      opened->release(), [directory = scratch](FileSystem* opened) { std::unique_ptr<FileSystem>(opened).reset(); });
}

Result<std::shared_ptr<CacheProvider>> scripted() { return std::make_shared<ScriptedProvider>(); }

// The capacity is small, so that entries are evicted constantly.
Result<std::shared_ptr<CacheProvider>> small_embedded() {
  EmbeddedConfig config;
  config.dram_bytes = uint64_t{1} << 20;
  config.max_objects = 500;
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<EmbeddedProvider> created, EmbeddedProvider::create(config));
  return std::shared_ptr<CacheProvider>(std::move(created));
}

// Adds a disk tier that admits every evicted entry, so that hits come from memory, the write queue and the disk.
Result<std::shared_ptr<CacheProvider>> small_embedded_with_disk() {
  RAGFS_ASSIGN_OR_RETURN(const auto scratch, ScratchDirectory::make());
  EmbeddedConfig config;
  config.dram_bytes = uint64_t{1} << 20;
  config.max_objects = 64;
  config.disk = SecondTierConfig{.disks = {{.directory = scratch->path(),
                                            .capacity_bytes = 2 << 20,
                                            .bucket_bytes = 256 << 10,
                                            .min_free_bytes = 0}},
                                 .promote_hits = 1,
                                 .flush_ms = 3};
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<EmbeddedProvider> created, EmbeddedProvider::create(config));
  return std::shared_ptr<CacheProvider>(created.release(), [directory = scratch](CacheProvider* provider) {
    std::unique_ptr<CacheProvider>(provider).reset();
  });
}

Result<std::shared_ptr<CacheProvider>> open_near_cache(uint64_t bytes) {
  if (bytes == 0) return std::shared_ptr<CacheProvider>();
  EmbeddedConfig config;
  config.dram_bytes = bytes;
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<EmbeddedProvider> created, EmbeddedProvider::create(config));
  return std::shared_ptr<CacheProvider>(std::move(created));
}

// Leaves only get, put and erase, as in a plain key-value server.
void remote_like(ProviderCapabilities& capabilities) {
  capabilities.zero_copy = false;
  capabilities.enumerates = false;
  capabilities.batch_get = false;
  capabilities.batch_put = false;
  capabilities.atomic_put = 0;
}

constexpr ProviderFaults kProviderFaults{
    .fail = 15'000, .lose_request = 10'000, .lose_response = 10'000, .delay_write = 15'000, .slow = 1'000};
constexpr BackendFaults kBackendFaults{.read_error = 3'000,
                                       .fail_before = 10'000,
                                       .fail_after = 10'000,
                                       .timeout_lost = 500,
                                       .timeout_delayed = 2'000,
                                       .slow = 1'000};

StressSetting base(std::string name) {
  StressSetting setting;
  setting.name = std::move(name);
  setting.provider = scripted;
  setting.provider_faults = kProviderFaults;
  setting.backend_faults = kBackendFaults;
  setting.core.guard.failures_to_open = 1'000'000;  // faults reach the protocol instead of opening the breaker
  setting.core.invalidation.retry_first_ms = 1;
  setting.core.invalidation.retry_max_ms = 20;
  return setting;
}

void add_remote_settings(std::vector<StressSetting>& settings) {
  StressSetting remote = base("remote-like");
  remote.limit_capabilities = remote_like;
  remote.core.default_ttl_ms = 300;
  settings.push_back(remote);

  // The backend never fails here, so any I/O error or timeout that reaches a caller is a violation.
  StressSetting provider_only = base("provider-faults-alone");
  provider_only.limit_capabilities = remote_like;
  provider_only.backend_faults = {.slow = 2'000};
  settings.push_back(provider_only);

  StressSetting near = base("near-tier");
  near.limit_capabilities = remote_like;
  near.near_bytes = uint64_t{64} << 20;
  settings.push_back(near);

  // Entries leave both tiers constantly, so that hits come from either.
  StressSetting small_near = remote;
  small_near.name = "small-near-tier";
  small_near.near_bytes = uint64_t{1} << 20;
  small_near.mount.revalidate_ms = 20;
  settings.push_back(small_near);

  StressSetting far = base("far-backend");
  far.backend_faults.recursive_listing = true;
  far.mount.cached_grep = true;
  settings.push_back(far);

  StressSetting resurrecting = base("resurrecting");
  resurrecting.limit_capabilities = remote_like;
  resurrecting.provider_faults.resurrect = 20'000;
  settings.push_back(resurrecting);

  // After the first long stall, calls run on other threads, and abandoned writes take effect after later ones.
  StressSetting abandoning = base("abandoned-calls");
  abandoning.limit_capabilities = remote_like;
  abandoning.provider_faults.slow = 3'000;
  abandoning.provider_faults.max_slow_us = 500'000;
  abandoning.core.guard.operation_timeout_ms = 400;
  abandoning.core.guard.concurrency = 64;
  abandoning.core.guard.abandon = Abandon::all;
  settings.push_back(abandoning);
}

StressSetting sqlfs_setting() {
  StressSetting setting = base("sqlfs");
  setting.backend = open_database;
  return setting;
}

void add_revalidating_settings(std::vector<StressSetting>& settings) {
  StressSetting revalidating = base("revalidating");
  revalidating.mount.revalidate_ms = 1;
  settings.push_back(revalidating);
  StressSetting by_listings = revalidating;  // listings carry the file versions
  by_listings.name = "revalidating-by-listings";
  by_listings.mount.revalidate_ms = 5;
  by_listings.backend_faults.recursive_listing = true;
  settings.push_back(by_listings);
  StressSetting exclusive = by_listings;
  exclusive.name = "exclusive";
  exclusive.mount.exclusive = true;
  settings.push_back(exclusive);
}

void add_in_process_settings(std::vector<StressSetting>& settings) {
  StressSetting embedded = base("embedded");
  embedded.provider = small_embedded;
  embedded.provider_faults = {};
  embedded.core.invalidation.sweep_interval_ms = 50;
  settings.push_back(embedded);

  StressSetting disk = embedded;
  disk.name = "embedded-disk";
  disk.provider = small_embedded_with_disk;
  settings.push_back(disk);

  StressSetting quiet = base("in-process-quiet");
  quiet.provider_faults = {.slow = 2'000};
  quiet.backend_faults = {.slow = 2'000};
  settings.push_back(quiet);

  settings.push_back(base("in-process-faulty"));
}

// Each node serves entries that the others have stored.
void add_multi_node_settings(std::vector<StressSetting>& settings) {
  StressSetting nodes = base("three-nodes");
  nodes.nodes = nodes.workload.mounts = 3;
  settings.push_back(nodes);

  StressSetting gaps = nodes;
  gaps.name = "three-nodes-with-gaps";
  gaps.log_trim_interval = 200;
  gaps.limit_capabilities = remote_like;
  gaps.near_bytes = uint64_t{1} << 20;
  gaps.provider_faults.resurrect = 20'000;
  gaps.mount.policy.negative_ttl_ms = 1'000;
  settings.push_back(gaps);

  // Most files consist of blocks, and the longer ones of several segments.
  for (StressSetting blocks : {nodes, gaps}) {
    blocks.name += "-in-blocks";
    blocks.mount.blocks.block_bytes = 16;
    blocks.mount.policy.max_file_size_bytes = blocks.mount.blocks.small_file_bytes();
    settings.push_back(blocks);
  }
}

std::vector<StressSetting> make_settings() {
  std::vector<StressSetting> settings;
  add_in_process_settings(settings);
  settings.push_back(sqlfs_setting());
  add_remote_settings(settings);

  // Prefetches as much as possible while directories are renamed and removed.
  StressSetting prefetching = base("prefetching");
  prefetching.provider = small_embedded;
  prefetching.core.prefetch.enabled = true;
  prefetching.core.prefetch.cooldown_ms = 1;
  prefetching.core.prefetch.busy_reads_per_second = 0;  // the workload would always count as busy
  settings.push_back(prefetching);
  StressSetting remote_prefetching = prefetching;
  remote_prefetching.name = "prefetching-near-tier";
  remote_prefetching.provider = scripted;
  remote_prefetching.limit_capabilities = remote_like;
  remote_prefetching.near_bytes = uint64_t{1} << 20;
  settings.push_back(remote_prefetching);

  StressSetting negative = base("negative-entries");
  negative.mount.policy.negative_ttl_ms = 1'000;
  negative.mount.policy.negative_names.clear();
  for (int i = 2; i < 20; ++i) negative.mount.policy.negative_names.push_back(fmt::format("f{}.md", i));
  negative.mount.policy.negative_names.emplace_back(".abstract.md");
  negative.workload.mutations_per_mille = 400;
  settings.push_back(negative);

  add_revalidating_settings(settings);
  add_multi_node_settings(settings);

  StressSetting small = base("small-tables");
  small.core.max_direct_reads = 2;
  small.core.inflight.max_flights = 3;
  small.core.invalidation.max_pending = 32;
  small.core.invalidation.sweep_interval_ms = 20;
  small.core.invalidation.sweep_records = 8;
  settings.push_back(small);

  StressSetting two = base("two-mounts-strict");
  two.workload.mounts = 2;
  two.core.failure_mode = FailureMode::strict;
  two.core.guard.failures_to_open = 50;
  two.core.guard.first_pause_ms = 1;
  two.core.guard.max_pause_ms = 5;
  settings.push_back(two);

  std::ranges::move(restart_settings(base("")), std::back_inserter(settings));
  return settings;
}

}  // namespace

const std::vector<StressSetting>& standard_settings() {
  static const std::vector<StressSetting> settings = make_settings();
  return settings;
}

Result<StressSetting> find_setting(std::string_view name) {
  std::vector<std::string> names;
  for (const StressSetting& setting : standard_settings()) {
    if (setting.name == name) return setting;
    names.push_back(setting.name);
  }
  return fail(ErrorCode::invalid_argument,
              fmt::format("--setting '{}' is unknown; expected one of {}", name, fmt::join(names, ", ")));
}

StressSetting setting_for_provider(std::shared_ptr<CacheProvider> provider) {
  StressSetting setting = base(std::string(provider->name()));
  if (!provider->capabilities().zero_copy) setting.near_bytes = uint64_t{1} << 20;
  if (provider->capabilities().zero_copy) setting.provider_faults = {};  // an in-process provider has no network faults
  setting.provider = [provider = std::move(provider)]() -> Result<std::shared_ptr<CacheProvider>> { return provider; };
  return setting;
}

StressSetting with_backend(StressSetting setting, std::function<Result<std::shared_ptr<FileSystem>>()> backend) {
  setting.backend = std::move(backend);
  setting.workload.cold_files = 60;
  setting.workload.mutations_per_mille = 100;
  setting.backend_faults.late_apply_bound_ms = 3'000;  // delayed mutations are slower too
  return setting;
}

Result<void> Stack::start_nodes(const StressSetting& setting) {
  for (uint32_t i = 0; i < setting.nodes; ++i) {
    RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<CacheProvider> near, open_near_cache(setting.near_bytes));
    cores_.push_back(std::make_shared<CacheCore>(setting.core, provider_, Clock::system(), std::move(near)));
  }
  MountCacheConfig mount = setting.mount;
  if (setting.nodes > 1) {
    mount.use.make_coordinator =
        std::bind_front(&SharedLog::join, std::make_shared<SharedLog>(setting.log_trim_interval));
  }
  for (uint32_t i = 0; i < setting.workload.mounts; ++i) {
    mounts_.push_back(std::make_shared<CachedFileSystem>(watched_, cores_[i % setting.nodes], mount));
  }
  return {};
}

Result<void> seed_files(const Oracle& oracle, const Layout& layout, FileSystem& backend) {
  const Context ctx;
  if (const auto entries = backend.read_dir(ctx, PathView()); entries && !entries->empty()) return {};
  for (const std::vector<size_t>* files : {&layout.hot_files(), &layout.cold_files()}) {
    for (const size_t index : *files) {
      const Path& path = oracle.path(index);
      RAGFS_RETURN_IF_ERROR(backend.ensure_parent_dirs(ctx, path, kDefaultDirMode));
      const auto written = backend.write(ctx, path, content_of(path.text(), index), 0, WriteFlag::create);
      RAGFS_RETURN_IF_ERROR(written);
    }
  }
  return {};
}

Result<std::unique_ptr<Stack>> Stack::build(const StressSetting& setting, uint64_t seed) {
  RAGFS_RETURN_IF_ERROR(setting.workload.validate());
  RAGFS_RETURN_IF_ERROR(setting.core.validate());
  RAGFS_RETURN_IF_ERROR(setting.mount.validate());
  auto stack = std::unique_ptr<Stack>(new Stack());
  stack->layout_ = std::make_unique<Layout>(setting.workload, stack->oracle_);
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<FileSystem> backend, setting.backend ? setting.backend() : open_memory());
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<CacheProvider> provider, setting.provider());

  RAGFS_RETURN_IF_ERROR(seed_files(stack->oracle_, *stack->layout_, *backend));
  ProviderCapabilities capabilities = provider->capabilities();
  if (setting.limit_capabilities) setting.limit_capabilities(capabilities);
  stack->watched_ = std::make_shared<WatchedFileSystem>(std::move(backend), stack->oracle_, setting.backend_faults,
                                                        mix64(seed ^ 0xb));
  stack->watched_->observe_all();
  stack->provider_ =
      std::make_shared<FaultyProvider>(std::move(provider), setting.provider_faults, capabilities, mix64(seed ^ 0xf));
  if (!setting.persistent_dir.empty()) stack->provider_->persist_delayed_writes(setting.persistent_dir + "/late");
  RAGFS_RETURN_IF_ERROR(stack->start_nodes(setting));
  return stack;
}

std::vector<FileSystem*> Stack::mounts() const {
  std::vector<FileSystem*> mounts;
  for (const auto& mount : mounts_) mounts.push_back(mount.get());
  return mounts;
}

uint64_t Stack::count(CacheCounter counter) const {
  uint64_t sum = 0;
  for (const auto& core : cores_) sum += core->counters().read(counter);
  for (const auto& mount : mounts_) sum += mount->count(counter);
  return sum;
}

void Stack::stop_faults() {
  watched_->set_faults_enabled(false);
  watched_->cancel_delayed();
  provider_->set_faults_enabled(false);
}

}  // namespace ragfs::stress
