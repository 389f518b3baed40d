// Simulates a crash after each request of a multi-request operation. Either the source or the target must be complete,
// and a replaced file must have either its old or its new content.
#include <atomic>
#include <functional>
#include <map>

#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Crash : public S3Test {
 protected:
  S3Crash() {
    config.max_parallel = 1;  // makes the order of requests deterministic
    config.part_bytes = 5 << 20;
    config.copy_part_bytes = 5 << 20;
    config.max_single_copy_bytes = 5 << 20;
  }
  // For n = 0, 1, 2, ...: runs `prepare`, then `change` with every request failing after n mutating ones, then `check`.
  // Stops when `change` completes, which must take at least `min_steps` mutating requests.
  void crash_at_each_step(int min_steps, const std::function<void()>& prepare, const std::function<bool()>& change,
                          const std::function<void()>& check) {
    open();
    for (int steps = 0;; ++steps) {
      SCOPED_TRACE("after " + std::to_string(steps) + " requests");
      proxy.set_handler({});
      prepare();
      std::atomic<int> remaining = steps;
      std::atomic<bool> crashed = false;
      proxy.set_handler([&](const ProxyRequest& request) {
        if (request.method != "GET" && request.method != "HEAD" && remaining.fetch_sub(1) <= 0) crashed = true;
        return crashed ? ProxyAction::status(403) : ProxyAction();
      });
      const bool done = change();
      proxy.set_handler({});
      check();
      if (HasFailure() || (done && !crashed)) {
        EXPECT_GE(steps, min_steps) << "the operation needed fewer requests than expected";
        return;
      }
    }
  }
  // Returns the content of each path below a directory; "/" stands for a subdirectory.
  std::map<std::string, std::string> contents_below(std::string_view path) {
    std::map<std::string, std::string> found;
    const auto tree = fs->tree(ctx, P(path), {.show_hidden = true});
    for (const TreeEntry& entry : tree.value_or(std::vector<TreeEntry>())) {
      found.emplace(entry.rel_path, entry.info.is_dir() ? "/" : get(entry.path));
    }
    return found;
  }
};

TEST_F(S3Crash, DirectoryRenameLeavesSourceOrTargetComplete) {
  std::map<std::string, std::string> all;
  crash_at_each_step(
      7,
      [&] {
        for (const char* path : {"/from", "/to"}) (void)fs->remove_all(ctx, P(path)).has_value();
        for (const char* path : {"/from/a.md", "/from/.b", "/from/d/c.md", "/from/d/e/f"}) put(path, path);
        ASSERT_EQ(kind(fs->mkdir(ctx, P("/from/empty"), 0755)), "ok");
        all = contents_below("/from");
        ASSERT_EQ(all.size(), 7U);
      },
      [&] { return fs->rename(ctx, P("/from"), P("/to")).has_value(); },
      [&] { EXPECT_TRUE(contents_below("/from") == all || contents_below("/to") == all); });
  EXPECT_EQ(kind(fs->stat(ctx, P("/from"))), "not_found");
}

TEST_F(S3Crash, RepeatedDirectoryRenameFinishesAfterEveryStep) {
  config.disable_batch_delete = true;  // also interrupts between two deletes
  std::map<std::string, std::string> all;
  bool moved = false;
  crash_at_each_step(
      12,
      [&] {
        (void)fs->remove_all(ctx, P("/to")).has_value();
        for (const char* path : {"/from", "/from/empty"}) ASSERT_EQ(kind(fs->mkdir(ctx, P(path), 0755)), "ok");
        for (const char* path : {"/from/a.md", "/from/d/b.md"}) put(path, path);
        all = contents_below("/from");
      },
      [&] { return moved = fs->rename(ctx, P("/from"), P("/to")).has_value(); },
      [&] {
        if (!moved) {
          EXPECT_EQ(kind(open_second_client()->rename(ctx, P("/from"), P("/to"))), "ok");
        }
        EXPECT_EQ(contents_below("/to"), all);
        EXPECT_EQ(kind(fs->stat(ctx, P("/from"))), "not_found");
        EXPECT_EQ(fs->backend().bucket().objects_below(ctx, config.prefix + "/")->size(), 4U)
            << "a move marker remains";
      });
}

TEST_F(S3Crash, FileMoveKeepsTheDataAndReplacesAtomically) {
  for (const bool replace : {false, true}) {
    crash_at_each_step(
        2,
        [&] {
          put("/from", "source");
          put("/to", "target");
        },
        [&] {
          return (replace ? fs->replace(ctx, P("/from"), P("/to")) : fs->rename(ctx, P("/from"), P("/to"))).has_value();
        },
        [&] {
          EXPECT_TRUE(get("/from") == "source" || get("/to") == "source");
          EXPECT_TRUE(get("/to") == "source" || get("/to") == "target") << get("/to");
        });
    EXPECT_EQ(get("/to"), "source");
  }
}

TEST_F(S3Crash, MultipartWriteAndCopyAreAtomic) {
  const std::string large(6 << 20, 'x');
  crash_at_each_step(
      4, [&] { put("/f", "old"); }, [&] { return fs->write(ctx, P("/f"), large, 0, WriteFlag::create).has_value(); },
      [&] { EXPECT_TRUE(get("/f") == "old" || get("/f") == large); });
  crash_at_each_step(
      4, [&] { put("/copy", "old"); }, [&] { return fs->copy(ctx, P("/f"), P("/copy")).has_value(); },
      [&] { EXPECT_TRUE(get("/copy") == "old" || get("/copy") == large); });
  EXPECT_TRUE(get("/copy") == large);
}

TEST_F(S3Crash, AppendIsAtomicAndRemoveAllKeepsOtherFiles) {
  crash_at_each_step(
      1, [&] { put("/f", "old"); },
      [&] { return fs->write(ctx, P("/f"), " and new", 0, WriteFlag::append).has_value(); },
      [&] { EXPECT_TRUE(get("/f") == "old" || get("/f") == "old and new"); });
  config.disable_batch_delete = true;
  crash_at_each_step(
      5,
      [&] {
        for (const char* path : {"/t/a", "/t/b", "/t/c/d", "/t/c/e", "/tt/f"}) put(path, path);
        ASSERT_TRUE(fs->mkdir(ctx, P("/t/empty"), 0755) || fs->stat(ctx, P("/t/empty")));
      },
      [&] { return fs->remove_all(ctx, P("/t")).has_value(); },
      [&] {
        EXPECT_EQ(get("/tt/f"), "/tt/f");
        for (const auto& [path, data] : contents_below("/t")) EXPECT_TRUE(data == "/" || data == "/t/" + path) << path;
      });
  EXPECT_EQ(kind(fs->stat(ctx, P("/t"))), "not_found");
}

}  // namespace
}  // namespace ragfs::s3_test
