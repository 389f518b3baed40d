// Several writers: clients in one process, separate processes, and children of fork().
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fstream>
#include <ostream>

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
  int round = 0;
  for (Instance* writer : {one.get(), other.get(), without.get(), one.get()}) {
    for (Instance* reader : {one.get(), other.get(), without.get()}) (void)read(*reader, "/f");
    const std::string text = "round " + std::to_string(round++);
    EXPECT_EQ(write(*writer, "/f", text), "");
    for (Instance* reader : {one.get(), other.get(), without.get()}) EXPECT_EQ(read(*reader, "/f"), text);
  }
  EXPECT_TRUE(close(*one));
  EXPECT_TRUE(hits_eventually(*other, "/f")) << "the cache stays open until the last client closes";
  EXPECT_EQ(write(*other, "/f", "after"), "");
  EXPECT_EQ(read(*without, "/f"), "after");
}

// The two mounts use different cache keys for the same file, and different logs.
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
    EXPECT_TRUE(hits_eventually(*first, in_first));
    {
      auto second = open(config());
      ASSERT_TRUE(second);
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
    EXPECT_TRUE(hits_eventually(*first, in_first)) << "caching resumes after the other client closes";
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

TEST_F(Clients, ChildOfAnUncachedProcessAnnouncesItsWrites_NOTSAN) {
  Child reader([&](Child& self) {  // fork before any thread starts
    auto caching = open(config());
    const bool cached = caching && hits_eventually(*caching, "/f") && hits_eventually(*caching, "/g");
    self.notify_parent();
    self.wait_for_parent();
    return cached && read(*caching, "/f") == "by the child" && read(*caching, "/g") == "<not_found>" ? 0 : 1;
  });
  ASSERT_TRUE(reader.wait_for_notification());
  auto instance = open(config("      enabled: false\n"));
  ASSERT_TRUE(instance);
  Child child([&](Child&) {
    const bool wrote = write(*instance, "/f", "by the child").empty() && read(*instance, "/f") == "by the child";
    return wrote && instance->fs().rename(Context(), *Path::parse("/g"), *Path::parse("/h")) ? 0 : 1;
  });
  EXPECT_EQ(child.wait(), 0);
  reader.resume();
  EXPECT_EQ(reader.wait(), 0);
}

// The namespaces have separate caches.
TEST_F(Clients, OfTwoNamespacesOnTheSameFilesSeeEachOthersWrites) {
  ASSERT_EQ(::setenv("XDG_STATE_HOME", (root + "/home").c_str(), 1), 0);
  state = "''";
  auto one = open(config());
  ASSERT_TRUE(one);
  EXPECT_EQ(read(*one, "/f"), "old");
  auto other = open(config("      namespace: mine\n"));
  ASSERT_TRUE(other);
  EXPECT_EQ(write(*other, "/f", "by the other"), "");
  EXPECT_EQ(read(*one, "/f"), "by the other");
  EXPECT_EQ(read(*other, "/f"), "by the other");
  EXPECT_EQ(write(*one, "/f", "new"), "");
  EXPECT_EQ(read(*other, "/f"), "new");
}

TEST_F(Clients, WithDifferentCacheSettingsSeeEachOthersWrites) {
  auto one = open(config());
  auto other = open(config("      embedded: {dram_bytes: 1MiB}\n"));
  ASSERT_TRUE(one && other);
  EXPECT_TRUE(hits_eventually(*one, "/f"));
  EXPECT_EQ(write(*other, "/f", "new"), "");
  EXPECT_EQ(read(*one, "/f"), "new");
}

// The settings of one of two processes.
struct Peer {
  const char* cache = "";
  bool nested = false;  // mounts the directory that contains the file, instead of its parent
  bool has_hits = true;
  bool checks_versions = false;  // for each read

  std::string file() const { return nested ? "/f" : "/sub/f"; }
};
struct PeerPair {
  const char* name;
  Peer first;
  Peer second;
};
void PrintTo(const PeerPair& pair, std::ostream* out) { *out << pair.name; }

constexpr Peer kUncachedPeer{.cache = "      enabled: false\n", .has_hits = false};
constexpr Peer kSharedPeer{.cache = "      shared: true\n", .checks_versions = true};

class TwoProcesses : public InstanceFixture, public ::testing::WithParamInterface<PeerPair> {
 protected:
  // Returns nullptr unless the file is read correctly, and from the cache if there is one.
  std::unique_ptr<Instance> open_and_read(const Peer& peer) {
    shown = peer.nested ? "/sub" : "";
    auto instance = open(config(peer.cache));
    if (!instance || read(*instance, peer.file()) != "old") return nullptr;
    const auto is_hit = peer.checks_versions ? reuses_entry : hits;
    return !peer.has_hits || hits_eventually(*instance, peer.file(), is_hit) ? std::move(instance) : nullptr;
  }
};

TEST_P(TwoProcesses, SeeEachOthersWritesAtTheNextRead) {
  const PeerPair& pair = GetParam();
  std::filesystem::create_directories(root + "/files/sub");
  put("sub/f", "old");
  Child first([&](Child& self) {
    auto instance = open_and_read(pair.first);
    self.notify_parent();
    self.wait_for_parent();
    if (!instance) return 1;
    if (read(*instance, pair.first.file()) != "two") return 2;
    if (!write(*instance, pair.first.file(), "one").empty()) return 3;
    self.notify_parent();
    self.wait_for_parent();
    return close(*instance) ? 0 : 4;
  });
  ASSERT_TRUE(first.wait_for_notification());
  auto second = open_and_read(pair.second);
  ASSERT_TRUE(second);
  EXPECT_EQ(write(*second, pair.second.file(), "two"), "");
  EXPECT_EQ(read(*second, pair.second.file()), "two");
  first.resume();
  EXPECT_TRUE(first.wait_for_notification());
  EXPECT_EQ(read(*second, pair.second.file()), "one");
  first.resume();
  EXPECT_EQ(first.wait(), 0);
}

INSTANTIATE_TEST_SUITE_P(Settings, TwoProcesses,
                         ::testing::Values(PeerPair{"defaults", {}, {}},
                                           PeerPair{"first_uncached_INTEGRATION", kUncachedPeer, {}},
                                           PeerPair{"second_uncached", {}, kUncachedPeer},
                                           PeerPair{"both_uncached_INTEGRATION", kUncachedPeer, kUncachedPeer},
                                           PeerPair{"both_shared_INTEGRATION", kSharedPeer, kSharedPeer},
                                           PeerPair{"second_shared", {}, kSharedPeer},
                                           PeerPair{"first_nested_INTEGRATION", {.nested = true}, {}},
                                           PeerPair{"second_nested", {}, {.nested = true}}),
                         [](const auto& info) { return std::string(info.param.name); });

// ThreadSanitizer cannot start threads in the child of a process that has several.
TEST_F(Clients, ChildOfForkReadsWritesAndHasHits_NOTSAN) {
  auto instance = open(config());
  ASSERT_TRUE(instance);
  EXPECT_TRUE(hits_eventually(*instance, "/f"));
  Child child([&](Child& self) {
    self.wait_for_parent();
    if (read(*instance, "/f") != "by the parent") return 1;
    if (!hits_eventually(*instance, "/g")) return 2;
    if (!write(*instance, "/f", "by the child").empty()) return 3;
    instance.reset();
    return 0;
  });
  EXPECT_EQ(write(*instance, "/f", "by the parent"), "");
  child.resume();
  EXPECT_EQ(child.wait(), 0);
  EXPECT_EQ(read(*instance, "/f"), "by the child");
  EXPECT_TRUE(hits_eventually(*instance, "/f"));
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
