// Large files are cached in blocks. The blocks here have 4 KiB, so a segment has 64 KiB and a first request 128 KiB.
#include <fmt/format.h>

#include <atomic>

#include "ragfs/fs/file_reader.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/eventually.h"

namespace ragfs {
namespace {

class BlockReads : public HookedFixture {
 protected:
  static constexpr uint64_t kBlock = 4096;
  static constexpr uint64_t kSegment = 16 * kBlock;
  static constexpr uint64_t kSize = 10 * kSegment + 5;

  void SetUp() override {
    mount.blocks.block_bytes = kBlock;
    mount.policy.max_file_size_bytes = mount.blocks.small_file_bytes();
    open_hooked({}, mount);
    put_in_backend("/a/f", content);
  }
  static std::string random_text(uint32_t seed) {
    std::string text;
    for (uint64_t word = seed; text.size() < kSize;) {
      word = mix64(word);
      text.append(reinterpret_cast<const char*>(&word), sizeof word);
    }
    text.resize(kSize);
    return text;
  }
  // Since the previous call.
  uint64_t backend_reads() {
    const uint64_t reads = hooked->calls("read") + hooked->calls("read_file");
    hooked->forget_calls();
    return reads;
  }
  std::string part(uint64_t offset, uint64_t size) { return text_of(cached->read(ctx, file, offset, size)); }
  std::string stream(uint64_t chunk_bytes) {
    std::string text;
    for (FileReader reader(*cached, file);;) {
      const Result<Bytes> chunk = reader.next(ctx, chunk_bytes);
      if (!chunk || chunk->empty()) return text + text_of(chunk);
      text += chunk->view();
    }
  }

