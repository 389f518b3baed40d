// Tests which connections ConnectionPool keeps, and which of them a request may take.
#include "ragfs/clients/s3/connection_pool.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <atomic>
#include <future>
#include <memory>
#include <optional>
#include <vector>

#include "ragfs/base/priority_scope.h"
#include "ragfs/clients/s3/http_session.h"
#include "tests/proxy/http_proxy.h"
#include "tests/s3/s3_server.h"

namespace ragfs::s3 {
namespace {

class S3ConnectionPool : public ::testing::Test {
 protected:
  S3ConnectionPool() { answer_with(proxy_test::ProxyAction::status(200)); }

  void answer_with(const proxy_test::ProxyAction& action) {
    server.set_handler([action](const proxy_test::ProxyRequest&) { return action; });
  }

  HttpSession new_session() { return HttpSession(pool.reserve(Deadline::in_ms(30'000)).value()); }

  // Sends `count` requests at once, and returns the fault of the last response.
  HttpFault send(HttpSession& session, const char* method, size_t count = 1) {
    for (size_t id = 0; id < count; ++id) {
      EXPECT_TRUE(session.try_reserve_connection());
      session.start(id, {.method = method, .url = server.endpoint(), .stall_timeout_ms = 30'000, .bypass_proxy = true});
    }
    HttpFault fault = HttpFault::none;
    while (count > 0) {
      for (const HttpSession::Completion& done : session.wait(Deadline::in_ms(30'000))) {
        fault = done.response.fault;
        --count;
      }
    }
    return fault;
  }

  void call(const char* method, size_t count = 1) {
    HttpSession session = new_session();
    EXPECT_EQ(send(session, method, count), HttpFault::none);
  }

  // Whether another thread, whose call is therefore not nested, gets a reservation at once.
  bool admits_a_call(bool has_priority) {
    const auto try_reserve = [&] {
      std::optional<PriorityScope> priority;
      if (has_priority) priority.emplace();
      return pool.reserve(Deadline::in_ms(0)).has_value();
    };
    return std::async(std::launch::async, try_reserve).get();
  }

  proxy_test::HttpProxy server{s3_test::S3Server::shared().port()};
  ManualClock clock;
  ConnectionPool pool{{}, /*max_calls=*/2, clock};
};

TEST_F(S3ConnectionPool, ACallUsesTheConnectionsThatARunningCallHasOpened) {
  HttpSession first = new_session();
  HttpSession second = new_session();
  EXPECT_EQ(send(first, "GET", 10), HttpFault::none);
  EXPECT_EQ(send(second, "PUT", 10), HttpFault::none);
  EXPECT_EQ(server.connections(), 10U);
}

TEST_F(S3ConnectionPool, ClosesIdleConnectionsAfterABurst) {
  call("GET", 4);
  clock.advance_ms(ConnectionPool::kMaxIdleMs);
  call("GET", 4);
  EXPECT_EQ(server.connections(), 4U);
  clock.advance_ms(ConnectionPool::kMaxIdleMs);
  call("GET");
  clock.advance_ms(1);
  call("GET", 4);
  EXPECT_EQ(server.connections(), 4U + 3U);
}

TEST_F(S3ConnectionPool, AMutationTakesOnlyARecentlyUsedConnection) {
  call("GET");
  clock.advance_ms(ConnectionPool::kMaxIdleForMutationMs);
  call("PUT");
  EXPECT_EQ(server.connections(), 1U);
  clock.advance_ms(ConnectionPool::kMaxIdleForMutationMs + 1);
  call("DELETE");
  EXPECT_EQ(server.connections(), 2U);
}

TEST_F(S3ConnectionPool, ReadsBetweenTwoBurstsKeepTheirConnectionsInUse) {
  call("PUT", 4);
  for (int read = 0; read < 12; ++read) {
    clock.advance_ms(ConnectionPool::kMaxIdleForMutationMs / 5);
    call("GET");
  }
  call("PUT", 4);
  EXPECT_EQ(server.connections(), 4U);
}

TEST_F(S3ConnectionPool, AShorterIdleTimeoutOfTheStoreIsRespectedForAWhile) {
  call("GET");
  clock.advance_ms(2'000);
  server.set_handler([is_first = std::make_shared<std::atomic<bool>>(true)](const proxy_test::ProxyRequest&) {
    const proxy_test::ProxyAction close{.kind = proxy_test::ProxyAction::Kind::drop_response};
    return is_first->exchange(false) ? close : proxy_test::ProxyAction::status(200);
  });
  call("GET");
  ASSERT_EQ(server.connections(), 2U);
  clock.advance_ms(1'001);
  call("PUT");
  EXPECT_EQ(server.connections(), 3U);
  clock.advance_ms(ConnectionPool::kShortLimitLifetimeMs);
  call("GET");
  clock.advance_ms(1'001);
  call("PUT");
  EXPECT_EQ(server.connections(), 4U);
}

TEST_F(S3ConnectionPool, ALostMutationIsNotSentAgain) {
  HttpSession session = new_session();
  EXPECT_EQ(send(session, "PUT"), HttpFault::none);
  answer_with({.kind = proxy_test::ProxyAction::Kind::drop_response});
  EXPECT_EQ(send(session, "PUT"), HttpFault::lost);
  EXPECT_EQ(server.requests(), 2U);
}

TEST_F(S3ConnectionPool, APriorityCallDoesNotWaitForOtherCalls) {
  const HttpSession first = new_session();
  const HttpSession second = new_session();
  EXPECT_FALSE(admits_a_call(/*has_priority=*/false));
  EXPECT_TRUE(admits_a_call(/*has_priority=*/true));
}

TEST_F(S3ConnectionPool, SlotsStayWithinTheBudgetOfDescriptors) {
  rlimit before{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
  const rlimit lowered{256, before.rlim_max};  // 96 descriptors are 32 connections, of which 4 are for priority calls
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &lowered), 0);
  ConnectionPool other({}, /*max_calls=*/100);
  std::vector<ConnectionPool::Reservation> calls;
  calls.push_back(other.reserve(Deadline::in_ms(0)).value());
  EXPECT_TRUE(calls[0].try_grow_to(17));
  EXPECT_FALSE(calls[0].try_grow_to(18)) << "the further slots take at most half of the budget";
  while (calls.size() < 12) calls.push_back(other.reserve(Deadline::in_ms(0)).value());
  EXPECT_FALSE(admits_a_call(/*has_priority=*/false));
  EXPECT_TRUE(admits_a_call(/*has_priority=*/true));
  calls[0].shrink_to(16);
  EXPECT_TRUE(admits_a_call(/*has_priority=*/false));
  EXPECT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
}

}  // namespace
}  // namespace ragfs::s3
