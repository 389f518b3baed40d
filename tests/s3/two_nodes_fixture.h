// S3TwoNodes: fixture with two cached mounts of one S3 prefix, which share an invalidation log and a manual clock.
//
// Thread-safety: not thread-safe.
#pragma once

#include <future>

#include "ragfs/cache/cached_file_system.h"
#include "ragfs/coordination/ring_log.h"
#include "tests/s3/s3_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::s3_test {

class FixedLogSource final : public LogSource {
 public:
  explicit FixedLogSource(LogGrant grant) : grant_(std::move(grant)) {}
  Result<LogGrant> acquire(LogNeed, uint64_t, Deadline) override { return grant_; }

 private:
  const LogGrant grant_;
};

// `ours` and `theirs` are two nodes with one log. `fs` is another program.
class S3TwoNodes : public S3Test {
 protected:
  void SetUp() override {
    open();
    mount.revalidate_ms = 60'000;
    mount.has_markers = true;
    mount.use.make_coordinator = [this, grant = make_grant()](CoordinatorOptions options) {
      options.clock = lease_clock;
      return std::make_shared<Coordinator>(std::make_unique<FixedLogSource>(grant), std::move(options));
    };
    ours = open_node();
    theirs = open_node();
  }

  virtual LogGrant make_grant() { return {.epoch = 1, .mode = CoordinationMode::host, .log = private_ring()}; }
  virtual std::shared_ptr<CacheProvider> make_provider() = 0;
  std::unique_ptr<CachedFileSystem> open_node() {
    CacheCoreConfig coherence;
    coherence.guard.operation_timeout_ms = 10'000;
    auto core = std::make_shared<CacheCore>(coherence, make_provider(), clock);
    return std::make_unique<CachedFileSystem>(as_file_system(s3::S3Backend::open(config)).value(), std::move(core),
                                              mount);
  }
  void write(FileSystem& node, std::string_view path) {
    EXPECT_EQ(kind(node.write(ctx, P(path), "x", 0, WriteFlag::create)), "ok") << path;
  }
  std::string mkdir(std::string_view path) { return kind(ours->mkdir(ctx, P(path), kDefaultDirMode)); }
  std::string stat(std::string_view path) {
    const Result<FileInfo> info = ours->stat(ctx, P(path));
    return !info ? kind(info) : info->is_dir() ? "directory" : "file";
  }
  // Runs `first` up to the pause point, then `second`, and then the rest of `first`.
  template <typename First, typename Second>
  void interleave(std::string_view point, First first, Second second) {
    const auto pause = PausePoints::arm(point);
    const auto running = std::async(std::launch::async, first);
    EXPECT_TRUE(pause->wait_for_arrival());
    second();
    pause->release();
    running.wait();
  }

  ManualClock clock;
  const Clock* lease_clock = &boot_clock();  // for the next open_node()
  MountCacheConfig mount;
  std::unique_ptr<CachedFileSystem> ours;
  std::unique_ptr<CachedFileSystem> theirs;
};

}  // namespace ragfs::s3_test
