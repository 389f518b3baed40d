// The cache answers the checks before a write, and a wrong entry never refuses or skips one.
#include <fmt/format.h>

#include <array>
#include <atomic>
#include <random>

#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/s3/two_nodes_fixture.h"
#include "tests/support/seed.h"

namespace ragfs::s3_test {
namespace {

class S3WriteHints : public S3TwoNodes {
 protected:
  static constexpr int64_t kOldMs = 61'000;

  S3WriteHints() { mount.is_openviking_storage = true; }
  std::shared_ptr<CacheProvider> make_provider() override {
    EmbeddedConfig embedded;
    embedded.dram_bytes = 16 << 20;
    return EmbeddedProvider::create(embedded).value();
  }

  void list(std::string_view dir) { ASSERT_TRUE(ours->read_dir(ctx, P(dir))) << dir; }
  // Creates /a/d with the file f, and lets our node learn the store's features and cache the listing.
  void warm_up() {
    write(*ours, "/a/d/f");
    ASSERT_TRUE(ours->write(ctx, P("/a/d/f"), "y", 0, WriteFlag::append));
    ASSERT_TRUE(ours->create(ctx, P("/a/d/first")));
    list("/a/d");
  }
  // The checks that `operation` sends: "LIST " for each one below a path in /a/d, and "KEY " for each ancestor.
  // Background checks list /a/d itself, and are not included.
  std::string checks_of(const std::function<std::string()>& operation) {
    const auto counts = std::make_shared<std::array<std::atomic<size_t>, 2>>();
    proxy.set_handler([counts](const ProxyRequest& request) {
      const size_t at = request.target.find("a%2Fd%2F");
      if (at != std::string::npos && at + 8 < request.target.size() && request.target[at + 8] != '&') ++(*counts)[0];
      if (request.target.ends_with("/a") && !request.target.contains('?')) ++(*counts)[1];
      return ProxyAction();
    });
    EXPECT_EQ(operation(), "ok");
    proxy.set_handler({});
    return std::string((*counts)[0] > 0 ? "LIST " : "") + ((*counts)[1] > 0 ? "KEY " : "");
  }
  // Runs each mutation that replaces or creates a file, and expects these checks.
  void expect_checks(std::string_view expected) {
    const auto expect = [&](const auto& operation) {
      list("/a/d");
      const std::string name = fmt::format("/a/d/new{}", ++names_);
      clock.advance_ms(age_ms);
      EXPECT_EQ(checks_of([&] { return kind(operation(P(name))); }), expected) << name;
    };
    const PathView file = P("/a/d/f");
    const auto put_file = [&](PathView path, WriteFlag flag) { return ours->write(ctx, path, "z", 0, flag); };
    expect([&](PathView) { return put_file(file, WriteFlag::create); });
    expect([&](PathView path) { return put_file(path, WriteFlag::create); });
    expect([&](PathView path) { return put_file(path, WriteFlag::create_new); });
    expect([&](PathView path) { return ours->create(ctx, path); });
    expect([&](PathView path) { return ours->copy(ctx, file, path); });
    expect([&](PathView path) {
      return ours->write_many(ctx, std::array{WriteItem{path, "1"}, WriteItem{file, "2"}}).front();
    });
    expect([&](PathView path) {
      return ours->copy_many(ctx, std::array{CopyItem{file, path}, CopyItem{file, P("/a/d/first")}}).front();
    });
  }
  // Runs `other` after `mutation` has consulted the cache, and before its intent.
  template <typename Mutation, typename Other>
  std::string overtaken(Mutation mutation, Other other) {
    std::string result;
    interleave("mutation.before_intent", [&] { result = kind(mutation()); }, other);
    return result;
  }

  int64_t age_ms = 0;  // of the entries in expect_checks()

