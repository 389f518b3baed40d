#include "ragfs/coordination/ring_log.h"

#include <sys/shm.h>

#include <fstream>
#include <map>
#include <thread>

#include "ragfs/coordination/ring.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/host_fixture.h"

namespace ragfs {
namespace {

class RingLogTest : public HostFixture {
 protected:
  using Log = std::shared_ptr<InvalidationLog>;
  using Objects = std::vector<ObjectId>;
  using enum LogEntryKind;

  Log open(uint64_t tree_hash = 1, bool replace = false) { return open_ring(base, tree_hash, replace, clock).value(); }
  static LogReply poll(const Log& log, uint64_t after) { return log->exchange(after, nullptr, {}).value(); }
  static LogReply append(const Log& log, LogEntryKind kind, uint64_t id, Objects objects = {2}, int64_t ttl_ms = 100) {
    const LogEntry entry{kind, id, std::move(objects), ttl_ms};
    return log->exchange(log->shared_head()->load(), &entry, {}).value();
  }
  // Such as "i7 c7" for the intent and the commit with the ID 7.
  static std::string describe(const LogReply& reply) {
    std::string text = reply.gap ? "gap" : "";
    for (const LogEntry& entry : reply.entries) {
      if (!text.empty()) text += ' ';
      text += " icem"[static_cast<int>(entry.kind)] + std::to_string(entry.id);
    }
    return text;
  }
  int segment() const {
    int64_t number = -1;
    std::ifstream(files().at(0)).read(reinterpret_cast<char*>(&number), sizeof number);
    return static_cast<int>(number);
  }

