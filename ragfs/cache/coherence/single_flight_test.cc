#include "ragfs/cache/coherence/single_flight.h"

#include <gtest/gtest.h>

#include <thread>
#include <vector>

namespace ragfs {
namespace {

using Table = InflightTable<int>;
using Role = Table::Role;

const FlightKey kKey{1, 7, "/a"};

// Not inlined, to avoid a false -Wmaybe-uninitialized warning in GCC 12.
[[gnu::noinline]] Result<int> result_of(int value) { return value; }

// Flights whose position is below `record` are invalid.
Table::Entry enter(Table& table, const FlightKey& key, uint64_t record, uint64_t position, int64_t now_ns,
                   int64_t max_age_ns = INT64_MAX) {
  return table.enter(key, {1, position}, now_ns, max_age_ns, [&](Stamp stamp) { return stamp.position >= record; });
}

TEST(InflightTable, FollowersGetTheLeadersResult) {
  Table table;
  auto leader = enter(table, kKey, 0, 5, 0);
  ASSERT_EQ(leader.role, Role::leader);
  auto follower = enter(table, kKey, 5, 6, 0);
  ASSERT_EQ(follower.role, Role::follower);
  leader.lead->publish(result_of(7));
  EXPECT_EQ(*table.follow(*follower.flight, Deadline::never()), 7);
  auto late = enter(table, kKey, 5, 6, 0);
  EXPECT_EQ(late.role, Role::follower) << "the entry stays until the leader has filled";
  leader.lead.reset();
  EXPECT_EQ(table.active(), 0U);
  EXPECT_EQ(*table.follow(*late.flight, Deadline::never()), 7);
}

TEST(InflightTable, AbortedLeaderFailsItsFollowers) {
  Table table;
  auto leader = enter(table, kKey, 0, 5, 0);
  auto follower = enter(table, kKey, 0, 5, 0);
  ASSERT_EQ(follower.role, Role::follower);
  leader.lead.reset();
  EXPECT_EQ(table.follow(*follower.flight, Deadline::never()).error().code, ErrorCode::internal);
  EXPECT_EQ(table.counts().leaders_aborted.load(), 1U);
  EXPECT_EQ(enter(table, kKey, 0, 5, 0).role, Role::leader);
}

TEST(InflightTable, NewerRecordStartsANewFlight) {
  Table table;
  auto old = enter(table, kKey, 0, 5, 0);
  auto fresh = enter(table, kKey, 6, 6, 0);
  ASSERT_EQ(fresh.role, Role::leader);
  auto follower = enter(table, kKey, 6, 7, 0);
  ASSERT_EQ(follower.role, Role::follower);
  old.lead->publish(result_of(1));
  old.lead.reset();  // must not remove the new flight
  EXPECT_EQ(table.active(), 1U);
  fresh.lead->publish(result_of(2));
  EXPECT_EQ(*table.follow(*follower.flight, Deadline::never()), 2);
}

TEST(InflightTable, OverflowsBeyondMaxFlights) {
  Table table({.max_flights = 2});
  auto a = enter(table, {1, 7, "/a"}, 0, 5, 0);
  auto b = enter(table, {2, 7, "/a"}, 0, 5, 0);
  EXPECT_EQ(enter(table, {3, 7, "/a"}, 0, 5, 0).role, Role::overflow);
  EXPECT_EQ(enter(table, {1, 7, "/a"}, 0, 5, 0).role, Role::follower) << "followers do not count towards the limit";
  EXPECT_EQ(table.counts().overflows.load(), 1U);
  a.lead.reset();
  EXPECT_EQ(enter(table, {3, 7, "/a"}, 0, 5, 0).role, Role::leader);
}

TEST(InflightTable, CollidingKeysAreDistinct) {
  Table table;
  auto one = enter(table, {1, 7, "/a"}, 0, 5, 0);
  auto other = enter(table, {1, 7, "/b"}, 0, 5, 0);
  EXPECT_EQ(other.role, Role::leader);
  EXPECT_EQ(enter(table, {1, 8, "/a"}, 0, 5, 0).role, Role::leader) << "the key belongs to another backend";
  EXPECT_EQ(enter(table, {1, 7, "/b"}, 0, 5, 0).role, Role::follower);
}

TEST(InflightTable, TimedOutLeaderIsReplaced) {
  Table table({.leader_timeout_ms = 3});
  auto late = enter(table, kKey, 0, 5, 1'000'000);
  EXPECT_EQ(enter(table, kKey, 0, 5, 4'000'000).role, Role::follower);
  auto next = enter(table, kKey, 0, 5, 4'000'001);
  EXPECT_EQ(next.role, Role::leader);
  late.lead.reset();
  EXPECT_EQ(enter(table, kKey, 0, 5, 4'000'002).role, Role::follower) << "joins the new leader";
  EXPECT_EQ(enter(table, kKey, 0, 5, 4'000'012, 12).role, Role::follower);
  EXPECT_EQ(enter(table, kKey, 0, 5, 4'000'012, 11).role, Role::leader) << "the flight is too old";
}

TEST(InflightTable, FollowerTimesOut) {
  Table table({.follower_timeout_ms = 5});
  auto leader = enter(table, kKey, 0, 5, 0);
  auto follower = enter(table, kKey, 0, 5, 0);
  EXPECT_EQ(table.follow(*follower.flight, Deadline::never()).error().code, ErrorCode::timeout);
  EXPECT_EQ(table.follow(*follower.flight, Deadline::in_ms(0)).error().code, ErrorCode::timeout);
  EXPECT_EQ(table.counts().follower_timeouts.load(), 2U);
}

TEST(InflightTable, OnlyTheFirstPublishCounts) {
  Table table;
  auto leader = enter(table, kKey, 0, 5, 0);
  auto follower = enter(table, kKey, 0, 5, 0);
  leader.lead->publish(fail(ErrorCode::io, "first"));
  leader.lead->publish(result_of(2));
  EXPECT_EQ(table.follow(*follower.flight, Deadline::never()).error().code, ErrorCode::io);
}

TEST(InflightTable, ConcurrentUseLeavesNoFlights) {
  Table table;
  {
    std::vector<std::jthread> threads;
    for (int t = 0; t < 6; ++t) {
      threads.emplace_back([&table] {
        for (int i = 0; i < 2'000; ++i) {
          const FlightKey key{static_cast<uint64_t>(i % 5), 7, "/a"};
          auto entry = enter(table, key, 0, 1, 0);
          if (entry.role == Role::leader) entry.lead->publish(result_of(i % 5));
          if (entry.role == Role::follower) {
            EXPECT_EQ(*table.follow(*entry.flight, Deadline::never()), i % 5);
          }
        }
      });
    }
  }
  EXPECT_EQ(table.active(), 0U);
}

}  // namespace
}  // namespace ragfs
