// Tests Error::effect on S3: an error without an effect has changed nothing, and repeating a partial call finishes it.
#include <atomic>
#include <functional>
#include <map>

#include "ragfs/base/drop_value.h"
#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Effects : public S3Test {
 protected:
  using Contents = std::map<std::string, std::string>;
  using Call = std::function<Result<void>()>;

  void SetUp() override {
    config.attempts = 1;
    open();
  }

  Contents contents() {
    Contents found;
    const std::vector<TreeEntry> entries = fs->tree(ctx, P("/"), {}).value();
    for (const TreeEntry& entry : entries) found[entry.path] = entry.info.is_dir() ? "" : get(entry.path);
    return found;
  }

  void reset_tree() {
    ASSERT_EQ(kind(fs->remove_all(ctx, P("/"))), "ok");
    ASSERT_EQ(kind(fs->mkdir(ctx, P("/d"), kDefaultDirMode)), "ok");
    for (const char* path : {"/d/a", "/d/b"}) put(path, path);
  }

  // Gives each mutating request of `call` in turn the `fault`. Returns the effects of the errors.
  std::set<Effect> fail_each_request(const Call& call, const ProxyAction& fault) {
    reset_tree();
    const Contents before = contents();
    EXPECT_EQ(kind(call()), "ok");
    const Contents after = contents();
    std::set<Effect> effects;
    for (int nth = 0;; ++nth) {
      reset_tree();
      const auto sent = std::make_shared<std::atomic<int>>(0);
      proxy.set_handler([=](const ProxyRequest& request) {
        const bool mutates = request.method != "GET" && request.method != "HEAD";
        return mutates && (*sent)++ == nth ? fault : ProxyAction();
      });
      const Result<void> result = call();
      proxy.set_handler({});
      if (*sent <= nth) return effects;
      if (result) continue;
      SCOPED_TRACE(result.error().text());
      const Effect effect = result.error().effect;
      effects.insert(effect);
      if (effect == Effect::unknown) continue;
      if (effect == Effect::partial) (void)call();  // not_found if the failed step was the last, and was applied
      EXPECT_EQ(contents(), effect == Effect::none ? before : after);
    }
  }

  const ProxyAction denial = ProxyAction::status(403, "<Error><Code>AccessDenied</Code></Error>");
  const std::vector<Call> stepwise_calls = {
      [this] { return fs->rename(ctx, P("/d/a"), P("/moved")); },
      [this] { return fs->rename(ctx, P("/d"), P("/moved")); },
      [this] { return fs->remove_all(ctx, P("/d")); },
  };
};

TEST_F(S3Effects, DeniedStepChangesNothingOrAPart) {
  for (const Call& call : stepwise_calls) {
    EXPECT_EQ(fail_each_request(call, denial), (std::set{Effect::none, Effect::partial}));
  }
  const Call append = [&] { return drop_value(fs->write(ctx, P("/d/a"), "+", 0, WriteFlag::append)); };
  EXPECT_EQ(fail_each_request(append, denial), std::set{Effect::none});
}

TEST_F(S3Effects, LostResponseIsNeverReportedAsNoChange) {
  for (const Call& call : stepwise_calls) {
    EXPECT_FALSE(fail_each_request(call, {.kind = ProxyAction::Kind::drop_response}).contains(Effect::none));
  }
}

TEST_F(S3Effects, MoveOfAFileThatChangesAfterTheCopyIsPartial) {
  reset_tree();
  const auto other = open_second_client();
  std::atomic<bool> was_copied = false;
  proxy.set_handler([&](const ProxyRequest& request) {
    if (was_copied.exchange(request.head.contains("x-amz-copy-source"))) {
      EXPECT_EQ(kind(other->write(Context(), P("/d/a"), "changed", 0, WriteFlag::create)), "ok");
    }
    return ProxyAction();
  });
  const Result<void> moved = fs->rename(ctx, P("/d/a"), P("/moved"));
  proxy.set_handler({});
  ASSERT_FALSE(moved);
  EXPECT_EQ(moved.error().effect, Effect::partial);
  EXPECT_EQ(get("/moved") + get("/d/a"), "/d/achanged");
}

}  // namespace
}  // namespace ragfs::s3_test
