// Tests the epoch record in a real S3 store.
#include "tests/s3/s3_fixture.h"
#include "tests/support/epoch_store_checks.h"

namespace ragfs::s3_test {
namespace {

using epoch_test::in_a_minute;

class S3EpochRecord : public S3Test {
 protected:
  std::string record_key() const { return config.prefix + "/.ragfs-s3-epoch"; }
  EpochStore& epoch_store() const { return *fs->backend().services().epoch_store; }
  static std::shared_ptr<EpochStore> store_of(const std::shared_ptr<BackendFileSystem>& owner) {
    return {owner, owner->backend().services().epoch_store};
  }
  LogGrant first_grant(LogNeed need) {
    open();
    const auto source = make_record_log_source(epoch_test::node_options(store_of(std::move(fs)), rings.path()));
    return source->acquire(need, 0, in_a_minute()).value();
  }

  redis_test::TempDir rings;
};

TEST_F(S3EpochRecord, OneOfSeveralConcurrentSwapsSucceeds) {
  epoch_test::check_concurrent_swaps(
      {store_of(open_second_client()), store_of(open_second_client()), store_of(open_second_client())});

  open();
  server.remove_object(record_key());
  std::atomic<bool> dropped = false;
  proxy.set_handler([&](const ProxyRequest& request) {
    const bool drops = request.method == "PUT" && request.target.ends_with("epoch") && !dropped.exchange(true);
    return ProxyAction{.kind = drops ? ProxyAction::Kind::drop_response : ProxyAction::Kind::pass};
  });
  EXPECT_EQ(epoch_store().swap_epoch(EpochVersion(), "the response is lost", in_a_minute()).value(),
            EpochStore::Swap::written);
  EXPECT_TRUE(dropped);
  proxy.set_handler({});
}

TEST_F(S3EpochRecord, IsInvisibleAndSurvivesEveryFileOperation) {
  open();
  ASSERT_EQ(epoch_store().swap_epoch(EpochVersion(), "needle\n", in_a_minute()).value(), EpochStore::Swap::written);
  const PathView root = P("/");
  EXPECT_TRUE(names("/").empty());
  EXPECT_TRUE(fs->tree(ctx, root, {.show_hidden = true}).value().empty());
  EXPECT_TRUE(fs->glob(ctx, root, "**/*", {.show_hidden = true}).value().entries.empty());
  const auto listings = fs->read_dirs_below(ctx, root, {.max_requests = 10});
  for (const DirectoryListing& listing : listings.value()) EXPECT_TRUE(listing.entries.empty());

  put("/d/f", "needle\n");
  int matches = 0;
  ASSERT_TRUE(fs->grep(ctx, root, {.pattern = "needle", .recursive = true}, [&](auto&&) { return ++matches > 0; }));
  EXPECT_EQ(matches, 1);

  const PathView record = P("/.ragfs-s3-epoch");
  EXPECT_EQ(get(record.text()), "<invalid_path>");
  EXPECT_EQ(kind(fs->stat(ctx, record)), "invalid_path");
  EXPECT_EQ(kind(fs->write(ctx, record, "x", 0, WriteFlag::create)), "invalid_path");
  EXPECT_EQ(kind(fs->copy(ctx, P("/d/f"), record)), "invalid_path");
  EXPECT_EQ(kind(fs->rename(ctx, P("/d/f"), record)), "invalid_path");
  EXPECT_EQ(kind(fs->rename(ctx, record, P("/g"))), "invalid_path");
  EXPECT_EQ(kind(fs->remove(ctx, record)), "invalid_path");
  EXPECT_EQ(kind(fs->remove_all(ctx, record)), "invalid_path");
  EXPECT_EQ(kind(fs->rename(ctx, root, P("/g"))), "invalid_operation");
  EXPECT_EQ(kind(fs->remove_all(ctx, root)), "ok");
  EXPECT_EQ(kind(fs->remove(ctx, root)), "invalid_operation");
  EXPECT_TRUE(names("/").empty());
  EXPECT_EQ(epoch_store().read_epoch(in_a_minute()).value().bytes, "needle\n");

  // The record of a nested mount is not moved, and does not keep its directory alive.
  server.put_objects({{config.prefix + "/in/.ragfs-s3-epoch", "x"}, {config.prefix + "/in/f", "x"}});
  EXPECT_EQ(names("/in"), std::set<std::string>{"f"});
  EXPECT_EQ(kind(fs->rename(ctx, P("/in"), P("/out"))), "ok");
  EXPECT_EQ(names("/"), std::set<std::string>{"out"});
  EXPECT_FALSE(server.has_object(config.prefix + "/out/.ragfs-s3-epoch"));
}

TEST_F(S3EpochRecord, IsNotWrittenToAStoreThatIgnoresOrRejectsACondition) {
  for (const std::string header : {"if-match", "if-none-match"}) {
    for (const int status : {200, 501}) {
      proxy.set_handler([=](const ProxyRequest& request) {
        return request.head.contains("\n" + header + ":") ? ProxyAction::status(status) : ProxyAction();
      });
      open();
      EXPECT_EQ(kind(epoch_store().swap_epoch(EpochVersion(), "x", in_a_minute())), "not_supported")
          << header << " " << status;
      const LogGrant grant = first_grant(LogNeed::write);
      EXPECT_EQ(grant.mode, CoordinationMode::revalidate);
      EXPECT_TRUE(grant.reason.contains("conditional writes")) << grant.reason;
      EXPECT_FALSE(server.has_object(record_key()));
    }
  }
}

TEST_F(S3EpochRecord, RestrictedCredentialsWork) {
  const ProxyAction denied = ProxyAction::status(403, "<Error><Code>AccessDenied</Code></Error>");
  proxy.set_handler([=](const ProxyRequest& request) { return request.method == "PUT" ? ProxyAction() : denied; });
  const LogGrant write_only = first_grant(LogNeed::write);
  EXPECT_TRUE(write_only.may_write);
  EXPECT_TRUE(write_only.reason.contains("cannot be read")) << write_only.reason;
  EXPECT_FALSE(server.has_object(record_key()));

  proxy.set_handler([=](const ProxyRequest& request) { return request.method == "GET" ? ProxyAction() : denied; });
  open();
  epoch_test::check_read_only_node(store_of(std::move(fs)), store_of(open_second_client()), rings.path());
}

}  // namespace
}  // namespace ragfs::s3_test