  MountCacheConfig mount;
  const PathView file = PathView::from_normal("/a/f");
  const std::string content = random_text(1);
  const std::string other = random_text(2);
};

TEST_F(BlockReads, EveryRangeIsRightAndThenCached) {
  for (const uint64_t offset : {0UL, 1UL, kBlock, 5 * kBlock - 1, 3 * kSegment - 1, kSize - 1, kSize, UINT64_MAX}) {
    for (const uint64_t size : {0UL, 1UL, kBlock, 3 * kSegment + 1, UINT64_MAX}) {
      const std::string expected = content.substr(std::min(offset, kSize), size == 0 ? kSize : size);
      open_over({}, mount);
      provider->wipe();
      EXPECT_TRUE(part(offset, size) == expected) << offset << " " << size;
      backend_reads();
      EXPECT_TRUE(part(offset, size) == expected) << offset << " " << size;
      EXPECT_EQ(backend_reads(), offset == UINT64_MAX ? 1U : 0U) << offset << " " << size;
    }
  }
}

TEST_F(BlockReads, AttributesAreNeverTakenForContent) {
  ASSERT_TRUE(read("/a/f") == content);
  EXPECT_FALSE(cached->try_read(ctx, file));
  EXPECT_TRUE(text_of(cached->read_many(ctx, {&file, 1}).front()) == content);
  EXPECT_EQ(stat_size("/a/f"), std::to_string(kSize));
  EXPECT_EQ(backend_reads(), 1U);
  VerifyReport report;
  ASSERT_TRUE(cached->verify(ctx, file, report));
  EXPECT_EQ(report.mismatches, 0U);
  put_in_backend("/a/f", other);
  ASSERT_TRUE(cached->verify(ctx, file, report));
  EXPECT_TRUE(read("/a/f") == other);
}

TEST_F(BlockReads, SplitReadSharesTheCachedBlocks) {
  ASSERT_TRUE(read("/a/f") == content);
  const FileContent first = cached->read_range(ctx, file, {.may_split = true}).value();
  const FileContent second = cached->read_range(ctx, file, {.may_split = true}).value();
  ASSERT_EQ(first.size_bytes(), kSize);
  EXPECT_TRUE(first.more.at(7).data() == second.more.at(7).data());
}

TEST_F(BlockReads, SegmentsAreFetchedInParallel) {
  cached.reset();
  hooked->mutable_traits().costs.background_requests = 8;
  cached = std::make_unique<CachedFileSystem>(hooked, core, mount);
  part(0, 1);
  std::atomic<int> running{0};
  hooked->set_before([&](std::string_view, PathView) {
    ++running;
    EXPECT_TRUE(eventually([&] { return running >= 4; }));
    return std::nullopt;
  });
  EXPECT_TRUE(read("/a/f") == content);
}

TEST_F(BlockReads, ConcurrentMissesShareOneRequest) {
  hooked->set_before([&](std::string_view, PathView) {
    EXPECT_TRUE(eventually([&] { return core->fills().file_flights().counts().followers == 3; }));
    return std::nullopt;
  });
  for (const uint64_t offset : {kSegment, 5 * kSegment}) {  // without and with the file's entry
    std::vector<std::jthread> readers;
    for (int i = 0; i < 4; ++i) readers.emplace_back([&] { EXPECT_EQ(part(offset, 9), content.substr(offset, 9)); });
    readers.clear();
    EXPECT_EQ(backend_reads(), 1U);
  }
}

TEST_F(BlockReads, SequentialReaderNeedsOneRequestPerSegment) {
  EXPECT_TRUE(stream(kBlock / 2) == content);
  EXPECT_EQ(backend_reads(), 12U);
  EXPECT_TRUE(stream(kBlock / 2) == content);
  EXPECT_EQ(backend_reads(), 0U);
}

TEST_F(BlockReads, OutsideChangeNeverMixesVersions) {
  const std::string version = cached->read_range(ctx, file, {.size = kSegment})->meta.version;
  put_in_backend("/a/f", other);
  EXPECT_TRUE(read("/a/f") == other);
  EXPECT_EQ(kind_of(cached->read_range(ctx, file, {.size = 1, .expected_version = version})), "stale_handle");
}

TEST_F(BlockReads, FileThatChangesAfterEveryRequestIsStillRead) {
  std::atomic<int> changes{0};
  hooked->set_after([&](std::string_view operation, PathView) {
    if (operation == "read") put_in_backend("/a/f", ++changes % 2 == 0 ? content : other);
    return std::nullopt;
  });
  const std::string text = part(0, kSize);
  EXPECT_TRUE(text == content || text == other);
  cached.reset();  // waits for the loads, which use the hook
}

TEST_F(BlockReads, ReusedVersionDoesNotReviveBlocks) {
  hooked->set_fixed_version("same");
  ASSERT_TRUE(read("/a/f") == content);
  const ScriptedProvider::State old_blocks = provider->snapshot();
  ASSERT_TRUE(write("/a/f", other));
  provider->restore(old_blocks);
  EXPECT_EQ(part(0, 9), other.substr(0, 9));
  EXPECT_EQ(part(kSegment, 9), other.substr(kSegment, 9));
}

TEST_F(BlockReads, RemovalAndPurgeDeleteBlocks) {
  ASSERT_TRUE(read("/a/f") == content);
  ASSERT_GT(provider->keys().size(), kSize / kBlock);
  ASSERT_TRUE(core->tiers().purge_account("a", Deadline::never()));
  EXPECT_EQ(provider->keys().size(), 0U);
  ASSERT_TRUE(read("/a/f") == content);
  ASSERT_TRUE(cached->remove(ctx, file));
  for (const std::string& key : provider->keys()) EXPECT_FALSE(key.starts_with("file:")) << key;
}

TEST_F(BlockReads, ProviderMayLimitDamageOrLoseValues) {
  provider->set_capabilities({.max_value_bytes = 3000});
  open_over({.guard = {.operation_timeout_ms = 60'000}}, mount);
  for (int pass = 0; pass < 2; ++pass) EXPECT_TRUE(read("/a/f") == content);
  EXPECT_EQ(backend_reads(), 1U);
  const std::string key = provider->keys().back();
  std::string damaged = *provider->peek(key);
  damaged.back() ^= 1;
  provider->poke(key, damaged);
  EXPECT_TRUE(read("/a/f") == content);
  EXPECT_EQ(backend_reads(), 1U);
  provider->set_down(true);
  EXPECT_TRUE(stream(3 * kSegment) == content);
}

TEST_F(BlockReads, StreamDoesNotEvictSmallFiles_TSANFULL) {
  EmbeddedConfig memory;
  memory.dram_bytes = 16 << 20;
  cached.reset();
  const CacheCoreConfig patient{.guard = {.operation_timeout_ms = 60'000}};
  core = std::make_shared<CacheCore>(patient, EmbeddedProvider::create(memory).value());
  cached =
      std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig{.blocks = {BlockConfig::kDefaultBlockBytes}});
  put_in_backend("/a/f", std::string(32 << 20, 'x'));
  constexpr int kFiles = 500;
  for (int i = 0; i < kFiles; ++i) put_in_backend(fmt::format("/a/{}", i), content.substr(0, 4096));
  const auto read_small_files = [&] {
    for (int i = 0; i < 3 * kFiles; ++i) read(fmt::format("/a/{}", i % kFiles));
  };
  read_small_files();
  for (const uint64_t chunk_bytes : {64 << 10, 8 << 20}) {
    ASSERT_EQ(stream(chunk_bytes).size(), 32U << 20);
    backend_reads();
    read_small_files();
    EXPECT_EQ(backend_reads(), 0U) << chunk_bytes;
  }
}

}  // namespace
}  // namespace ragfs
