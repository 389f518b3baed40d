// A mutation can create or remove directories that it does not name. Every kind of read must see that change, at every
// depth, whether the old result is cached or still held by a paused single-flight leader.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <array>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/backends/kv/kv_backend.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::implicit_ancestors {
namespace {

PathView at(std::string_view text) { return PathView::from_normal(text); }

constexpr std::string_view kLeaf = "/a/b/c/leaf";
constexpr std::array kProbedPaths{"/", "/a", "/a/b", "/a/b/c", "/a/b/c/leaf"};

std::string describe(bool exists) { return exists ? "exists" : "missing"; }
std::string describe(const Bytes& data) { return data.str(); }
std::string describe(const FileContent& content) { return content.data.str(); }
std::string describe(const FileInfo& info) { return info.is_dir() ? "directory" : "file"; }
std::string describe(const GlobPage& page) { return fmt::format("{} matches", page.entries.size()); }
std::string describe(const std::vector<TreeEntry>& tree) { return fmt::format("{} nodes", tree.size()); }
std::string describe(std::vector<FileInfo> entries) {
  sort_entries(entries);
  std::string names;
  for (const FileInfo& entry : entries) names += entry.name + " ";
  return names;
}
template <typename T>
std::string describe(const Result<T>& result) {
  return result ? describe(*result) : std::string(kind_name(result.error().code));
}

std::string count_grep_matches(FileSystem& fs, PathView path) {
  GrepOptions options;
  options.pattern = "data";
  options.recursive = true;
  int matches = 0;
  const Result<void> done = fs.grep({}, path, options, [&](GrepMatch&&) { return ++matches > 0; });
  return done ? std::to_string(matches) : std::string(kind_name(done.error().code));
}

struct Reader {
  const char* name;
  std::string (*run)(FileSystem&, PathView);
};

constexpr Reader kReaders[] = {
    {"read", [](FileSystem& fs, PathView p) { return describe(fs.read({}, p, 0, 0)); }},
    {"range read", [](FileSystem& fs, PathView p) { return describe(fs.read({}, p, 1, 2)); }},
    {"read_file", [](FileSystem& fs, PathView p) { return describe(fs.read_file({}, p)); }},
    {"stat", [](FileSystem& fs, PathView p) { return describe(fs.stat({}, p)); }},
    {"exists", [](FileSystem& fs, PathView p) { return describe(fs.exists({}, p)); }},
    {"read_dir", [](FileSystem& fs, PathView p) { return describe(fs.read_dir({}, p)); }},
    {"read_many", [](FileSystem& fs, PathView p) { return describe(fs.read_many({}, {&p, 1})[0]); }},
    {"stat_many", [](FileSystem& fs, PathView p) { return describe(fs.stat_many({}, {&p, 1})[0]); }},
    {"read_dir_many", [](FileSystem& fs, PathView p) { return describe(fs.read_dir_many({}, {&p, 1})[0]); }},
    {"tree", [](FileSystem& fs, PathView p) { return describe(fs.tree({}, p, {})); }},
    {"glob", [](FileSystem& fs, PathView p) { return describe(fs.glob({}, p, "**/*", {})); }},
    {"grep", count_grep_matches},
};

// The backend before the mutation. Flat backends have implicit directories, like S3.
enum class Start : uint8_t { hierarchical, flat, flat_with_leaf };

struct Mutator {
  const char* name;
  Start start;
  bool (*run)(FileSystem&, PathView leaf);
};

void PrintTo(const Mutator& mutator, std::ostream* out) { *out << mutator.name; }
std::string name_of(const ::testing::TestParamInfo<Mutator>& info) { return info.param.name; }

bool copy_one(FileSystem& fs, PathView p) { return fs.copy({}, at("/source"), p).has_value(); }
bool copy_two(FileSystem& fs, PathView p) {
  const CopyItem items[] = {{at("/source"), p}, {at("/source"), at("/second")}};
  return fs.copy_many({}, items)[0].has_value();
}
bool write_two(FileSystem& fs, PathView p) {
  const WriteItem items[] = {{p, "data"}, {at("/second"), "data"}};
  return fs.write_many({}, items)[0].has_value();
}

constexpr Mutator kHierarchicalMutators[] = {
    {"ensure_parent_dirs", Start::hierarchical,
     [](FileSystem& fs, PathView p) {
       return fs.ensure_parent_dirs({}, *Path::join(p, "child"), kDefaultDirMode).has_value();
     }},
    {"copy", Start::hierarchical, copy_one},
    {"copy_many", Start::hierarchical, copy_two},
};

constexpr Mutator kFlatMutators[] = {
    {"write", Start::flat,
     [](FileSystem& fs, PathView p) { return fs.write({}, p, "data", 0, WriteFlag::create).has_value(); }},
    {"write_many", Start::flat, write_two},
    {"create", Start::flat, [](FileSystem& fs, PathView p) { return fs.create({}, p).has_value(); }},
    {"touch", Start::flat, [](FileSystem& fs, PathView p) { return fs.touch({}, p).has_value(); }},
    {"mkdir", Start::flat, [](FileSystem& fs, PathView p) { return fs.mkdir({}, p, kDefaultDirMode).has_value(); }},
    {"copy", Start::flat, copy_one},
    {"copy_many", Start::flat, copy_two},
    {"rename_to", Start::flat, [](FileSystem& fs, PathView p) { return fs.rename({}, at("/source"), p).has_value(); }},
    {"replace_to", Start::flat,
     [](FileSystem& fs, PathView p) { return fs.replace({}, at("/source"), p).has_value(); }},
    {"remove", Start::flat_with_leaf, [](FileSystem& fs, PathView p) { return fs.remove({}, p).has_value(); }},
    {"remove_all", Start::flat_with_leaf,
     [](FileSystem& fs, PathView p) { return fs.remove_all({}, p.parent()).has_value(); }},
    {"compare_and_remove", Start::flat_with_leaf,
     [](FileSystem& fs, PathView p) { return fs.compare_and_remove({}, p, "data").value_or(false); }},
    {"rename_from", Start::flat_with_leaf,
     [](FileSystem& fs, PathView p) { return fs.rename({}, p, at("/moved")).has_value(); }},
    {"replace_from", Start::flat_with_leaf,
     [](FileSystem& fs, PathView p) { return fs.replace({}, p, at("/moved")).has_value(); }},
};

class ImplicitAncestors : public HookedFixture, public ::testing::WithParamInterface<Mutator> {
 protected:
  void reopen(bool near_tier) {
    std::shared_ptr<FileSystem> files = as_file_system(MemBackend::open({})).value();
    if (GetParam().start != Start::hierarchical) files = as_file_system(std::make_unique<KvBackend>());
    backend = hooked = std::make_shared<HookedFileSystem>(files);
    hooked->mutable_traits().identity = "cacheable";
    hooked->mutable_traits().guarantees.late_apply_bound_ms = 3'600'000;
    put_in_backend("/source", "data");
    if (GetParam().start == Start::flat_with_leaf) put_in_backend(kLeaf, "data");

    provider = std::make_shared<ScriptedProvider>();
    near.reset();
    if (near_tier) {
      EmbeddedConfig memory;
      memory.dram_bytes = uint64_t{1} << 20;
      near = EmbeddedProvider::create(memory).value();
    }
    CacheCoreConfig config;
    config.inflight.follower_timeout_ms = 1;  // a reader that joins the paused leader fails instead of waiting
    MountCacheConfig mount;
    mount.cached_grep = true;
    mount.policy.negative_ttl_ms = 1'000;
    mount.policy.negative_names = {"a", "b", "c", "leaf"};
    open_over(config, mount);
  }

