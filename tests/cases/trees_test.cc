// Regression tests for large directories, interrupted reads and partial removals.
#include <gtest/gtest.h>

#include <set>

#include "tests/cases/stack_fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/faulty_files.h"

namespace ragfs {
namespace {

class ManyEntries : public CachedStack {
 protected:
  std::set<std::string> names(std::string_view path) {
    std::set<std::string> found;
    const auto entries = cached->read_dir(ctx, path_of(path));
    EXPECT_TRUE(entries) << path;
    if (!entries) return found;
    for (const FileInfo& entry : *entries)
      EXPECT_TRUE(found.insert(entry.name).second) << "listed twice: " << entry.name;
    return found;
  }
  // Creates a directory with `count` files and returns their names. Every tenth file is hidden.
  std::set<std::string> fill(const std::string& directory, int count) {
    std::set<std::string> created;
    EXPECT_TRUE(mkdir(directory));
    for (int i = 0; i < count; ++i) {
      const std::string name = (i % 10 == 0 ? ".hidden-" : "f-") + std::to_string(i);
      EXPECT_TRUE(cached->create(ctx, path_of(directory + "/" + name)));
      created.insert(name);
    }
    return created;
  }
};

class CaseA08Cached : public ManyEntries {};
// Reported bug: a move copied only the first 1,000 listed entries and then removed the source.
TEST_P(CaseA08Cached, LargeListingsAreComplete) {
  const std::vector<int> counts = GetParam().local ? std::vector{1'001} : std::vector{999, 1'000, 1'001, 2'500};
  for (const int count : counts) {  // tests/contract covers the other counts on localfs, without a cache
    SCOPED_TRACE(count);
    const std::set<std::string> created = fill("/from", count);
    for (int pass = 0; pass < 2; ++pass) EXPECT_EQ(names("/from"), created) << "cold, then from the cache";
    ASSERT_TRUE(cached->rename(ctx, path_of("/from"), path_of("/to")));
    for (int pass = 0; pass < 2; ++pass) EXPECT_EQ(names("/to"), created);
    EXPECT_EQ(list("/from"), "ERROR not_found");
    for (const std::string& name : created) {
      ASSERT_TRUE(cached->copy(ctx, path_of("/to/" + name), path_of("/copy/" + name)));
    }
    ASSERT_TRUE(cached->remove_all(ctx, path_of("/to")));
    EXPECT_EQ(list("/to"), "ERROR not_found");
    for (int pass = 0; pass < 2; ++pass) EXPECT_EQ(names("/copy"), created);
    expect_read("/copy/.hidden-0", "");
    ASSERT_TRUE(cached->remove_all(ctx, path_of("/copy")));
    expect_read("/copy/.hidden-0", "ERROR not_found");
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA08Cached, all_stacks(), stack_name);

class CaseD35Cached : public ManyEntries {};
// Operations on one file must not list its directory. Repeated misses try once, and the backend stops at a bound.
TEST_P(CaseD35Cached, SingleFileOperationsDoNotListDirectory) {
  (void)fill("/d", 20'000);
  for (const bool listed : {false, true}) {
    if (listed) {
      EXPECT_EQ(names("/d").size(), 20'000U);
    }
    hooked->forget_calls();
    ASSERT_TRUE(write("/d/new", "x"));
    EXPECT_EQ(stat_size("/d/new"), "1");
    expect_read("/d/new", "x");
    EXPECT_EQ(stat_size("/d/absent"), "ERROR not_found");
    ASSERT_TRUE(cached->rename(ctx, path_of("/d/new"), path_of("/d/newer")));
    ASSERT_TRUE(cached->remove(ctx, path_of("/d/newer")));
    EXPECT_EQ(hooked->calls("read_dir"), listed ? 1U : 0U) << "listed before: " << listed;
  }
  hooked->forget_calls();
  for (int i = 0; i < 100; ++i) EXPECT_EQ(stat_size("/d/absent"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_dir"), 0U);
  const auto listing = backend->read_dir(ctx, path_of("/d"), {.max_entries = 1'000});
  EXPECT_TRUE(!listing && listing.error().code == ErrorCode::too_large);
  EXPECT_EQ(names("/d").size(), 20'000U);
}
// ragfs/backends/local tests this case for localfs.
INSTANTIATE_TEST_SUITE_P(Stacks, CaseD35Cached,
                         ::testing::Values(StackKind{.local = false, .embedded = false},
                                           StackKind{.local = false, .embedded = true}),
                         stack_name);

class CaseD34Cached : public CachedStack {};
// Reported bug: an interrupted read left part of the file in the cache.
TEST_P(CaseD34Cached, InterruptedReadCachesNoPartialFile) {
  constexpr size_t kPieceBytes = 4'096;
  constexpr int kPieces = 100;
  FaultyFiles files;
  dir = std::make_unique<contract::TempDir>();
  LocalConfig config;
  config.root_dir = dir->path();
  backend = as_file_system(LocalBackend::open(config, files)).value();
  second.reset();
  open_over({}, {});
  second = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig{});
  std::string content;
  for (int piece = 0; piece < kPieces; ++piece)
    content += std::string(kPieceBytes, static_cast<char>('a' + piece % 26));
  put_in_backend("/f", content);
  for (const int percent : {10, 50, 99}) {
    EXPECT_TRUE(core->flush());
    files.add(FaultyFiles::Fault("pread").times(percent).at_most(kPieceBytes));
    files.add(FaultyFiles::Fault("pread", EIO));  // fails after the short reads above
    EXPECT_TRUE(read("/f") == "ERROR io") << percent;
    files.clear();
    EXPECT_EQ(stat_size("/f"), std::to_string(content.size()));
    expect_read("/f", content);
  }
  second.reset();
  cached.reset();
  backend.reset();  // must be destroyed before `files`
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseD34Cached, ::testing::Values(StackKind{.local = true, .embedded = false}),
                         stack_name);

class CaseA43 : public CachedStack {};
// Reported bug: files were removed although a secondary store still referenced them. Here the secondary store is the
// cache. In strict mode, a removal is rejected if the cache is known to be down, and fails if invalidation fails.
TEST_P(CaseA43, StrictRemovalFailsWhileProviderIsDownAndCanBeRetried) {
  CacheCoreConfig config;
  config.failure_mode = FailureMode::strict;
  config.guard.failures_to_open = 1;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 1;
  config.invalidation.retry_first_ms = 60'000;  // prevents background retries
  config.invalidation.retry_max_ms = 60'000;
  open_stack(config, {});
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/f", "kept"));
  ASSERT_TRUE(write("/d/g", "kept"));
  expect_read("/d/f", "kept");
  provider->set_down(true);
  EXPECT_EQ(kind_of(cached->remove(ctx, path_of("/d/f"))), "cache_not_updated")
      << "the removal was applied before invalidation failed";
  EXPECT_EQ(kind_of(cached->remove_all(ctx, path_of("/d"))), "unavailable") << "rejected before the files are touched";
  EXPECT_EQ(read_backend("/d/g"), "kept");
  expect_read("/d/f", "ERROR not_found");
  provider->set_down(false);
  const Deadline deadline = Deadline::in_ms(10'000);
  while (!cached->remove_all(ctx, path_of("/d")) && !deadline.expired()) {
  }
  expect_read("/d/g", "ERROR not_found");
  EXPECT_EQ(list("/"), "");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA43, scripted_stacks(), stack_name);

}  // namespace
}  // namespace ragfs
