// Tests of the dispatcher, mainly of the fast path that serves cache hits without a worker.
#include "ragfs/server/dispatch/dispatcher.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <thread>
#include <vector>

#include "ragfs/server/routes/reply.h"
#include "tests/support/dispatcher_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::server {
namespace {

class DispatcherTest : public DispatcherFixture {
 protected:
  DispatcherTest() : DispatcherFixture("/m") {}

  void write(std::string_view path, std::string_view data) {
    ASSERT_TRUE(instance_->fs().write(Context(), *Path::parse(path), data, 0, WriteFlag::create));
    for (int i = 0; i < 3; ++i) ASSERT_TRUE(instance_->fs().read(Context(), *Path::parse(path), 0, 0));
  }
  std::optional<HttpResponse> try_fast_path(const std::string& target, const std::string& range = "") {
    request_ = HttpRequest();
    request_.method = "GET";
    request_.target = target;
    request_.headers = {{"host", "localhost"}};
    if (!range.empty()) request_.headers.emplace_back("range", range);
    admission_ = dispatcher_->admit(request_);
    if (admission_.rejection) return std::move(admission_.rejection);
    return dispatcher_->try_handle(admission_, request_);
  }
  HttpResponse handle_on_worker() { return dispatcher_->handle(admission_, request_); }

