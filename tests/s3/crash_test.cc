// Changes of several requests, cut off after each of them as by the death of the process: the source or the target is
// whole, a file that is replaced is the old one or the new one.
#include <atomic>
#include <functional>
#include <map>

#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Crash : public S3Test {
 protected:
  S3Crash() {
    config.max_parallel = 1;  // so that there is an order
    config.part_bytes = 5 << 20;
    config.copy_part_bytes = 5 << 20;
    config.most_copy_bytes = 5 << 20;
  }
  // For 0, 1, 2 ... requests that change something: `prepare`, then `change` which dies before the next one, then
  // `check`; until all of them are done. `least`: how many there are at least.
  void crash_everywhere(int least, const std::function<void()>& prepare, const std::function<bool()>& change,
                        const std::function<void()>& check) {
    open();
    for (int steps = 0;; ++steps) {
      SCOPED_TRACE("after " + std::to_string(steps) + " requests");
      proxy.set_handler({});
      prepare();
      std::atomic<int> left = steps;
      std::atomic<bool> dead = false;
      proxy.set_handler([&](const ProxyRequest& seen) {
        if (seen.method != "GET" && seen.method != "HEAD" && left.fetch_sub(1) <= 0) dead = true;
        return dead ? ProxyAction::status(403) : ProxyAction();
      });
      const bool done = change();
      proxy.set_handler({});
      check();
      if (HasFailure() || (done && !dead)) {
        EXPECT_GE(steps, least) << "it has fewer steps than this test is about";
        return;
      }
    }
  }
  // Paths and contents below a directory.
  std::map<std::string, std::string> below(std::string_view path) {
    std::map<std::string, std::string> found;
    const auto tree = fs->tree(ctx, P(path), {.show_hidden = true});
    for (const TreeEntry& entry : tree.value_or(std::vector<TreeEntry>())) {
      found.emplace(entry.rel_path, entry.info.is_dir() ? "/" : get(entry.path));
    }
    return found;
  }
};

TEST_F(S3Crash, ARenamedDirectoryIsWholeInOneOfItsPlaces) {
  std::map<std::string, std::string> all;
  crash_everywhere(
      7,
      [&] {
        for (const char* path : {"/from", "/to"}) (void)fs->remove_all(ctx, P(path)).has_value();
        for (const char* path : {"/from/a.md", "/from/.b", "/from/d/c.md", "/from/d/e/f"}) put(path, path);
        ASSERT_EQ(kind(fs->mkdir(ctx, P("/from/empty"), 0755)), "ok");
        all = below("/from");
        ASSERT_EQ(all.size(), 7U);
      },
      [&] { return fs->rename(ctx, P("/from"), P("/to")).has_value(); },
      [&] { EXPECT_TRUE(below("/from") == all || below("/to") == all); });
  EXPECT_EQ(kind(fs->stat(ctx, P("/from"))), "not_found");
}

TEST_F(S3Crash, AMovedFileIsThereAndWhatItReplacesIsOldOrNew) {
  for (const bool replace : {false, true}) {
    crash_everywhere(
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

TEST_F(S3Crash, ALargeFileIsWrittenAndCopiedWholeOrNotAtAll) {
  const std::string large(6 << 20, 'x');
  crash_everywhere(
      4, [&] { put("/f", "old"); }, [&] { return fs->write(ctx, P("/f"), large, 0, WriteFlag::create).has_value(); },
      [&] { EXPECT_TRUE(get("/f") == "old" || get("/f") == large); });
  crash_everywhere(
      4, [&] { put("/copy", "old"); }, [&] { return fs->copy(ctx, P("/f"), P("/copy")).has_value(); },
      [&] { EXPECT_TRUE(get("/copy") == "old" || get("/copy") == large); });
  EXPECT_TRUE(get("/copy") == large);
}

TEST_F(S3Crash, AnAppendIsWholeAndARemovalTakesNothingElse) {
  crash_everywhere(
      1, [&] { put("/f", "old"); },
      [&] { return fs->write(ctx, P("/f"), " and new", 0, WriteFlag::append).has_value(); },
      [&] { EXPECT_TRUE(get("/f") == "old" || get("/f") == "old and new"); });
  config.batch_delete = false;
  crash_everywhere(
      5,
      [&] {
        for (const char* path : {"/t/a", "/t/b", "/t/c/d", "/t/c/e", "/tt/f"}) put(path, path);
        ASSERT_TRUE(fs->mkdir(ctx, P("/t/empty"), 0755) || fs->stat(ctx, P("/t/empty")));
      },
      [&] { return fs->remove_all(ctx, P("/t")).has_value(); },
      [&] {
        EXPECT_EQ(get("/tt/f"), "/tt/f");
        for (const auto& [path, data] : below("/t")) EXPECT_TRUE(data == "/" || data == "/t/" + path) << path;
      });
  EXPECT_EQ(kind(fs->stat(ctx, P("/t"))), "not_found");
}

}  // namespace
}  // namespace ragfs::s3_test
