// CachedStack: a fixture that runs a test on each combination of backend (memfs, localfs) and provider (scripted,
// embedded). The stack is CachedFileSystem, then HookedFileSystem for fault injection, then the backend.
//
// Each test suite checks for a bug that a similar system has had. `cached` and `second` are two cached mounts
// of the same backend in one process. Reports that concern only a backend are tested in tests/contract.
// Thread-safety: the file systems may be used from any thread; everything else belongs to the test's thread.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"

namespace ragfs {

struct StackKind {
  bool local = false;     // localfs instead of memfs
  bool embedded = false;  // the embedded provider instead of the scripted one
};

inline std::string stack_name(const ::testing::TestParamInfo<StackKind>& info) {
  return std::string(info.param.local ? "localfs" : "memfs") + (info.param.embedded ? "_embedded" : "_scripted");
}
inline void PrintTo(const StackKind& kind, std::ostream* out) {
  *out << (kind.local ? "localfs " : "memfs ") << (kind.embedded ? "embedded" : "scripted");
}

inline const auto& all_stacks() {
  static const auto stacks =
      ::testing::Values(StackKind{.local = false, .embedded = false}, StackKind{.local = false, .embedded = true},
                        StackKind{.local = true, .embedded = false}, StackKind{.local = true, .embedded = true});
  return stacks;
}

// For tests that inject provider faults or inspect its contents.
inline const auto& scripted_stacks() {
  static const auto stacks =
      ::testing::Values(StackKind{.local = false, .embedded = false}, StackKind{.local = true, .embedded = false});
  return stacks;
}

class CachedStack : public HookedFixture, public ::testing::WithParamInterface<StackKind> {
 protected:
  void SetUp() override { open_stack({}, {}); }
  void TearDown() override {
    second.reset();
    HookedFixture::TearDown();
  }

  void open_stack(CacheCoreConfig config, MountCacheConfig mount, const Clock& cache_clock = Clock::system()) {
    second.reset();
    cached.reset();
    core.reset();
    std::shared_ptr<FileSystem> inner;
    if (GetParam().local) {
      dir = std::make_unique<contract::TempDir>();
      inner = as_file_system(LocalBackend::open({.root_dir = dir->path(), .durability = Durability::none})).value();
    } else {
      inner = as_file_system(MemBackend::open({})).value();
    }
    hooked = std::make_shared<HookedFileSystem>(std::move(inner));
    backend = hooked;
    provider = std::make_shared<ScriptedProvider>(cache_clock);
    std::shared_ptr<CacheProvider> cache_provider = provider;
    if (GetParam().embedded)
      cache_provider = EmbeddedProvider::create({.dram_bytes = 16 << 20, .clock = &cache_clock}).value();
    ASSERT_TRUE(config.validate() && mount.validate());
    core = std::make_shared<CacheCore>(std::move(config), std::move(cache_provider), cache_clock);
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
    mount.mount_path = "/second";
    second = std::make_shared<CachedFileSystem>(backend, core, mount);
  }
  std::string read_second(std::string_view path) { return text_of(second->read(ctx, path_of(path), 0, 0)); }
  // Reads twice through both mounts, so that each mount also sees the entries that the other one filled.
  void expect_read(std::string_view path, std::string_view expected) {
    for (int pass = 0; pass < 2; ++pass) {
      EXPECT_EQ(read(path), expected) << path;
      EXPECT_EQ(read_second(path), expected) << path;
    }
  }

  ManualClock clock;  // used only if it is passed to open_stack()
  std::unique_ptr<contract::TempDir> dir;
  std::shared_ptr<CachedFileSystem> second;
};

}  // namespace ragfs
