#include "ragfs/coordination/host/host_log_source.h"

#include <sys/stat.h>

#include "ragfs/base/random.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/host_fixture.h"

namespace ragfs {
namespace {

class HostLogSourceTest : public HostFixture {
 protected:
  // The identities are random, because all tests on this machine lock "/".
  HostTree tree() const { return {.tree_hash = 1, .identity_hash = identity, .ring_directory = base}; }
  HostTree nested_tree() const {
    return {.tree_hash = 2, .identity_hash = random_u64(), .enclosing = {identity}, .ring_directory = base};
  }
  static LogGrant acquire(LogSource& source, LogNeed need = LogNeed::background, uint64_t failed = 0) {
    return source.acquire(need, failed, {}).value();
  }
  // Whether a caching node and a writer notice each other. Both must agree.
  static bool are_foreign(const std::shared_ptr<Presence>& reader, const std::shared_ptr<Presence>& writer) {
    EXPECT_TRUE(reader->probe_for_writers());
    const bool found = writer->announce_writer().value() == Presence::ForeignReaders::found;
    const Result<void> probed = reader->probe_for_writers();
    EXPECT_EQ(found, !probed && probed.error().code == ErrorCode::lock_conflict);
    return found;
  }

  const uint64_t identity = random_u64();
};

TEST_F(HostLogSourceTest, PresenceFindsOtherLogsOnOverlappingTrees) {
  constexpr uint32_t kLastTag = (1U << 28) - 1;
  for (const uint32_t reader : {0U, 5U, 6U, kLastTag}) {
    for (const uint32_t writer : {0U, 5U, 6U, kLastTag}) {
      EXPECT_EQ(are_foreign(make_presence(tree(), reader), make_presence(tree(), writer)), reader != writer);
    }
  }
  EXPECT_TRUE(are_foreign(make_presence(tree(), 5), make_presence(nested_tree(), 5)));
  EXPECT_TRUE(are_foreign(make_presence(nested_tree(), 5), make_presence(tree(), 5)));
  EXPECT_FALSE(are_foreign(make_presence(nested_tree(), 5), make_presence(nested_tree(), 6)));

  const auto both = make_presence(nested_tree(), 5);
  EXPECT_FALSE(are_foreign(both, both));
  HostTree unreadable = tree();
  unreadable.directories[identity] = base + "/missing";
  EXPECT_EQ(make_presence(unreadable, 5)->probe_for_writers().error().code, ErrorCode::not_supported);
}

TEST_F(HostLogSourceTest, OneOfTwoConcurrentNodesSeesTheOther) {
  for (const bool reader_pauses : {true, false}) {
    const HostTree fresh = nested_tree();
    const std::shared_ptr<Presence> nodes[] = {make_presence(fresh, 5), make_presence(fresh, 6)};
    const auto finds = [&](bool reads) {
      return reads ? !nodes[0]->probe_for_writers() : nodes[1]->announce_writer() == Presence::ForeignReaders::found;
    };
    bool started = false;
    bool found = false;
    PausePoints::set_handler("presence.before_lock", [&] {
      if (!std::exchange(started, true)) found = finds(!reader_pauses);
    });
    const bool paused_node_found = finds(reader_pauses);
    PausePoints::clear();
    EXPECT_TRUE(started && (found || paused_node_found));
  }
}

TEST_F(HostLogSourceTest, FindsAnotherUserUntilItIsKilled) {
  ASSERT_EQ(::chmod(base.c_str(), 01777), 0);
  const LogGrant own = acquire(*make_host_log_source(tree()));
  ASSERT_TRUE(own.presence->probe_for_writers());
  const pid_t child = start_child([&] {
    HostTree other = tree();
    if (::seteuid(::geteuid() + 1) != 0) other.tree_hash = 2;  // without root: another namespace
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);                        // a change of user clears it
    const LogGrant grant = acquire(*make_host_log_source(other), LogNeed::write);
    return grant.epoch != own.epoch && grant.presence->announce_writer().value() == Presence::ForeignReaders::found &&
           ::raise(SIGSTOP) == 0;
  });
  ASSERT_EQ(wait_for_child(child), -SIGSTOP);
  EXPECT_FALSE(own.presence->probe_for_writers());
  ::kill(child, SIGKILL);
  ASSERT_EQ(wait_for_child(child), -SIGKILL);
  EXPECT_TRUE(own.presence->probe_for_writers());
}

TEST_F(HostLogSourceTest, AChildOfForkDoesNotReleaseTheLocksOfItsParent) {
  auto writer = make_presence(tree(), 5);
  ASSERT_TRUE(writer->announce_writer());
  const auto use_inherited = [&] {
    const bool rejected = !writer->announce_writer();
    writer.reset();
    return rejected;
  };
  EXPECT_EQ(run_child(use_inherited), 0);
  EXPECT_FALSE(make_presence(tree(), 6)->probe_for_writers());
}

TEST_F(HostLogSourceTest, OnlyAWriterReplacesTheRingAndOthersFollow) {
  const auto first = make_host_log_source(tree());
  const auto second = make_host_log_source(tree());
  const LogGrant old = acquire(*first);
  EXPECT_EQ(old.mode, CoordinationMode::host);
  EXPECT_EQ(acquire(*second).epoch, old.epoch);
  EXPECT_FALSE(are_foreign(old.presence, acquire(*second).presence));
  EXPECT_EQ(acquire(*first, LogNeed::read, old.epoch).log, old.log);

  const LogGrant next = acquire(*second, LogNeed::write, old.epoch);
  EXPECT_NE(next.epoch, old.epoch);
  EXPECT_TRUE(are_foreign(old.presence, next.presence));
  EXPECT_EQ(acquire(*first, LogNeed::write, old.epoch).epoch, next.epoch);

  std::filesystem::remove(files().at(0));
  const LogGrant third = acquire(*first);
  EXPECT_NE(third.epoch, next.epoch);
  EXPECT_EQ(acquire(*second).epoch, third.epoch);
}

TEST_F(HostLogSourceTest, UsesAPrivateRingUntilTheSharedOneCanBeOpened) {
  ManualClock clock;
  HostTree missing = tree();
  missing.ring_directory += "/shm";
  const auto first = make_host_log_source(missing, clock);
  const auto second = make_host_log_source(missing, clock);
  const LogGrant alone = acquire(*first);
  EXPECT_TRUE(alone.log->exchange(0, nullptr, {}));
  ASSERT_TRUE(are_foreign(alone.presence, acquire(*second).presence));
  const std::string reason = alone.presence->probe_for_writers().error().message;
  EXPECT_TRUE(reason.contains(missing.ring_directory)) << reason;
  clock.advance_ms(60'000);
  EXPECT_EQ(acquire(*first).log, alone.log);
  EXPECT_NE(host_id(missing.ring_directory), host_id(missing.ring_directory));

  std::filesystem::create_directory(missing.ring_directory);
  clock.advance_ms(60'000);
  EXPECT_TRUE(alone.log->is_replaced());
  EXPECT_EQ(acquire(*first).epoch, acquire(*second).epoch);
  EXPECT_EQ(host_id(base), host_id(base));
  EXPECT_NE(host_id(base), host_id(missing.ring_directory));
}

}  // namespace
}  // namespace ragfs
