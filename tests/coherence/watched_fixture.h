// WatchedFixture: a CacheFixture whose backend mutations can be made to fail or to take effect after a timeout.
//
// Thread-safety: as CacheFixture.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "tests/coherence/fixture.h"
#include "tests/support/hooks/pause_points.h"
#include "tools/stress/watched_file_system.h"

namespace ragfs {

class WatchedFixture : public CacheFixture {
 protected:
  // For tests that advance a ManualClock past the bound.
  static constexpr int64_t kLateBoundMs = 500;

  using Fault = stress::WatchedFileSystem::Fault;

  // Starts over with an empty backend and provider. Timed-out calls take effect only when the test applies them.
  void open_watched(CacheCoreConfig config, MountCacheConfig mount, int64_t late_apply_bound_ms = 60'000,
                    const Clock& clock = Clock::system()) {
    close_watched();
    open({}, {});
    open_watched_over(std::move(config), std::move(mount), late_apply_bound_ms, clock);
  }
  void open_watched_over(CacheCoreConfig config, MountCacheConfig mount, int64_t late_apply_bound_ms = 60'000,
                         const Clock& clock = Clock::system()) {
    close_watched();
    stress::BackendFaults faults;
    faults.manual_delay = true;
    faults.late_apply_bound_ms = late_apply_bound_ms;
    faults.read_error = 1'000'000;
    watched = std::make_shared<stress::WatchedFileSystem>(backend, oracle, faults, 1);
    watched->set_faults_enabled(false);
    core = std::make_shared<CacheCore>(with_long_timeout(std::move(config)), provider, clock, near);
    cached = std::make_shared<CachedFileSystem>(watched, core, mount);
  }
  void close_watched() {
    cached.reset();
    core.reset();
    watched.reset();
  }
  void TearDown() override {
    PausePoints::clear();
    close_watched();
  }

  static MountCacheConfig with_negative(std::string name) {
    MountCacheConfig mount;
    mount.policy.negative_names = {std::move(name)};
    mount.policy.negative_ttl_ms = 1'000;
    return mount;
  }
  bool append(std::string_view path, std::string_view data) { return write(path, data, WriteFlag::append); }
  CacheKey key_of(std::string_view path, ObjectKind kind) {
    const Path at = path_of(path);
    return core->tiers().key(CachePath(cached->identity(), at), kind);
  }
  // Makes the next delete of this file's entry fail, and blocks the retries until the result is destroyed.
  std::unique_ptr<PausePoints::Armed> fail_next_erase(std::string_view path) {
    provider->add_rule({.op = ScriptedProvider::Op::erase,
                        .key_prefix = std::string(key_of(path, ObjectKind::file).text()),
                        .action = ScriptedProvider::Action::fail,
                        .times = 1});
    return PausePoints::arm("invalidation.before_erase", 1'000);
  }

  stress::Oracle oracle;
  std::shared_ptr<stress::WatchedFileSystem> watched;
};

}  // namespace ragfs
