// RecoveryFixture: starts and ends runs of the cache over one in-memory backend and one scripted provider.
//
// Destroying a WriterRun without close() simulates a crash. The monitor's intervals are ten minutes, so tests call
// check_now(). For real process exits, see instance_fixture.h.
// Thread-safety: not thread-safe.
#pragma once

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "ragfs/backends/mem/mem_file_system.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/recovery/recovery_manager.h"
#include "tests/support/scripted/scripted_provider.h"

namespace ragfs {

struct RunOptions {
  RecoveryConfig recovery;
  CoherenceConfig domain;
  CachedMountConfig mount;
  const Clock* clock = &Clock::system();
};

// One run: a RecoveryManager, its domain and one mount.
class WriterRun {
 public:
  WriterRun(const RunOptions& options, const std::shared_ptr<FileSystem>& backend,
            const std::shared_ptr<CacheProvider>& provider) {
    CachedMountConfig mount = options.mount;
    mount.enabled = mount.enabled && !options.recovery.off;
    recovery = std::make_unique<RecoveryManager>(options.recovery, provider, PosixFiles::system(), *options.clock);
    if (mount.enabled && !mount.use.process_local) {
      const Result<LockKind> kind = recovery->lock_backend({hash64(backend->traits().identity), {}});
      if (!kind) lock_error = kind.error().message;
      if (!kind) mount.enabled = false;
      if (kind && *kind == LockKind::shared) mount.use.shared = true;
    }
    domain = std::make_shared<CoherenceDomain>(options.domain, provider, *options.clock, recovery->start());
    fs = std::make_shared<CachedFileSystem>(backend, domain, mount);
    recovery->attach(*domain);
  }
  ~WriterRun() { end(); }
  WriterRun(const WriterRun&) = delete;
  WriterRun& operator=(const WriterRun&) = delete;

  // Simulates a crash unless close() was called.
  void end() {
    fs.reset();
    if (recovery) recovery->stop_thread();
    domain.reset();
    recovery.reset();
  }
  bool close(int64_t timeout_ms = 20'000) {
    const Result<bool> written = recovery->close(Deadline::in_ms(timeout_ms));
    return written && *written;
  }

  std::string read(std::string_view path) {
    const Result<Bytes> got = fs->read(ctx, *Path::parse(path), 0, 0);
    return got ? got->str() : "ERROR " + std::string(kind_name(got.error().code));
  }
  std::string write(std::string_view path, std::string_view data) {
    const auto done = fs->write(ctx, *Path::parse(path), data, 0, WriteFlag::create);
    return done ? "ok" : std::string(kind_name(done.error().code));
  }
  std::string remove(std::string_view path) {
    const auto done = fs->remove(ctx, *Path::parse(path));
    return done ? "ok" : std::string(kind_name(done.error().code));
  }
  // Reads `path` and returns true for a cache hit.
  bool hits(std::string_view path) {
    const uint64_t before = fs->count(CacheCounter::file_hit);
    (void)read(path);
    return fs->count(CacheCounter::file_hit) > before;
  }
  RecoveryStage stage() const { return recovery->report().stage; }
  bool warm() const { return recovery->report().warm; }

  Context ctx;
  std::unique_ptr<RecoveryManager> recovery;
  std::shared_ptr<CoherenceDomain> domain;
  std::shared_ptr<CachedFileSystem> fs;
  std::string lock_error;  // empty if the backend was locked
};

class RecoveryFixture : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string name = ::testing::TempDir() + "recovery-XXXXXX";
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    root = name;
    reset_environment();
  }
  void TearDown() override {
    PausePoints::clear();
    std::filesystem::remove_all(root);
  }
  // Replaces the backend, the provider and the state directory with empty ones.
  void reset_environment() {
    auto memory = MemFileSystem::open({});
    ASSERT_TRUE(memory);
    backend = std::shared_ptr<FileSystem>(*std::move(memory));
    provider = std::make_shared<ScriptedProvider>();
    options = RunOptions();
    options.recovery.state_dir = root + "/state" + std::to_string(++environments);
    options.recovery.pointer_check_ms = 600'000;
    options.recovery.retry_ms = 600'000;
    options.recovery.call_timeout_ms = 2'000;
    // A version check would hide epoch bugs, so only the tests of revalidation enable it.
    options.domain.verify_inherited = false;
    options.domain.sweep_interval_ms = 0;
    options.domain.retry_first_ms = 5;
  }
  std::unique_ptr<WriterRun> begin() { return std::make_unique<WriterRun>(options, backend, provider); }
  std::unique_ptr<WriterRun> begin_off() {
    RunOptions off = options;
    off.recovery.off = true;
    return std::make_unique<WriterRun>(off, backend, provider);
  }
  void remote_provider() {
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    capabilities.zero_copy = false;
    capabilities.enumerates = false;
    provider->set_capabilities(capabilities);
  }

  void put_in_backend(std::string_view path, std::string_view data) {
    const Path target = *Path::parse(path);
    ASSERT_TRUE(backend->ensure_parent_dirs(ctx, target, kDefaultDirMode));
    ASSERT_TRUE(backend->write(ctx, target, data, 0, WriteFlag::create));
  }
  std::string backend_content(std::string_view path) {
    const Result<Bytes> got = backend->read(ctx, *Path::parse(path), 0, 0);
    return got ? got->str() : "ERROR " + std::string(kind_name(got.error().code));
  }
  bool stale(WriterRun& run, std::string_view path) { return run.read(path) != backend_content(path); }
  // Starts a run, reads `path`, and shuts down cleanly.
  void read_and_close(std::string_view path) {
    auto run = begin();
    (void)run->read(path);
    ASSERT_TRUE(run->close());
  }

  Context ctx;
  std::string root;
  int environments = 0;
  RunOptions options;
  std::shared_ptr<FileSystem> backend;
  std::shared_ptr<ScriptedProvider> provider;
};

}  // namespace ragfs