  // Also fills the cache.
  void expect_fresh_reads(std::string_view when) {
    for (const char* path : kProbedPaths) {
      for (const Reader& reader : kReaders) {
        EXPECT_EQ(reader.run(*cached, at(path)), reader.run(*backend, at(path)))
            << reader.name << " of " << path << " " << when;
      }
    }
  }

  void mutate_and_expect_fresh_reads() {
    PausePoints::set_handler("mutation.after_backend", [&] { expect_fresh_reads("during the mutation"); });
    EXPECT_TRUE(GetParam().run(*cached, at(kLeaf)));
    expect_fresh_reads("after the mutation");
  }
};

TEST_P(ImplicitAncestors, CachedResultsAreInvalidated_TSANFULL) {
  for (const bool near_tier : {false, true}) {
    reopen(near_tier);
    expect_fresh_reads("before the mutation");
    mutate_and_expect_fresh_reads();
  }
}

TEST_P(ImplicitAncestors, OlderFlightsAreNotJoined_TSANFULL) {
  for (const bool near_tier : {false, true}) {
    for (const char* path : kProbedPaths) {
      for (const bool lists : {false, true}) {
        SCOPED_TRACE(fmt::format("paused {} of {}, near tier: {}", lists ? "listing" : "read", path, near_tier));
        reopen(near_tier);
        const auto pause = PausePoints::arm(lists ? "fill.after_backend_list" : "fill.after_backend_read");
        std::jthread leader([&] { (void)(lists ? list(path) : read(path)); });
        ASSERT_TRUE(pause->wait_for_arrival());
        mutate_and_expect_fresh_reads();
        pause->release();
        leader.join();
        expect_fresh_reads("after the leader's fill");
      }
    }
  }
}

INSTANTIATE_TEST_SUITE_P(Hierarchical, ImplicitAncestors, ::testing::ValuesIn(kHierarchicalMutators), name_of);
INSTANTIATE_TEST_SUITE_P(Flat, ImplicitAncestors, ::testing::ValuesIn(kFlatMutators), name_of);

class LateAncestors : public ImplicitAncestors {};

TEST_P(LateAncestors, TimedOutCallRecreatesRemovedParents) {
  reopen(false);
  ASSERT_TRUE(GetParam().run(*backend, at(kLeaf)));  // the parents exist when the call starts
  hooked->set_before([](std::string_view, PathView) { return std::optional(Error{ErrorCode::timeout, "injected"}); });
  ASSERT_FALSE(GetParam().run(*cached, at(kLeaf)));
  hooked->set_before({});
  ASSERT_TRUE(cached->remove_all(ctx, at("/a")));
  expect_fresh_reads("before the call lands");
  ASSERT_TRUE(GetParam().run(*backend, at(kLeaf)));
  expect_fresh_reads("after the call landed");
}

INSTANTIATE_TEST_SUITE_P(Hierarchical, LateAncestors, ::testing::ValuesIn(kHierarchicalMutators), name_of);

}  // namespace
}  // namespace ragfs::implicit_ancestors
