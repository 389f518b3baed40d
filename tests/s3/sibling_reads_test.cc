// With the default triggers, the files of a listed S3 directory are prefetched while they are read in turn.
#include <fmt/format.h>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/s3/two_nodes_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3SiblingReads : public S3TwoNodes {
 protected:
  static constexpr int kFiles = 12;

  std::shared_ptr<CacheProvider> make_provider() override {
    EmbeddedConfig embedded;
    embedded.dram_bytes = 16 << 20;
    return EmbeddedProvider::create(embedded).value();
  }
  void SetUp() override {
    S3TwoNodes::SetUp();
    CacheCoreConfig coherence;
    coherence.guard.operation_timeout_ms = 10'000;
    coherence.prefetch = {.enabled = true, .defaults_only = true, .max_objects = 4, .busy_reads_per_second = 0};
    core_ = std::make_shared<CacheCore>(coherence, make_provider(), clock);
    ours = std::make_unique<CachedFileSystem>(as_file_system(s3::S3Backend::open(config)).value(), core_, mount);
    for (int i = 0; i < kFiles; ++i) {
      for (const char* dir : {"/a", "/b"}) put(file(dir, i), file(dir, i));
    }
  }
  static std::string file(std::string_view dir, int number) { return fmt::format("{}/{:02}", dir, number); }
  // Also waits for the prefetches that the read has started.
  void read(std::string_view dir, int number) {
    const std::string path = file(dir, number);
    EXPECT_EQ(ours->read_file(ctx, P(path)).value().data.view(), path);
    ASSERT_TRUE(core_->prefetch_executor()->wait_until_idle(Deadline::in_ms(60'000)));
  }

  void list(const std::string& dir) {
    EXPECT_TRUE(ours->read_dir(ctx, P(dir)));
    ASSERT_TRUE(core_->prefetch_executor()->wait_until_idle(Deadline::in_ms(60'000)));
  }

 private:
  std::shared_ptr<CacheCore> core_;
};

TEST_F(S3SiblingReads, ArePrefetchedOnceInEitherDirection) {
  ASSERT_TRUE(ours->read_dir(ctx, P("/a")));
  ASSERT_TRUE(ours->read_dir(ctx, P("/b")));
  const uint64_t requests = count_requests([&] {
    for (int i = 0; i < kFiles; ++i) read("/a", i);
    for (int i = kFiles; i-- > 0;) read("/b", i);
  });
  EXPECT_EQ(requests, 2U * kFiles);
  EXPECT_EQ(ours->count(CacheCounter::file_miss), 4U) << "three in the first directory, and one in the next";
}

TEST_F(S3SiblingReads, ContinueInTheNextDirectoryIfThatWasListed) {
  for (const char* dir : {"/", "/a", "/b"}) list(dir);
  const uint64_t requests = count_requests([&] {
    for (const char* dir : {"/a", "/b"}) {
      for (int i = 0; i < kFiles; ++i) read(dir, i);
    }
  });
  EXPECT_EQ(requests, 2U * kFiles);
  EXPECT_EQ(ours->count(CacheCounter::file_miss), 3U);
}

TEST_F(S3SiblingReads, ListingsArePrefetchedWhileTheSubdirectoriesAreListedInTurn) {
  for (int i = 0; i < kFiles; ++i) put(file("/c", i) + "/f", "text");
  list("/c");
  const uint64_t misses = ours->count(CacheCounter::directory_miss);
  for (int i = 0; i < kFiles; ++i) list(file("/c", i));
  EXPECT_EQ(ours->count(CacheCounter::directory_miss) - misses, 3U);
}

TEST_F(S3SiblingReads, AreNotPrefetchedForOccasionalReadsOrWithoutAListing) {
  ASSERT_TRUE(ours->read_dir(ctx, P("/a")));
  const uint64_t requests = count_requests([&] {
    for (int i = 0; i < 4; ++i) read("/b", i);
    for (int i = 0; i < 4; ++i, clock.advance_ms(2'000)) read("/a", i);
  });
  EXPECT_EQ(requests, 8U);
}

}  // namespace
}  // namespace ragfs::s3_test
