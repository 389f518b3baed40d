// Several writers (docs/design.md, section 3.9): clients in one process, separate processes, and children of fork().
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fstream>

#include "tests/recovery/instance_fixture.h"

namespace ragfs {
namespace {

using Clients = InstanceFixture;

size_t entries_of(const std::string& directory) {
  return static_cast<size_t>(std::distance(std::filesystem::directory_iterator(directory), {}));
}

TEST_F(Clients, InOneProcessSeeEachOthersWrites) {
  auto one = open(config());
  auto other = open(config());
  auto without = open(config("      enabled: false\n"));
  ASSERT_TRUE(one && other && without);
  EXPECT_TRUE(without->warnings().empty());
  int round = 0;
  for (Instance* writer : {one.get(), other.get(), without.get(), one.get()}) {
    for (Instance* reader : {one.get(), other.get(), without.get()}) (void)read(*reader, "/f");
    const std::string text = "round " + std::to_string(round++);
    EXPECT_EQ(write(*writer, "/f", text), "");
    for (Instance* reader : {one.get(), other.get(), without.get()}) EXPECT_EQ(read(*reader, "/f"), text);
  }
  EXPECT_TRUE(close(*one));
  EXPECT_TRUE(hits(*other, "/f")) << "the cache stays open until the last client closes";
  EXPECT_EQ(write(*other, "/f", "after"), "");
  EXPECT_EQ(read(*without, "/f"), "after");
}

// The two mounts use different cache keys for the same file, so neither is cached while both exist.
TEST_F(Clients, WithNestedRootsSeeEachOthersWrites) {
  std::filesystem::create_directories(root + "/files/sub/deep");
  const auto listed = [](Instance& instance, std::string_view path) {
    const auto entries = instance.fs().read_dir(Context(), *Path::parse(path));
    return entries ? entries->size() : 0;
  };
  for (const bool inner_first : {false, true}) {
    put("sub/f", "old");
    shown = inner_first ? "/sub" : "";
    auto first = open(config());
    shown = inner_first ? "" : "/sub";
    ASSERT_TRUE(first);
    const std::string in_first = inner_first ? "/f" : "/sub/f";
    const std::string in_second = inner_first ? "/sub/f" : "/f";
    EXPECT_EQ(read(*first, in_first), "old");
    EXPECT_TRUE(hits(*first, in_first));
    {
      auto second = open(config());
      ASSERT_TRUE(second);
      ASSERT_EQ(second->warnings().size(), 1U);
      EXPECT_NE(second->warnings()[0].find("overlaps a mount of another client"), std::string::npos)
          << second->warnings()[0];
      for (int round = 0; round < 3; ++round) {
        const std::string text = std::to_string(round);
        EXPECT_EQ(write(round == 1 ? *first : *second, round == 1 ? in_first : in_second, text), "");
        for (int again = 0; again < 2; ++again) {
          EXPECT_EQ(read(*first, in_first), text);
          EXPECT_EQ(read(*second, in_second), text);
        }
      }
      EXPECT_EQ(write(*second, inner_first ? "/sub/new" : "/new", "x"), "");
      EXPECT_EQ(listed(*first, inner_first ? "/" : "/sub"), 3U);
      EXPECT_TRUE(close(*second));
    }
    EXPECT_EQ(read(*first, in_first), "2") << "the earlier entry must be invalid";
    EXPECT_TRUE(hits(*first, in_first)) << "caching resumes after the other client closes";
    std::filesystem::remove(root + "/files/sub/new");
  }
}

// A file is cached through an inner mount, and changed through an outer one while the inner one is unmounted.
TEST_F(Clients, RemountedDirectorySeesWritesMadeThroughItsParent) {
  std::filesystem::create_directories(root + "/files/sub");
  put("sub/f", "old");
  const auto inner_reads = [&] {
    shown = "/sub";
    auto inner = open(config());
    shown = "";
    (void)read(*inner, "/f");
    return read(*inner, "/f");
  };
  shown = "/other";
  std::filesystem::create_directories(root + "/files/other");
  auto keeps_the_cache = open(config());
  shown = "";
  ASSERT_TRUE(keeps_the_cache);
  EXPECT_EQ(inner_reads(), "old");
  {
    auto outer = open(config());
    EXPECT_EQ(write(*outer, "/sub/f", "new"), "");
  }
  EXPECT_EQ(inner_reads(), "new");
}

TEST_F(Clients, SecondProcessWithANestedRootIsReadOnly) {
  std::filesystem::create_directories(root + "/files/sub");
  put("sub/f", "old");
  for (const bool inner_first : {false, true}) {
    shown = inner_first ? "/sub" : "";
    const Config of_first = config();
    Child first([&](Child& self) {
      auto instance = open(of_first);
      const std::string path = inner_first ? "/f" : "/sub/f";
      const bool good = instance && read(*instance, path) == backend_content("sub/f") && hits(*instance, path);
      self.notify_parent();
      self.wait_for_parent();
      return good && read(*instance, path) == backend_content("sub/f") && close(*instance) ? 0 : 1;
    });
    ASSERT_TRUE(first.wait_for_notification());
    shown = inner_first ? "" : "/sub";
    for (const char* cache : {"", "      enabled: false\n"}) {
      auto second = open(config(cache));
      ASSERT_TRUE(second);
      const std::string lock_error = write(*second, inner_first ? "/sub/f" : "/f", "behind its back");
      EXPECT_NE(lock_error.find("pid " + std::to_string(first.pid())), std::string::npos) << lock_error;
    }
    first.resume();
    EXPECT_EQ(first.wait(), 0);
  }
}

TEST_F(Clients, ChildOfAnUncachedProcessMayWrite) {
  Child newcomer([&](Child& self) {  // fork before any thread starts
    self.wait_for_parent();
    auto late = open(config());
    const bool warned = late && late->warnings().size() == 1 &&
                        late->warnings()[0].find("other processes write it too") != std::string::npos;
    return warned && read(*late, "/f") == "by the child" ? 0 : 1;
  });
  auto instance = open(config("      enabled: false\n"));
  ASSERT_TRUE(instance);
  Child child([&](Child& self) {
    bool good = write(*instance, "/f", "by the child").empty() && read(*instance, "/f") == "by the child";
    good = good && instance->fs().rename(Context(), *Path::parse("/g"), *Path::parse("/h")).has_value();
    self.notify_parent();
    self.wait_for_parent();
    return good ? 0 : 1;
  });
  ASSERT_TRUE(child.wait_for_notification());
  EXPECT_TRUE(close(*instance));
  instance.reset();
  newcomer.resume();
  EXPECT_EQ(newcomer.wait(), 0) << "the child has a lock of its own";
  child.resume();
  EXPECT_EQ(child.wait(), 0);
}

// The namespaces have separate caches but use the same locks.
TEST_F(Clients, AnotherNamespaceOnTheSameFilesIsReadOnly) {
  ASSERT_EQ(::setenv("XDG_STATE_HOME", (root + "/home").c_str(), 1), 0);
  state = "''";
  auto one = open(config());
  ASSERT_TRUE(one);
  EXPECT_EQ(read(*one, "/f"), "old");
  auto other = open(config("      namespace: mine\n"));
  ASSERT_TRUE(other);
  EXPECT_NE(write(*other, "/f", "behind its back").find("holds these files"), std::string::npos);
  EXPECT_EQ(write(*one, "/f", "new"), "");
  EXPECT_EQ(read(*other, "/f"), "new");
}

TEST_F(Clients, ErrorNamesTheConflictingSetting) {
  auto one = open(config());
  ASSERT_TRUE(one);
  const auto refused = Instance::open(config("      embedded: {dram_bytes: 1MiB}\n"));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::config);
  EXPECT_NE(refused.error().message.find("embedded.dram_bytes: 0;"), std::string::npos) << refused.error().message;
  EXPECT_TRUE(Instance::open(config("      namespace: mine\n      enabled: false\n"))) << "a namespace of its own";
  one.reset();
  EXPECT_TRUE(Instance::open(config("      embedded: {dram_bytes: 1MiB}\n"))) << "the first client is gone";
}

TEST_F(Clients, SecondProcessIsReadOnlyAndLearnsTheHolder) {
  Child first([&](Child& self) {
    auto instance = open(config());
    const bool good = instance && read(*instance, "/f") == "old";
    self.notify_parent();
    self.wait_for_parent();
    return good && write(*instance, "/f", "by the first").empty() && close(*instance) ? 0 : 1;
  });
  ASSERT_TRUE(first.wait_for_notification());
  {
    auto second = open(config());
    ASSERT_TRUE(second);
    EXPECT_EQ(read(*second, "/f"), "old");
    EXPECT_FALSE(hits(*second, "/f"));
    const std::string lock_error = write(*second, "/f", "by the second");
    EXPECT_NE(lock_error.find("pid " + std::to_string(first.pid())), std::string::npos) << lock_error;
    EXPECT_NE(lock_error.find("shared: true"), std::string::npos) << lock_error;
    EXPECT_EQ(second->warnings().size(), 1U);
    auto without = Instance::open(config("      enabled: false\n"));
    ASSERT_TRUE(without);
    EXPECT_NE(write(**without, "/f", "by the second"), "") << "disabling the cache does not avoid the lock";
    first.resume();
    EXPECT_EQ(first.wait(), 0);
    EXPECT_EQ(read(*second, "/f"), "by the first");
    EXPECT_TRUE(close(**without) && close(*second));
  }
  auto third = open(config());
  ASSERT_TRUE(third);
  EXPECT_EQ(write(*third, "/f", "by the third"), "");
  EXPECT_TRUE(hits(*third, "/f"));
}

TEST_F(Clients, SharedProcessesSeeEachOthersWritesAtTheNextRead) {
  const std::string shared = "      shared: true\n";
  Child other([&](Child& self) {
    auto instance = open(config(shared));
    bool good = instance && read(*instance, "/f") == "old" && hits(*instance, "/f");
    self.notify_parent();
    self.wait_for_parent();
    good = good && read(*instance, "/f") == "by the test" && write(*instance, "/f", "by the child").empty();
    return good ? 0 : 1;
  });
  ASSERT_TRUE(other.wait_for_notification());
  auto instance = open(config(shared));
  ASSERT_TRUE(instance);
  EXPECT_EQ(read(*instance, "/f"), "old");
  EXPECT_EQ(write(*instance, "/f", "by the test"), "");
  other.resume();
  EXPECT_EQ(other.wait(), 0);
  EXPECT_EQ(read(*instance, "/f"), "by the child");
  EXPECT_EQ(instance->fs().read_dir(Context(), PathView())->size(), 2U);
}

// With revalidate_ms the operator accepts other writers and bounded staleness.
TEST_F(Clients, MountWithRevalidateAllowsOtherWriters) {
  const Config trusting = config("", ", revalidate_ms: 60000");
  Child other([&](Child& self) {
    auto instance = open(trusting);
    const bool good = instance && write(*instance, "/f", "by the child").empty();
    self.notify_parent();
    self.wait_for_parent();
    return good && write(*instance, "/g", "by the child").empty() ? 0 : 1;
  });
  ASSERT_TRUE(other.wait_for_notification());
  auto instance = open(trusting);
  ASSERT_TRUE(instance);
  EXPECT_TRUE(instance->warnings().empty());
  EXPECT_EQ(read(*instance, "/f"), "by the child");
  EXPECT_TRUE(hits(*instance, "/f"));
  EXPECT_EQ(write(*instance, "/f", "by the test"), "");
  other.resume();
  EXPECT_EQ(other.wait(), 0);
}

TEST_F(Clients, UncachedWriterForcesRevalidation) {
  Child other([&](Child& self) {
    auto instance = open(config("      enabled: false\n"));
    bool good = instance && write(*instance, "/g", "by the child").empty();
    self.notify_parent();
    self.wait_for_parent();
    good = good && write(*instance, "/f", "new").empty();
    self.notify_parent();
    self.wait_for_parent();
    return good ? 0 : 1;
  });
  ASSERT_TRUE(other.wait_for_notification());
  auto instance = open(config());
  ASSERT_TRUE(instance);
  ASSERT_EQ(instance->warnings().size(), 1U);
  EXPECT_NE(instance->warnings()[0].find("other processes write it too"), std::string::npos);
  EXPECT_EQ(read(*instance, "/f"), "old");
  EXPECT_TRUE(hits(*instance, "/f")) << "a revalidated entry counts as a hit";
  other.resume();
  ASSERT_TRUE(other.wait_for_notification());
  EXPECT_EQ(read(*instance, "/f"), "new");
  other.resume();
  EXPECT_EQ(other.wait(), 0);
}

TEST_F(Clients, ProcessesWithoutACacheDoNotDisturbEachOther) {
  const std::string off = "      enabled: false\n";
  Child other([&](Child& self) {
    auto instance = open(config(off));
    bool good = instance && write(*instance, "/f", "by the child").empty();
    self.notify_parent();
    self.wait_for_parent();
    good = good && read(*instance, "/f") == "by the test" && write(*instance, "/g", "by the child").empty();
    return good ? 0 : 1;
  });
  ASSERT_TRUE(other.wait_for_notification());
  auto instance = open(config(off));
  ASSERT_TRUE(instance);
  EXPECT_TRUE(instance->warnings().empty());
  EXPECT_EQ(read(*instance, "/f"), "by the child");
  EXPECT_EQ(write(*instance, "/f", "by the test"), "");
  other.resume();
  EXPECT_EQ(other.wait(), 0);
  EXPECT_EQ(read(*instance, "/g"), "by the child");
}

TEST_F(Clients, ChildOfForkUsesNeitherCacheNorLock) {
  // Fork before any thread starts.
  Child newcomer([&](Child& self) {
    self.wait_for_parent();
    auto late = open(config());
    return late && write(*late, "/f", "by the newcomer").find("holds these files") != std::string::npos ? 0 : 1;
  });
  auto instance = open(config());
  ASSERT_TRUE(instance);
  EXPECT_EQ(read(*instance, "/f"), "old");
  Child child([&](Child& self) {
    self.notify_parent();
    self.wait_for_parent();
    const bool sees_it = read(*instance, "/f") == "by the parent" && !hits(*instance, "/f");
    const bool refused = write(*instance, "/f", "by the child").find("fork()") != std::string::npos;
    self.notify_parent();
    self.wait_for_parent();
    instance.reset();
    return sees_it && refused ? 0 : 1;
  });
  ASSERT_TRUE(child.wait_for_notification());
  EXPECT_EQ(write(*instance, "/f", "by the parent"), "");
  child.resume();
  ASSERT_TRUE(child.wait_for_notification());
  child.resume();
  EXPECT_EQ(child.wait(), 0);
  EXPECT_EQ(backend_content("f"), "by the parent");
  EXPECT_TRUE(hits(*instance, "/f"));
  newcomer.resume();
  EXPECT_EQ(newcomer.wait(), 0) << "the parent still holds the lock";
}

// If the provider cannot be created (here, for lack of address space), the cache stays off for the whole run.
TEST_F(Clients, ProviderCreationFailureIsFatalOnlyInStrictMode) {
  for (const bool strict : {false, true}) {
    Child child([&](Child&) {
      // Relative to the current size, because a sanitizer has already reserved terabytes.
      rlim_t mapped_pages = 0;
      std::ifstream("/proc/self/statm") >> mapped_pages;
      const rlim_t max_bytes = mapped_pages * static_cast<rlim_t>(::getpagesize()) + (rlim_t{64} << 30);
      const struct rlimit limit = {max_bytes, max_bytes};
      if (::setrlimit(RLIMIT_AS, &limit) != 0) return 1;
      const std::string mode = std::string("      failure_mode: ") + (strict ? "strict" : "bypass") + "\n";
      auto opened = Instance::open(config(mode + "      embedded: {dram_bytes: 256GiB}\n"));
      if (strict) return !opened && opened.error().code == ErrorCode::full ? 0 : 2;
      if (!opened || (*opened)->warnings().size() != 1) return 3;
      Instance& instance = **opened;
      if ((*opened)->warnings()[0].find("continuing without the cache") == std::string::npos) return 4;
      const CacheReport report = instance.cache_report();
      if (report.provider != "disabled" || report.availability != "off") return 5;
      bool right = read(instance, "/f") == "old" && write(instance, "/f", "new").empty();
      right = right && read(instance, "/f") == "new" && !hits(instance, "/f");
      return right && close(instance) ? 0 : 6;
    });
    EXPECT_EQ(child.wait(), 0) << (strict ? "strict" : "bypass");
  }
}

TEST_F(Clients, StateDirectoryIsPrivateAndHasNoLockFiles) {
  auto instance = open(config());
  ASSERT_TRUE(instance);
  const std::string directory = root + "/state";
  struct stat status = {};
  ASSERT_EQ(::stat(directory.c_str(), &status), 0);
  EXPECT_EQ(status.st_mode & 07777U, 0700U);
  EXPECT_EQ(entries_of(directory), 0U);
  EXPECT_TRUE(close(*instance));
  EXPECT_EQ(entries_of(directory), 0U);
}

TEST_F(Clients, StateDirectoryInsideAMountIsRejected) {
  state = "./files/state";
  const auto refused = Instance::open(config());
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::config);
  EXPECT_NE(refused.error().message.find("state_dir"), std::string::npos) << refused.error().message;
}

TEST_F(Clients, CloseLeaksNoThreadsOrDescriptors) {
  {
    auto warm_up = open(config());
  }
  const size_t threads = entries_of("/proc/self/task");
  const size_t descriptors = entries_of("/proc/self/fd");
  for (int i = 0; i < 3; ++i) {
    auto instance = open(config());
    ASSERT_TRUE(instance);
    EXPECT_EQ(write(*instance, "/f", "x"), "");
    EXPECT_TRUE(close(*instance));
  }
  EXPECT_EQ(entries_of("/proc/self/task"), threads);
  EXPECT_EQ(entries_of("/proc/self/fd"), descriptors);
}

}  // namespace
}  // namespace ragfs
