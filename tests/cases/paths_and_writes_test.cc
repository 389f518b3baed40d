// Regression tests for bugs reported against OpenViking's file system.
#include <gtest/gtest.h>

#include <thread>

#include "tests/cases/stack_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class CaseA01 : public CachedStack {};
// Reported bug: bypass prefixes were matched against the mount-relative path, so a queue's size was cached as 0.
TEST_P(CaseA01, BypassPrefixesMatchAbsolutePath) {
  MountCacheConfig mount;
  mount.mount_path = "/local";
  mount.policy.bypass_prefixes = {"/queue", "/local/tmp"};
  open_stack({}, mount);
  put_in_backend("/tmp/size.md", "0");
  put_in_backend("/queue/size.md", "0");  // no prefix matches the absolute path /local/queue/size.md
  EXPECT_EQ(read("/tmp/size.md"), "0");
  EXPECT_EQ(read("/queue/size.md"), "0");
  put_in_backend("/tmp/size.md", "1");
  EXPECT_EQ(read("/tmp/size.md"), "1");
  EXPECT_EQ(list("/tmp"), "size.md");
  ASSERT_TRUE(write("/tmp/size.md", "2"));
  EXPECT_EQ(read("/tmp/size.md"), "2");
  for (const std::string& key : provider->keys()) {
    const std::string object = *provider->peek(key);
    const auto decoded = decode_envelope(object, true);
    ASSERT_TRUE(decoded);
    EXPECT_FALSE(decoded->info.path.starts_with("/tmp")) << decoded->info.path;
  }
  EXPECT_EQ(provider->keys().size(), 1U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA01, scripted_stacks(), stack_name);

class CaseA02 : public CachedStack {};
// Reported bug: a copy within a mount bypassed the cache and left a stale entry for the target.
TEST_P(CaseA02, CopyAndReplaceInvalidateTarget) {
  put_in_backend("/l/a", "new bytes");
  put_in_backend("/l/b", "old");
  put_in_backend("/l/c", "old");
  expect_read("/l/b", "old");
  expect_read("/l/c", "old");
  EXPECT_EQ(list("/l"), "a b c");
  ASSERT_TRUE(cached->copy(ctx, path_of("/l/a"), path_of("/l/b")));
  expect_read("/l/b", "new bytes");
  EXPECT_EQ(stat_size("/l/b"), "9");
  EXPECT_EQ(*cached->stat(ctx, path_of("/l/b")), *backend->stat(ctx, path_of("/l/b")));
  const auto entries = cached->read_dir(ctx, path_of("/l"));
  ASSERT_TRUE(entries);
  for (const FileInfo& entry : *entries) {
    const Path path = *Path::join(path_of("/l"), entry.name);
    EXPECT_EQ(entry, *backend->stat(ctx, path)) << entry.name;
  }
  ASSERT_TRUE(cached->replace(ctx, path_of("/l/b"), path_of("/l/c")));
  expect_read("/l/c", "new bytes");
  expect_read("/l/b", "ERROR not_found");
  EXPECT_EQ(list("/l"), "a c");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA02, all_stacks(), stack_name);

class CaseA04 : public CachedStack {
 protected:
  // Makes the backend's remove_all delete only `removed` and then fail, like an object store that denies some keys.
  void fail_remove_all_after(const std::vector<std::string>& removed) {
    hooked->set_before([this, removed](std::string_view operation, PathView) -> std::optional<Error> {
      if (operation != "remove_all") return std::nullopt;
      for (const std::string& path : removed) EXPECT_TRUE(hooked->remove(ctx, path_of(path)));
      return Error{ErrorCode::permission_denied, "/t/b"};
    });
  }
};
TEST_P(CaseA04, PartialRemovalLeavesNoStaleEntries) {
  for (const char* spelling : {"/t", "/t/", "/"}) {
    open_stack({}, {});
    for (const char* path : {"/t/a", "/t/b", "/t/c", "/tt/a"}) put_in_backend(path, path);
    for (const char* path : {"/t/a", "/t/b", "/t/c", "/tt/a"}) EXPECT_EQ(read(path), path);
    EXPECT_EQ(list("/t"), "a b c");
    fail_remove_all_after({"/t/a", "/t/c"});
    const auto removed = cached->remove_all(ctx, path_of(spelling));
    ASSERT_FALSE(removed);
    EXPECT_EQ(removed.error().code, ErrorCode::permission_denied);
    EXPECT_EQ(removed.error().message, "/t/b") << "the error names the path that could not be removed";
    hooked->set_before({});
    expect_read("/t/a", "ERROR not_found");
    expect_read("/t/b", "/t/b");
    expect_read("/t/c", "ERROR not_found");
    EXPECT_EQ(list("/t"), "b");
    const uint64_t before = hits();
    EXPECT_EQ(read("/tt/a"), "/tt/a");
    if (std::string_view(spelling) != "/") {
      EXPECT_EQ(hits(), before + 1) << "the sibling's entry is untouched";
    }
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA04, all_stacks(), stack_name);

class CaseA05 : public CachedStack {};
// Reported bug: every hit extended the TTL, so a polling reader never saw another replica's change.
TEST_P(CaseA05, HitsDoNotExtendTtl) {
  CacheCoreConfig config;
  config.default_ttl_ms = 60'000;
  open_stack(config, {}, clock);
  put_in_backend("/f", "old");
  EXPECT_EQ(read("/f"), "old");
  EXPECT_EQ(list("/"), "f");
  put_in_backend("/f", "rewritten elsewhere");
  for (int polls = 0; polls < 2; ++polls) {
    EXPECT_EQ(stat_size("/f"), "3");
    EXPECT_EQ(read("/f"), "old");
    clock.advance_ms(30'000);
  }
  EXPECT_EQ(stat_size("/f"), "19");
  EXPECT_EQ(read("/f"), "rewritten elsewhere");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA05, all_stacks(), stack_name);

class CaseA10Cached : public CachedStack {};
TEST_P(CaseA10Cached, FailedAppendKeepsContent) {
  ASSERT_TRUE(write("/f", "old"));
  EXPECT_EQ(read("/f"), "old");
  for (const ErrorCode code : {ErrorCode::timeout, ErrorCode::io, ErrorCode::network}) {
    fail_operation("write", code);
    EXPECT_EQ(kind_of(cached->write(ctx, path_of("/f"), "+", 0, WriteFlag::append)), kind_name(code));
    hooked->set_before({});
    expect_read("/f", "old");
  }
  // An append does not read the cache, so it is correct even if the cached contents are out of date.
  put_in_backend("/f", "changed externally");
  ASSERT_TRUE(cached->write(ctx, path_of("/f"), "+", 0, WriteFlag::append));
  expect_read("/f", "changed externally+");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA10Cached, all_stacks(), stack_name);

class CaseA17Cached : public CachedStack {};
TEST_P(CaseA17Cached, ConcurrentWritersToNewDirectorySucceed) {
  std::vector<std::jthread> threads;
  for (int i = 0; i < 32; ++i) {
    threads.emplace_back([this, i] {
      const Context thread_ctx;
      const Path path = path_of("/new/deep/path/f" + std::to_string(i));
      EXPECT_TRUE(cached->ensure_parent_dirs(thread_ctx, path, kDefaultDirMode));
      EXPECT_TRUE(cached->write(thread_ctx, path, "x", 0, WriteFlag::create));
      (void)cached->read_dir(thread_ctx, path_of("/new/deep/path"));
    });
  }
  threads.clear();
  const auto entries = cached->read_dir(ctx, path_of("/new/deep/path"));
  ASSERT_TRUE(entries);
  EXPECT_EQ(entries->size(), 32U);
  EXPECT_EQ(list("/"), "new");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA17Cached, all_stacks(), stack_name);

class CaseA23Cached : public CachedStack {};
TEST_P(CaseA23Cached, PreservesBinaryContent) {
  using namespace std::string_literals;
  const std::string contents[] = {"\xff\x00\x80\x61"s,        ""s, "\x00"s, "a"s, "\xed\xa0\x80"s,
                                  std::string(70'000, '\xfe')};
  for (const std::string& content : contents) {
    ASSERT_TRUE(write("/f", content));
    expect_read("/f", content);
    EXPECT_EQ(read_backend("/f"), content);
  }
  EXPECT_GT(hits(), 0U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA23Cached, all_stacks(), stack_name);

class CaseA26Cached : public CacheFixture {};
// The namespaces `a` and `a:b` must not share keys, even with the same provider, backend identity and paths.
TEST_F(CaseA26Cached, NamespacesAreIsolated) {
  CacheCoreConfig a;
  a.name_space = "a";
  open(a, {});
  CacheCoreConfig ab;
  ab.name_space = "a:b";
  auto other_core = std::make_shared<CacheCore>(ab, provider);
  CachedFileSystem other(backend, other_core, {});
  put_in_backend("/b/f", "one");
  EXPECT_EQ(read("/b/f"), "one");
  EXPECT_EQ(text_of(other.read(ctx, path_of("/b/f"), 0, 0)), "one");
  const std::vector<std::string> keys = provider->keys();
  ASSERT_EQ(keys.size(), 2U);
  ASSERT_TRUE(other.invalidate(ctx, path_of("/")));
  ASSERT_TRUE(other_core->invalidation_worker().sweep());
  const uint64_t before = hits();
  EXPECT_EQ(read("/b/f"), "one");
  EXPECT_EQ(hits(), before + 1) << "clearing one namespace must keep the other's entry";
}

class CaseA29 : public CachedStack {};
TEST_P(CaseA29, FailedReadIsNotCached) {
  put_in_backend("/f", std::string(10'000, 'x'));
  hooked->set_after([](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file") return std::nullopt;
    return Error{ErrorCode::timeout, std::string(path.text())};  // simulates a stalled response body
  });
  EXPECT_EQ(read("/f"), "ERROR timeout");
  hooked->set_after({});
  EXPECT_EQ(hits(), 0U);
  expect_read("/f", std::string(10'000, 'x'));
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA29, all_stacks(), stack_name);

class CaseA32Cached : public CachedStack {};
TEST_P(CaseA32Cached, UnicodeNormalizationFormsAreDistinctKeys) {
  const std::string nfc = "/\xc3\xa9";
  const std::string nfd = "/e\xcc\x81";
  const std::string raw = "/\xff";
  for (const std::string& path : {nfc, nfd, raw}) ASSERT_TRUE(write(path, path));
  for (const std::string& path : {nfc, nfd, raw}) expect_read(path, path);
  ASSERT_TRUE(cached->remove(ctx, path_of(nfc)));
  expect_read(nfc, "ERROR not_found");
  expect_read(nfd, nfd);
  expect_read(raw, raw);
  EXPECT_EQ(cached->read_dir(ctx, path_of("/"))->size(), 2U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA32Cached, all_stacks(), stack_name);

class CaseA38 : public CacheFixture {};
// The provider is down at startup, recovers, and fails again. The file system works throughout, and caching resumes
// automatically.
TEST_F(CaseA38, WorksWhileProviderFailsAndRecovers) {
  CacheCoreConfig config;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 2;
  provider->set_down(true);
  open_over(config, {});
  ASSERT_TRUE(write("/f", "one"));
  EXPECT_EQ(read("/f"), "one");
  EXPECT_EQ(list("/"), "f");
  provider->set_down(false);
  const Deadline deadline = Deadline::in_ms(10'000);
  while (hits() == 0 && !deadline.expired()) EXPECT_EQ(read("/f"), "one");
  EXPECT_GT(hits(), 0U);
  provider->set_down(true);
  ASSERT_TRUE(write("/f", "two"));
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(read("/absent"), "ERROR not_found");
  EXPECT_EQ(list("/"), "f");
}

class CaseA40Cached : public CachedStack {};
TEST_P(CaseA40Cached, CopyRacingWithRemovalLeavesNoStaleEntries) {
  put_in_backend("/source", "x");
  ASSERT_TRUE(mkdir("/t"));
  auto armed = PausePoints::arm("mutation.before_backend");
  std::jthread copier([this] { EXPECT_TRUE(cached->copy(ctx, path_of("/source"), path_of("/t/f"))); });
  ASSERT_TRUE(armed->wait_for_arrival());
  Context short_deadline;
  short_deadline.deadline = Deadline::in_ms(50);
  (void)cached->remove_all(short_deadline, path_of("/t"));
  armed->release();
  copier.join();
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/t")));
  expect_read("/t/f", "ERROR not_found");
  EXPECT_EQ(list("/t"), "ERROR not_found");
  EXPECT_EQ(list("/"), "source");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA40Cached, all_stacks(), stack_name);

class CaseA41Cached : public CachedStack {};
TEST_P(CaseA41Cached, CachesFilesOfZeroToFourBytes) {
  for (size_t size = 0; size <= 4; ++size) {
    const std::string content(size, '\x07');
    ASSERT_TRUE(write("/f", content));
    expect_read("/f", content);
    EXPECT_TRUE(core->flush());
    expect_read("/f", content);  // now cached by a fill instead of the write
    EXPECT_EQ(stat_size("/f"), std::to_string(size));
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseA41Cached, all_stacks(), stack_name);

}  // namespace
}  // namespace ragfs
