// Scans: a cached object store in simulated time. A page has 10 keys here instead of 1,000.
//
// Thread-safety: the scheduler runs one thread at a time.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <functional>
#include <random>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/deterministic_scheduler.h"
#include "tools/stress/emulated_key_lister.h"

namespace ragfs {

// A memfs with the listings of an object store. It counts the reads of the thread that created it.
class ScannedStore final : public FileSystemWrapper {
 public:
  ScannedStore() : FileSystemWrapper(as_file_system(MemBackend::open({})).value()), traits_(inner_->traits()) {
    traits_.guarantees.listings_include_versions = true;
    traits_.costs = {.call = CallCost::round_trip, .background_requests = 8, .lists_subtrees = true};
    traits_.directories = DirectoryModel::prefixes;
  }
  const FileSystemTraits& traits() const override { return traits_; }
  bool proves_content(std::string_view, std::string_view) const override { return has_content_hashes; }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    if (!range.is_not_directory) ++reads_without_hint;
    return counted().read_range(ctx, path, range);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override { return counted().stat(ctx, path); }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    ++version_checks;
    if (version_delay_ms > 0) {
      auto& scheduler = static_cast<DeterministicScheduler&>(*Scheduler::current());
      (void)scheduler.wait_for(this, scheduler.monotonic_ns() + version_delay_ms * kNsPerMs);
    }
    return counted().version(ctx, path);
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    auto entries = counted().read_dir(ctx, path, options);
    ++listings;
    if (fails_listings) return fail(ErrorCode::network, "reset");
    if (!entries) return entries;
    for (FileInfo& entry : *entries) {
      if (entry.is_dir()) {
        entry = {.name = entry.name, .mode = kDefaultDirMode, .kind = FileKind::directory};
      } else {
        entry.version_hash = hash64(inner_->version(ctx, Path::join(path, entry.name).value()).value());
      }
    }
    return entries;
  }

  size_t waits = 0;
  size_t listings = 0;        // of all threads
  size_t version_checks = 0;  // likewise
  int64_t version_delay_ms = 0;
  size_t reads_without_hint = 0;  // in S3, each of these costs a listing if the file is missing
  bool fails_listings = false;
  bool has_content_hashes = true;

 private:
  FileSystem& counted() {
    waits += std::this_thread::get_id() == reader_ ? 1 : 0;
    return *inner_;
  }
  FileSystemTraits traits_;
  const std::thread::id reader_ = std::this_thread::get_id();
};

class SlowKeyLister final : public EmulatedKeyLister {
 public:
  using EmulatedKeyLister::EmulatedKeyLister;
  Result<KeyPage> list_keys(const Context& ctx, const std::string& after) override {
    Result<KeyPage> page = EmulatedKeyLister::list_keys(ctx, after);
    auto& scheduler = static_cast<DeterministicScheduler&>(*Scheduler::current());
    (void)scheduler.wait_for(this, scheduler.monotonic_ns() + 115 * kNsPerMs);
    if (on_page) on_page(page);
    return page;
  }
  bool is_throttled() const override { return throttles; }

  std::function<void(Result<KeyPage>&)> on_page;
  bool throttles = false;
};

class Scans : public ::testing::Test {
 protected:
  static Path file(size_t n) {
    return Path::parse(fmt::format("/r/g{:02}/d{}/f{}", n / 50, n / 5 % 10, n % 5)).value();
  }
  static Path at(std::string_view text) { return Path::parse(text).value(); }

  void put(FileSystem& fs, const Path& path, std::string_view data) {
    ASSERT_TRUE(fs.ensure_parent_dirs(ctx, path, kDefaultDirMode));
    ASSERT_TRUE(fs.write(ctx, path, data, 0, WriteFlag::create));
  }
  void create_tree(size_t files) {
    for (size_t n = 0; n < files; ++n) put(*store, file(n), "old");
    restart();
  }
  void restart() {
    cached.reset();
    core = std::make_shared<CacheCore>(core_config, provider);
    cached = mount();
  }
  std::unique_ptr<CachedFileSystem> mount() {
    config.revalidate_ms = 60'000;
    config.key_lister = lister;
    config.scan_requests_per_minute = requests_per_minute;
    return std::make_unique<CachedFileSystem>(store, core, config);
  }
  void sleep_ms(int64_t ms) { (void)scheduler.wait_for(this, scheduler.monotonic_ns() + ms * kNsPerMs); }
  std::string content(size_t n) { return cached->read(ctx, file(n), 0, 0).value().str(); }
  uint64_t requests() const { return cached->count(CacheCounter::scan_requests); }

  // These return the number of backend calls that the reads waited for.
  size_t read_files(size_t from, size_t to, size_t step = 1) {
    store->waits = 0;
    for (size_t n = from; n < to; n += step) content(n);
    return store->waits;
  }
  size_t read_twice_a_second(size_t from, size_t to, int seconds) {
    store->waits = 0;
    for (int i = 0; i < 2 * seconds; ++i, sleep_ms(500)) content(from + random() % (to - from));
    return store->waits;
  }
  size_t walk_all() {
    store->waits = 0;
    EXPECT_TRUE(cached->tree(ctx, PathView(), {}));
    return store->waits;
  }

  DeterministicScheduler scheduler{1};
  const Context ctx;
  std::mt19937 random{1};
  const std::shared_ptr<ScannedStore> store = std::make_shared<ScannedStore>();
  const std::shared_ptr<SlowKeyLister> lister = std::make_shared<SlowKeyLister>(store, 10);
  const std::shared_ptr<CacheProvider> provider = EmbeddedProvider::create(EmbeddedConfig()).value();
  int64_t requests_per_minute = 600;
  CacheCoreConfig core_config;
  MountCacheConfig config;
  std::shared_ptr<CacheCore> core;
  std::unique_ptr<CachedFileSystem> cached;
};

}  // namespace ragfs
