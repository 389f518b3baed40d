// `verify_sample`: a sample of the hits is compared with the backend.
#include <gtest/gtest.h>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

class VerifySample : public HookedFixture {
 protected:
  void open_with(uint32_t one_in, CachedMountConfig mount = {}) {
    mount.verify_one_in = one_in;
    open_hooked({}, mount);
    put_in_backend("/d/f", "data");
    EXPECT_EQ(read("/d/f"), "data");
  }
  uint64_t sampled() const { return cached->count(CacheCounter::verify_sampled); }
  uint64_t mismatches() const { return cached->count(CacheCounter::verify_mismatch); }
};

TEST_F(VerifySample, IsOffByDefault) {
  open_with(0);
  for (int i = 0; i < 100; ++i) EXPECT_EQ(read("/d/f"), "data");
  EXPECT_EQ(sampled(), 0U);
  EXPECT_EQ(hooked->calls("read"), 0U);
}

TEST_F(VerifySample, ComparesOneHitInN) {
  open_with(10);
  for (int i = 0; i < 100; ++i) EXPECT_EQ(read("/d/f"), "data");
  EXPECT_EQ(sampled(), 10U);
  EXPECT_EQ(hooked->calls("read"), 10U);
  EXPECT_EQ(mismatches(), 0U);
}

TEST_F(VerifySample, MismatchIsCountedAndInvalidated) {
  open_with(1);
  put_in_backend("/d/f", "edited behind the cache");
  EXPECT_EQ(read("/d/f"), "edited behind the cache");
  EXPECT_EQ(mismatches(), 1U);
  EXPECT_EQ(read("/d/f"), "edited behind the cache");
  EXPECT_EQ(mismatches(), 1U);
  EXPECT_EQ(sampled(), 2U);
}

TEST_F(VerifySample, ReadFileIsSampledToo) {
  open_with(1);
  EXPECT_EQ(cached->read_file(ctx, path_of("/d/f")).value().meta.size, 4U);
  EXPECT_EQ(sampled(), 1U);
  put_in_backend("/d/f", "edited");
  const FileContent file = cached->read_file(ctx, path_of("/d/f")).value();
  EXPECT_EQ(file.data.str(), "edited");
  EXPECT_EQ(file.meta.size, 6U);
  EXPECT_EQ(mismatches(), 1U);
}

// A mutation between the hit and the backend read explains the difference.
TEST_F(VerifySample, ConcurrentMutationIsNotAMismatch) {
  open_with(1);
  bool once = true;
  hooked->set_before([&](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation == "read" && std::exchange(once, false)) {
      EXPECT_TRUE(write("/d/f", "written meanwhile"));
    }
    return std::nullopt;
  });
  (void)read("/d/f");
  EXPECT_EQ(sampled(), 1U);
  EXPECT_EQ(mismatches(), 0U);
  EXPECT_EQ(read("/d/f"), "written meanwhile");
}

TEST_F(VerifySample, NonBlockingReadDefersTheSample) {
  open_with(3);
  CachedMountConfig mount;
  mount.verify_one_in = 3;
  cached.reset();
  domain = std::make_shared<CoherenceDomain>(CoherenceConfig{},
                                             std::shared_ptr<CacheProvider>(*EmbeddedProvider::create({})));
  cached = std::make_shared<CachedFileSystem>(backend, domain, mount);
  EXPECT_EQ(read("/d/f"), "data");
  int nonblocking_hits = 0;
  for (int i = 0; i < 30; ++i) {
    if (cached->try_read(ctx, path_of("/d/f"))) {
      ++nonblocking_hits;
    } else {
      EXPECT_EQ(read("/d/f"), "data");
    }
  }
  EXPECT_GE(nonblocking_hits, 15);
  EXPECT_GE(sampled(), 7U);
}

TEST_F(VerifySample, SamplesMountsThatRevalidateByAge) {
  CachedMountConfig mount;
  mount.revalidate_ms = 60'000;
  open_with(1, mount);
  for (int i = 0; i < 5; ++i) EXPECT_EQ(read("/d/f"), "data");
  EXPECT_GE(sampled(), 4U);
}

}  // namespace
}  // namespace ragfs