  HttpRequest request_;
  Admission admission_;
};

TEST_F(DispatcherTest, FastPathMatchesRegularHandler) {
  write("/m/a", "0123456789");
  for (const auto& [query, range] : std::vector<std::pair<std::string, std::string>>{{"", ""},
                                                                                     {"&offset=3", ""},
                                                                                     {"&size=4", ""},
                                                                                     {"&offset=3&size=4", ""},
                                                                                     {"&size=0", ""},
                                                                                     {"&size=-1", ""},
                                                                                     {"&offset=10", ""},
                                                                                     {"&offset=99", ""},
                                                                                     {"", "bytes=2-4"},
                                                                                     {"", "bytes=-3"},
                                                                                     {"", "bytes=7-"},
                                                                                     {"", "bytes=10-"},
                                                                                     {"", "bytes=0-1,3-4"}}) {
    const auto fast = try_fast_path("/api/v1/files?path=/m/a" + query, range);
    ASSERT_TRUE(fast) << query << range;
    const HttpResponse slow = handle_on_worker();
    EXPECT_EQ(fast->status, slow.status) << query << range;
    EXPECT_EQ(fast->body, slow.body) << query << range;
    EXPECT_EQ(fast->content_type, slow.content_type) << query << range;
    EXPECT_EQ(fast->headers, slow.headers) << query << range;
    EXPECT_FALSE(fast->source);
  }
}

TEST_F(DispatcherTest, FastPathDeclinesRequestsThatMayBlock) {
  write("/m/a", "0123456789");
  EXPECT_FALSE(try_fast_path("/api/v1/files?path=/m/a&stream=true"));
  EXPECT_FALSE(try_fast_path("/api/v1/files?path=/m/none"));
  EXPECT_FALSE(try_fast_path("/api/v1/files?path=/m"));
  EXPECT_FALSE(try_fast_path("/api/v1/files?path=/m/a&offset=x")) << "errors are left to the regular handler";
  EXPECT_FALSE(try_fast_path("/api/v1/files?path=/m/a&size=3", "bytes=0-1"));
  EXPECT_EQ(handle_on_worker().status, 400U);
  EXPECT_FALSE(try_fast_path("/api/v1/stat?path=/m/none"));
  EXPECT_FALSE(try_fast_path("/api/v1/directories?path=/")) << "it has mounts";
}

TEST_F(DispatcherTest, FastPathNeedsNoWorker) {
  write("/m/a", "0123456789");
  std::atomic<bool> go{false};
  ASSERT_TRUE(services_->pool.submit([&] { go.wait(false); }));  // the only worker
  const auto fast = try_fast_path("/api/v1/files?path=/m/a");
  ASSERT_TRUE(fast);
  EXPECT_EQ(fast->body.view(), "0123456789");
  go = true;
  go.notify_all();
  services_->pool.stop();
}

TEST_F(DispatcherTest, FastPathDoesNotCopyTheBody) {
  write("/m/a", std::string(4096, 'x'));
  const auto first = try_fast_path("/api/v1/files?path=/m/a");
  const auto second = try_fast_path("/api/v1/files?path=/m/a");
  ASSERT_TRUE(first && second);
  EXPECT_EQ(first->body.data(), second->body.data());
}

TEST_F(DispatcherTest, FastPathEnforcesAuthorization) {
  write("/m/a", "secret");
  auto tokens = TokenSet::parse("reader-token-0123456789 root=/other\n");
  ASSERT_TRUE(tokens);
  const Dispatcher guarded(*services_, std::move(*tokens), true);
  HttpRequest request;
  request.method = "GET";
  request.target = "/api/v1/files?path=/m/a";
  EXPECT_TRUE(guarded.admit(request).rejection) << "no token";
  request.headers = {{"authorization", "Bearer reader-token-0123456789"}};
  const Admission admission = guarded.admit(request);
  ASSERT_FALSE(admission.rejection);
  EXPECT_FALSE(guarded.try_handle(admission, request)) << "outside its root";
  EXPECT_EQ(guarded.handle(admission, request).status, 403U);
}

TEST_F(DispatcherTest, AcceptsOnlyLoopbackHosts) {
  const auto status_for = [&](const std::string& host) {
    HttpRequest request;
    request.method = "GET";
    request.target = "/api/v1/stat?path=/m";
    request.headers = {{"host", host}};
    const Admission admission = dispatcher_->admit(request);
    return admission.rejection ? admission.rejection->status : 200U;
  };
  for (const char* host : {"localhost:8080", "127.0.0.1", "127.0.0.2:8080", "127.255.255.254", "[::1]:80"}) {
    EXPECT_EQ(status_for(host), 200U) << host;
  }
  for (const char* host :
       {"128.0.0.1", "10.0.0.127", "127.0.0.2.evil.example", "127.evil.example", "127", "[::2]", ""}) {
    EXPECT_EQ(status_for(host), 421U) << host;
  }
}

class CaseA20Health : public DispatcherTest {};
// Regression test: blocked writers of one path must not affect /health or other paths.
TEST_F(CaseA20Health, BlockedWritersDoNotAffectHealthOrOtherPaths) {
  write("/m/cool", "data");
  auto armed = PausePoints::arm("mutation.before_backend");
  std::vector<std::jthread> writers;
  std::atomic<int> written{0};
  for (int i = 0; i < 200; ++i) {
    writers.emplace_back([&] {
      Context ctx;
      ctx.deadline = Deadline::in_ms(20'000);
      ctx.bypass.auto_pathlock = true;  // wait for the cache's mutation lock instead of failing with a conflict
      if (instance_->fs().write(ctx, *Path::parse("/m/hot"), "new", 0, WriteFlag::create)) ++written;
    });
  }
  ASSERT_TRUE(armed->wait_for_arrival());
  const auto health = try_fast_path("/health");
  EXPECT_EQ(health ? health->status : handle_on_worker().status, 200U);
  const auto fast = try_fast_path("/api/v1/files?path=/m/cool");
  EXPECT_EQ(fast ? fast->status : handle_on_worker().status, 200U);
  EXPECT_TRUE(instance_->fs().write(Context(), *Path::parse("/m/other"), "x", 0, WriteFlag::create));
  EXPECT_EQ(written.load(), 0) << "the writers were not blocked";
  armed->release();
  writers.clear();
  EXPECT_GT(written.load(), 0);
  PausePoints::clear();
}

}  // namespace
}  // namespace ragfs::server