 private:
  int names_ = 0;
};

TEST_F(S3WriteHints, OpenVikingsStorageSendsNoChecksWithinTheBound) {
  warm_up();
  expect_checks("");
  age_ms = kOldMs;
  expect_checks("LIST KEY ");
}

TEST_F(S3WriteHints, AnExclusiveMountSendsNoChecks) {
  mount.is_openviking_storage = false;
  mount.exclusive = true;
  ours = open_node();
  warm_up();
  expect_checks("");
  age_ms = kOldMs;
  expect_checks("");
}

TEST_F(S3WriteHints, OtherMountsKeepTheListing) {
  mount.is_openviking_storage = false;
  ours = open_node();
  warm_up();
  expect_checks("LIST ");
}

TEST_F(S3WriteHints, AnUpgradePeriodKeepsAllChecks) {
  warm_up();
  ours->coordinator().set_unwatched("test", Deadline::in_ms(900'000), StartupPhase::none);
  expect_checks("LIST KEY ");
}

TEST_F(S3WriteHints, ASharedMountKeepsAllChecks) {
  mount.use.shared = true;
  ours = open_node();
  warm_up();
  expect_checks("LIST KEY ");
}

TEST_F(S3WriteHints, EntriesThatAnswerNoReadAnswerNoCheck) {
  const auto overwrite = [&](const Context& with) {
    return checks_of([&] { return kind(ours->write(with, P("/a/d/f"), "z", 0, WriteFlag::create)); });
  };
  warm_up();
  EXPECT_EQ(overwrite({.bypass = {.cache = true}}), "LIST KEY ");
  ours->require_revalidation(P("/a"));  // as a new path lock does
  EXPECT_EQ(overwrite(ctx), "LIST KEY ");
  clock.advance_ms(kOldMs);
  EXPECT_EQ(overwrite(ctx), "LIST KEY ");
}

TEST_F(S3WriteHints, AMutationBeforeTheIntentCancelsThem) {
  const auto write_to = [&](const char* path) {
    return [this, path] { return ours->write(ctx, P(path), "z", 0, WriteFlag::create); };
  };
  warm_up();
  write(*theirs, "/source/f");
  const auto move = [&] { EXPECT_TRUE(theirs->rename(ctx, P("/source"), P("/a/d/moved"))); };
  EXPECT_EQ(overtaken(write_to("/a/d/moved"), move), "is_a_directory");
  list("/a/d");
  EXPECT_EQ(overtaken(write_to("/a/d/g"), [&] { write(*theirs, "/a/d/g/f"); }), "is_a_directory");
  list("/a/d");
  const auto make_directory = [&] { return ours->mkdir(ctx, P("/a/d/h"), kDefaultDirMode); };
  EXPECT_EQ(overtaken(make_directory, [&] { write(*theirs, "/a/d/h/f"); }), "already_exists");
  list("/a/d/h");
  const auto replace_parent = [&] {
    EXPECT_TRUE(theirs->remove(ctx, P("/a/d/h/f")));
    write(*theirs, "/a/d/h");
  };
  EXPECT_EQ(overtaken(write_to("/a/d/h/g"), replace_parent), "not_a_directory");
}

// The directory /a/d is known, and the directories below it are new.
class S3KnownAncestor : public S3WriteHints {
 protected:
  void SetUp() override {
    S3WriteHints::SetUp();
    warm_up();
    ASSERT_EQ(stat("/a/d"), "directory");
  }
  Result<WriteResult> put_file(std::string_view path, const Context& with = {}) {
    return ours->write(with, P(path), "z", 0, WriteFlag::create);
  }
};

TEST_F(S3KnownAncestor, IsNotCheckedWithinTheBound) {
  const auto checks = [&](const char* path, const Context& with = {}) {
    return checks_of([&] { return kind(put_file(path, with)); }).contains("KEY");
  };
  EXPECT_FALSE(checks("/a/d/x/y/f"));
  EXPECT_TRUE(checks("/a/d/bypassed/f", {.bypass = {.cache = true}}));
  clock.advance_ms(kOldMs);
  EXPECT_TRUE(checks("/a/d/old/f"));

  mount.is_openviking_storage = false;
  ours = open_node();
  ASSERT_EQ(stat("/a/d"), "directory");
  EXPECT_TRUE(checks("/a/d/other_mount/f"));
}

TEST_F(S3KnownAncestor, LeavesTheChecksOfTheNewDirectories) {
  put("/a/d/outside", "kept");
  EXPECT_EQ(kind(put_file("/a/d/outside/f")), "not_a_directory");
  EXPECT_EQ(kind(put_file("/a/d/outside/y/f")), "not_a_directory");
  EXPECT_EQ(mkdir("/a/d/outside/y"), "not_a_directory");
  EXPECT_EQ(get("/a/d/outside"), "kept");
}

TEST_F(S3KnownAncestor, IsCheckedIfAMutationPrecedesTheIntent) {
  for (const bool is_recursive : {false, true}) {
    const std::string dir = fmt::format("/a/{}", is_recursive);
    const std::string file = dir + "/f";
    write(*ours, file);
    const auto replace_directory = [&] {
      EXPECT_TRUE(is_recursive ? theirs->remove_all(ctx, P(dir)) : theirs->remove(ctx, P(file)));
      write(*theirs, dir);
    };
    EXPECT_EQ(overtaken([&] { return put_file(dir + "/x/f"); }, replace_directory), "not_a_directory") << dir;
  }
}

TEST_F(S3KnownAncestor, AFileThatAnotherProgramCreatesAfterOurReadIsReplaced) {
  mount.content_revalidate_ms = 0;
  ours = open_node();
  ASSERT_EQ(kind(ours->read(ctx, P("/a/d/x/f"), 0, 0)), "not_found");
  put("/a/d/x/f", "outside");
  EXPECT_EQ(kind(put_file("/a/d/x/f")), "ok");
  EXPECT_EQ(get("/a/d/x/f"), "z");
}

// As the FUSE mount does for open(O_EXCL) and close().
TEST_F(S3WriteHints, ReplacingOurNewEmptyFileNeedsNoHead) {
  warm_up();
  const auto create = [&](const char* path) {
    const std::string version = ours->write(ctx, P(path), "", 0, WriteFlag::create_new).value().meta.version;
    EXPECT_NE(version, "");
    return [this, path, version] {
      return ours->write(ctx, P(path), "ours", 0, WriteFlag::create, {VersionCondition::equals(version)});
    };
  };
  // Returns the methods of the requests up to the first PUT, which is throttled.
  const auto methods_of = [&](const auto& operation) {
    const auto methods = std::make_shared<std::string>();
    proxy.set_handler([methods](const ProxyRequest& request) {
      if (methods->ends_with("PUT")) return ProxyAction();
      *methods += request.method;
      return request.method == "PUT" ? ProxyAction::status(503, "<Error><Code>SlowDown</Code></Error>") : ProxyAction();
    });
    EXPECT_EQ(kind(operation()), "ok");
    proxy.set_handler({});
    return *methods;
  };
  EXPECT_EQ(methods_of(create("/a/d/new")), "PUT");
  EXPECT_EQ(get("/a/d/new"), "ours");

  const auto remove = [&] { EXPECT_TRUE(theirs->remove(ctx, P("/a/d/removed"))); };
  EXPECT_EQ(overtaken(create("/a/d/removed"), remove), "stale_handle");
  EXPECT_EQ(get("/a/d/removed"), "<not_found>");

  const auto after_outside_write = create("/a/d/changed");
  put("/a/d/changed", "outside");
  EXPECT_EQ(kind(after_outside_write()), "stale_handle");
  EXPECT_EQ(get("/a/d/changed"), "outside");

  const auto after_outside_removal = create("/a/d/old");
  ASSERT_TRUE(fs->remove(ctx, P("/a/d/old")));
  clock.advance_ms(kOldMs);
  EXPECT_EQ(kind(after_outside_removal()), "stale_handle");
}

// Applies random mutations to our node, and to an uncached copy of the tree that serves as the model.
class S3WriteHintsModel : public S3WriteHints, public ::testing::WithParamInterface<const char*> {
 protected:
  S3WriteHintsModel() { mount.exclusive = true; }  // so that old entries, which may be wrong, answer checks too

  static constexpr std::array kPaths = {"/t/a", "/t/b", "/t/a/a", "/t/a/b", "/t/b/a", "/t/a/a/a"};

  struct Step {
    uint32_t operation;
    PathView path;
    PathView source;
    std::string data;

    std::string apply(FileSystem& node) const {
      const Context ctx;
      switch (operation) {
        case 0:
        case 1: return kind(node.write(ctx, path, data, 0, WriteFlag::create));
        case 2: return kind(node.write(ctx, path, data, 0, WriteFlag::create_new));
        case 3: return kind(node.write(ctx, path, data, 0, WriteFlag::append));
        case 4: return kind(node.mkdir(ctx, path, kDefaultDirMode));
        case 5: return kind(node.copy(ctx, P("/t/keep"), path));
        case 6: return kind(node.write_many(ctx, std::array{WriteItem{path, data}, WriteItem{P("/t/keep"), "k"}})[0]);
        case 7: return kind(node.rename(ctx, source, path));
        case 8: return kind(node.remove(ctx, path));
        default: return kind(node.remove_all(ctx, path));
      }
    }
  };

  static std::string state_of(FileSystem& node, PathView path) {
    const Result<Bytes> data = node.read(Context(), path, 0, 0);
    return data ? data->str() : "<" + kind(data) + ">";
  }
};

INSTANTIATE_TEST_SUITE_P(Writers, S3WriteHintsModel, ::testing::Values("node", "program"),
                         [](const auto& info) { return info.param; });

// If the other writer is a node, all results are the model's. Another program makes the entries wrong. A mutation may
// then pass a check that the model's fails, but everything that succeeds in the model succeeds here too.
TEST_P(S3WriteHintsModel, NeverRefusesOrSkipsAMutation) {
  const bool has_wrong_entries = GetParam() == std::string_view("program");
  FileSystem& other = has_wrong_entries ? static_cast<FileSystem&>(*fs) : *theirs;
  const auto model = as_file_system(s3::S3Backend::open(server.fresh_config())).value();
  const auto start_over = [&] {
    // MinIO lists the keys below a file only after that file is gone.
    for (int left = 5; ours->remove_all(ctx, P("/t"));) ASSERT_GT(--left, 0);
    (void)model->remove_all(ctx, P("/t"));
    write(*model, "/t/keep");
    write(*ours, "/t/keep");
  };
  const std::shared_ptr<FileSystem> backend = as_file_system(s3::S3Backend::open(config)).value();  // probes only once
  const auto restart = [&] {
    auto core = std::make_shared<CacheCore>(CacheCoreConfig(), make_provider(), clock);
    ours = std::make_unique<CachedFileSystem>(backend, std::move(core), mount);
  };
  start_over();
  std::mt19937 random(seed_of_run());
  const int steps = std::getenv("RAGFS_TEST_FULL") != nullptr ? 2'000 : 50;
  int unchecked_writes = 0;
  for (int i = 0; i < steps || unchecked_writes < 3; ++i) {
    ASSERT_LT(i, steps + 100) << "the cache answers too few checks";
    const auto any_path = [&] { return P(kPaths[random() % kPaths.size()]); };
    const auto any_step = [&](std::string_view writer) {
      return Step{static_cast<uint32_t>(random() % 10), any_path(), any_path(), fmt::format("{}{};", writer, i)};
    };
    const Step step = any_step("ours");
    SCOPED_TRACE(fmt::format("step {}: operation {} of {}", i, step.operation, step.path.text()));
    if (has_wrong_entries) restart();  // an outside change that was noticed has raised the floor
    for (const PathView dir : {P("/t"), step.path.parent()}) (void)ours->read_dir(ctx, dir);
    (void)ours->read(ctx, step.path, 0, 0);
    Step earlier = any_step("other");
    if (random() % 2 == 0) earlier.path = step.path;
    ASSERT_EQ(earlier.apply(other), earlier.apply(*model));
    if (!has_wrong_entries && random() % 2 == 0) (void)ours->read_dir(ctx, step.path.parent());
    const std::string expected = step.apply(*model);
    // A recent entry may tell mkdir that a directory exists, as on any mount.
    if (has_wrong_entries || random() % 4 == 0) clock.advance_ms(kOldMs);
    const Result<FileInfo> stored = fs->stat(ctx, step.path);
    const auto puts = std::make_shared<std::atomic<int>>(0);
    const auto is_first = std::make_shared<std::atomic<bool>>(true);
    proxy.set_handler([puts, is_first](const ProxyRequest& request) {
      if (is_first->exchange(false) && request.method == "PUT") ++*puts;
      return ProxyAction();
    });
    const std::string result = step.apply(*ours);
    proxy.set_handler({});
    if (step.operation <= 2) unchecked_writes += *puts;
    if (has_wrong_entries && expected != "ok" && result != expected) {
      // A file and a directory may now have one name. The store itself may also have refused that.
      ASSERT_TRUE(step.operation != 3 && step.operation < 7) << "only a creation takes hints";
      ASSERT_FALSE(step.operation == 2 && stored && !stored->is_dir()) << "an exclusive create has replaced a file";
      start_over();
      continue;
    }
    ASSERT_EQ(result, expected);
    ASSERT_EQ(state_of(*fs, step.path), state_of(*model, step.path));
    if (state_of(*model, step.path) == "<is_a_directory>") {
      ASSERT_TRUE(stat_for_lock(*ours, ctx, step.path).value().is_dir()) << "a directory needs the lock of a tree";
    }
  }
  for (const char* path : kPaths) EXPECT_EQ(state_of(*fs, P(path)), state_of(*model, P(path))) << path;
}

}  // namespace
}  // namespace ragfs::s3_test