  ManualClock clock;
};

TEST_F(RingLogTest, OrdersIntentsCommitsAndExpiries) {
  const Log own = private_ring(clock);
  for (const auto& [writer, reader] : {std::pair(open(), open()), std::pair(own, own)}) {
    EXPECT_EQ(writer->id(), reader->id());
    EXPECT_EQ(poll(reader, 0).head, 1U);
    append(writer, intent, 7, {2, 5});
    append(writer, intent, 8, {4, 6});
    EXPECT_EQ(describe(poll(reader, 0)), "gap i7 i8");
    EXPECT_TRUE(append(writer, commit, 7).intent_was_open);
    EXPECT_EQ(describe(poll(reader, 0)), "gap i8");
    clock.advance_ms(100);
    EXPECT_FALSE(append(writer, commit, 8).intent_was_open);
    const uint64_t head = append(writer, mark, 9).head;
    const LogReply all = poll(reader, 1);
    ASSERT_EQ(describe(all), "i7 i8 c7 e8 c8 m9");
    EXPECT_EQ(all.entries[3].objects, (Objects{4, 6}));
    EXPECT_EQ(all.entries.back().position, head);
    EXPECT_EQ(reader->shared_head()->load(), head);
    EXPECT_EQ(describe(poll(reader, all.entries[3].position)), "c8 m9");
    EXPECT_EQ(describe(poll(reader, head)), "");
    const LogEntry large{mark, 1, Objects(kMaxLogObjects + 1)};
    EXPECT_EQ(writer->exchange(head, &large, {}).error().code, ErrorCode::invalid_argument);
  }
  EXPECT_NE(open(1)->id(), open(2)->id());
}

TEST_F(RingLogTest, ReportsAGapBeforeEntriesCanBeOverwritten) {
  const Log log = open();
  const uint64_t start = append(log, intent, 7).head;
  uint64_t follower = start;
  for (uint64_t id = 10; id < 600; ++id) {
    const uint64_t head = append(log, mark, id, Objects(kMaxLogObjects, id)).head;
    EXPECT_EQ(poll(log, follower).entries.at(0).objects, Objects(kMaxLogObjects, id));
    follower = head;
    if (id < 268 || id > 272) continue;
    EXPECT_EQ(poll(log, start).gap, head - start + kMaxLogObjects + 2 > Ring::kWords) << id;
  }
  EXPECT_EQ(describe(poll(log, start)), "gap i7");
}

TEST_F(RingLogTest, ExpiresTheEarliestIntentWhenAllSlotsAreInUse) {
  const Log log = open();
  for (uint64_t id = 1; id <= Ring::kSlots; ++id) append(log, intent, id, {2}, id == 9 ? 50 : 100);
  EXPECT_EQ(describe(append(log, intent, 1000)), "e9 i1000");
  EXPECT_FALSE(append(log, commit, 9).intent_was_open);
  EXPECT_TRUE(append(log, commit, Ring::kSlots).intent_was_open);
}

TEST_F(RingLogTest, LosesNoEntryOfConcurrentProcessesAndThreads) {
  constexpr uint64_t kEach = 500;
  const Log log = open();
  const auto write = [](const Log& ring, uint64_t id) {
    for (uint64_t next = 0; next < kEach;) {
      const LogEntry entry{mark, id, {next}};
      if (ring->exchange(0, &entry, {})) ++next;  // an overloaded machine can cause a timeout, which appends nothing
    }
  };
  std::vector<pid_t> children;
  const Log second = open();
  for (const uint64_t id : {1, 2}) {
    children.push_back(start_child([&] {
      const Log ring = open();
      ::raise(SIGSTOP);
      const std::jthread other([&] { write(ring, id + 2); });
      write(ring, id);
      return true;
    }));
    ASSERT_EQ(wait_for_child(children.back()), -SIGSTOP);
  }
  for (const pid_t child : children) ::kill(child, SIGCONT);
  write(second, 5);
  for (const pid_t child : children) EXPECT_EQ(wait_for_child(child), 0);
  std::map<uint64_t, uint64_t> seen;
  const LogReply reply = poll(log, 1);
  for (const LogEntry& entry : reply.entries) ASSERT_EQ(entry.objects, Objects{seen[entry.id]++});
  EXPECT_EQ(reply.entries.size(), 5 * kEach);
}

TEST_F(RingLogTest, NeedsNoRepairAfterAKillAtAnyPoint) {
  struct Kill {
    LogEntryKind during;
    const char* point;
    const char* entries;  // once all intents have expired
  };
  for (const Kill& kill : {Kill{intent, "ring.locked", ""}, Kill{intent, "ring.slot_filled", "e7"},
                           Kill{intent, "ring.written", "e7"}, Kill{intent, "ring.published", "i7 e7"},
                           Kill{commit, "ring.written", "i7 e7"}, Kill{commit, "ring.published", "i7 c7 e7"},
                           Kill{expiry, "ring.written", "i7 e7"}, Kill{expiry, "ring.published", "i7 e7 e7"}}) {
    SCOPED_TRACE(std::string(kill.point) + " " + kill.entries);
    const Log log = open();
    if (kill.during != intent) append(log, intent, 7);
    if (kill.during == expiry) clock.advance_ms(100);
    const auto die = [&] {
      PausePoints::set_handler(kill.point, [] { ::raise(SIGKILL); });
      return (kill.during == expiry ? poll(open(), 1) : append(open(), kill.during, 7)).gap;
    };
    ASSERT_EQ(run_child(die), -SIGKILL);
    clock.advance_ms(100);
    EXPECT_EQ(describe(poll(log, 1)), kill.entries);
    EXPECT_EQ(describe(poll(log, 0)), "gap");
    EXPECT_FALSE(log->is_replaced());
  }
}

TEST_F(RingLogTest, ReplacesARingWhoseLockHolderIsStopped) {
  const Log log = open();
  const pid_t child = start_child([&] {
    const Log ring = open();
    PausePoints::set_handler("ring.written", [] { ::raise(SIGSTOP); });
    append(ring, mark, 7);
    return ring->is_replaced();
  });
  ASSERT_EQ(wait_for_child(child), -SIGSTOP);
  EXPECT_EQ(log->exchange(1, nullptr, Deadline::in_ms(1)).error().code, ErrorCode::timeout);
  EXPECT_FALSE(log->is_replaced());
  const Log next = open();
  EXPECT_NE(next->id(), log->id());
  EXPECT_TRUE(log->is_replaced());
  ::kill(child, SIGCONT);
  EXPECT_EQ(wait_for_child(child), 0);
  EXPECT_EQ(describe(poll(next, 1)), "");
  EXPECT_FALSE(next->is_replaced());
}

TEST_F(RingLogTest, SurvivesDamageToItsFile) {
  using Damage = std::function<void(const std::filesystem::path&)>;
  const Damage copy = [](const auto& path) {
    std::filesystem::copy_file(path, path.string() + ".copy");
    std::filesystem::rename(path.string() + ".copy", path);
  };
  for (const Damage& damage : {Damage([](const auto& path) { std::filesystem::remove(path); }),
                               Damage([](const auto& path) { std::filesystem::resize_file(path, 0); }),
                               Damage([](const auto& path) { std::ofstream(path) << std::string(99, 'x'); }), copy}) {
    Log log = open();
    damage(files().at(0));
    EXPECT_EQ(describe(append(log, mark, 7)), "m7");
    const Log next = open();
    EXPECT_NE(next->id(), log->id());
    EXPECT_TRUE(log->is_replaced());
    log.reset();
    EXPECT_EQ(open()->id(), next->id());
  }
}

TEST_F(RingLogTest, ACorruptEntryLosesTheLogForEveryNode) {
  const Log log = open();
  const Log current = open();
  const uint64_t head = append(current, mark, 7).head;
  auto* const ring = static_cast<Ring*>(::shmat(segment(), nullptr, 0));
  ring->words[1] = UINT64_MAX;
  ::shmdt(ring);
  EXPECT_EQ(log->exchange(1, nullptr, {}).error().code, ErrorCode::not_found);
  EXPECT_NE(current->shared_head()->load(), head);
  EXPECT_EQ(current->exchange(head, nullptr, {}).error().code, ErrorCode::not_found);
  EXPECT_TRUE(current->is_replaced());
  EXPECT_EQ(describe(poll(open(), 1)), "");
}

TEST_F(RingLogTest, RejectsAFileThatOthersCanAccess) {
  const Log log = open();
  const std::string path = files().at(0);
  ASSERT_EQ(::chmod(path.c_str(), 0666), 0);
  EXPECT_EQ(open_ring(base, 1, false).error().code, ErrorCode::permission_denied);
  ASSERT_EQ(::chmod(path.c_str(), 0600), 0);
  if (::chown(path.c_str(), ::geteuid() + 1, 0) == 0) {  // only root can give a file away
    EXPECT_EQ(open_ring(base, 1, false).error().code, ErrorCode::permission_denied);
  }
  std::filesystem::remove(path);
  std::filesystem::create_symlink(base + "/target", path);
  EXPECT_FALSE(open_ring(base, 1, false));
  EXPECT_FALSE(std::filesystem::exists(base + "/target"));
}

TEST_F(RingLogTest, LeavesNothingBehind) {
  ASSERT_EQ(run_child([&] { return open(9) != nullptr && ::raise(SIGKILL) == 0; }), -SIGKILL);
  shmid_ds status = {};
  EXPECT_NE(::shmctl(segment(), IPC_STAT, &status), 0);
  EXPECT_LT(std::filesystem::file_size(files().at(0)), 100U);
  Log first = open(1);
  Log second = open(1);
  Log other = open(2);
  EXPECT_EQ(files().size(), 2U);
  first.reset();
  other.reset();
  EXPECT_FALSE(second->is_replaced());
  second.reset();
  EXPECT_TRUE(files().empty());
}

TEST_F(RingLogTest, AChildOfForkNeitherUsesNorKeepsTheLocksOfItsParent) {
  Log log = open();
  const pid_t child = start_child([&] {
    const bool rejected = !log->exchange(1, nullptr, {});
    log.reset();
    ::raise(SIGSTOP);
    return rejected;
  });
  ASSERT_EQ(wait_for_child(child), -SIGSTOP);
  EXPECT_FALSE(log->is_replaced());
  log.reset();
  EXPECT_TRUE(files().empty());
  ::kill(child, SIGCONT);
  EXPECT_EQ(wait_for_child(child), 0);
}

}  // namespace
}  // namespace ragfs
