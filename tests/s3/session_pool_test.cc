// Tests how long HttpSessionPool keeps connections.
#include <gtest/gtest.h>

#include <vector>

#include "ragfs/clients/s3/session_pool.h"
#include "tests/proxy/http_proxy.h"
#include "tests/s3/s3_server.h"

namespace ragfs::s3 {
namespace {

class S3SessionPool : public ::testing::Test {
 protected:
  S3SessionPool() {
    server.set_handler([](const proxy_test::ProxyRequest&) { return proxy_test::ProxyAction::status(200); });
  }

  // Holds `count` sessions at once and sends one request on each.
  void use_sessions(size_t count) {
    HttpRequest request;
    request.method = "GET";
    request.url = server.endpoint();
    request.stall_timeout_ms = 30'000;
    request.bypass_proxy = true;
    std::vector<HttpSessionPool::Loan> loans;
    while (loans.size() < count) {
      loans.push_back(pool.acquire(Deadline::in_ms(30'000)).value());
      ASSERT_TRUE(loans.back()->start(1, request));
      ASSERT_EQ(loans.back()->wait(Deadline::in_ms(30'000)).at(0).response.status, 200);
    }
  }

  proxy_test::HttpProxy server{s3_test::S3Server::shared(s3_test::S3Server::Kind::minio).port()};
  ManualClock clock;
  HttpSessionPool pool{{}, 4, clock};
};

TEST_F(S3SessionPool, KeepsRecentlyUsedConnections) {
  for (int burst = 0; burst < 3; ++burst) {
    use_sessions(4);
    clock.advance_ms(HttpSessionPool::kMaxIdleMs - 1);
    use_sessions(1);
  }
  EXPECT_EQ(server.connections(), 4U);
}

TEST_F(S3SessionPool, ClosesIdleConnectionsAfterABurst) {
  use_sessions(4);
  clock.advance_ms(HttpSessionPool::kMaxIdleMs + 1);
  use_sessions(1);
  use_sessions(4);
  EXPECT_EQ(server.connections(), 4U + 3U);
}

}  // namespace
}  // namespace ragfs::s3
