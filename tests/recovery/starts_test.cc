// Startup (docs/design.md, section 3.6): the order of its steps, and which entries of earlier runs may be reused.
#include <algorithm>
#include <fstream>

#include "tests/coherence/hooked_file_system.h"
#include "tests/recovery/recovery_fixture.h"

namespace ragfs {
namespace {

using Op = ScriptedProvider::Op;
using Action = ScriptedProvider::Action;

class Startup : public RecoveryFixture {
 protected:
  bool has_key(std::string_view prefix) {
    return std::ranges::any_of(provider->keys(), [&](const std::string& key) { return key.starts_with(prefix); });
  }
  uint64_t last_writer() const {
    const StateDir directory(options.recovery.state_dir);
    const auto named = LastWriterFile(directory).read();
    return named ? named->value_or(0) : 0;
  }
  std::optional<EpochPointer> pointer() {
    const auto text = provider->peek(epoch_pointer_key(encode_key_part(RecoveryConfig().name_space)).text());
    return text ? decode_epoch_pointer(*text) : std::nullopt;
  }
  static uint64_t count(WriterRun& run, CacheCounter counter) { return run.domain->counters().read(counter); }
};

TEST_F(Startup, IsColdAfterACrash) {
  put_in_backend("/d/f", "text");
  read_and_close("/d/f");
  EXPECT_TRUE(has_key("clean:"));
  {
    auto killed = begin();
    EXPECT_TRUE(killed->warm());
    EXPECT_TRUE(killed->hits("/d/f"));
    EXPECT_FALSE(has_key("clean:")) << "a warm start deletes the marker";
  }
  EXPECT_FALSE(has_key("clean:"));
  auto next = begin();
  EXPECT_FALSE(next->warm());
  EXPECT_FALSE(next->hits("/d/f"));
}

TEST_F(Startup, WritesNoRecordsWithAVolatileProvider) {
  options.recovery.persistent_entries = false;
  put_in_backend("/d/f", "text");
  uint64_t first_epoch = 0;
  {
    auto run = begin();
    EXPECT_FALSE(run->hits("/d/f"));
    EXPECT_TRUE(run->hits("/d/f"));
    EXPECT_EQ(run->write("/d/f", "new"), "ok");
    first_epoch = run->domain->epochs().current();
    EXPECT_FALSE(run->close()) << "a volatile provider needs no marker";
  }
  EXPECT_FALSE(has_key("epoch:") || has_key("clean:"));
  EXPECT_EQ(last_writer(), 0U);
  EXPECT_NE(begin()->domain->epochs().current(), first_epoch);
}

TEST_F(Startup, IsAlwaysColdWithoutAStateDirectory) {
  options.recovery.state_dir.clear();
  options.recovery.lock_dir = root;
  put_in_backend("/d/f", "text");
  for (int i = 0; i < 3; ++i) {
    auto run = begin();
    EXPECT_EQ(run->stage(), RecoveryStage::active);
    EXPECT_FALSE(run->warm());
    EXPECT_FALSE(run->hits("/d/f"));
    EXPECT_TRUE(run->hits("/d/f"));
    EXPECT_FALSE(run->close());
  }
}

TEST_F(Startup, BypassesTheCacheUntilThePointerIsWritten) {
  put_in_backend("/d/f", "text");
  provider->add_rule({.op = Op::put, .key_prefix = "epoch:", .action = Action::lose});
  auto run = begin();
  EXPECT_EQ(run->stage(), RecoveryStage::bypassed);
  EXPECT_EQ(run->recovery->report().claims_failed, 3U);
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_EQ(run->write("/d/g", "x"), "ok");
  EXPECT_FALSE(has_key("file:"));
  provider->clear_rules();
  run->recovery->check_now();
  EXPECT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_TRUE(run->hits("/d/f"));
}

TEST_F(Startup, EachClaimFirstRecordsANewRunId) {
  put_in_backend("/d/f", "text");
  std::vector<uint64_t> named;
  PausePoints::set_handler("recovery.before_pointer", [&] { named.push_back(last_writer()); });
  provider->add_rule({.op = Op::put, .key_prefix = "epoch:", .action = Action::lose, .times = 2});
  auto run = begin();
  ASSERT_EQ(run->stage(), RecoveryStage::active);
  ASSERT_EQ(named.size(), 3U);
  EXPECT_NE(named[0], named[1]);
  EXPECT_NE(named[1], named[2]);
  EXPECT_EQ(pointer()->run_id, named[2]);
}

TEST_F(Startup, NewEpochUsesANewRunId) {
  put_in_backend("/d/f", "text");
  auto run = begin();
  EXPECT_FALSE(run->hits("/d/f"));
  const EpochPointer before = *pointer();
  const uint64_t clock = run->domain->table().clock();
  run->domain->new_epoch();
  run->recovery->check_now();
  ASSERT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_NE(pointer()->run_id, before.run_id);
  EXPECT_NE(pointer()->epoch, before.epoch);
  EXPECT_EQ(last_writer(), pointer()->run_id);
  EXPECT_GE(run->domain->table().clock(), clock);
  EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_TRUE(run->close());
  EXPECT_TRUE(begin()->warm());
}

TEST_F(Startup, WithTheCacheOffOnlyAMutationUpdatesTheLastWriter) {
  put_in_backend("/d/f", "old");
  read_and_close("/d/f");
  const uint64_t of_the_cache = last_writer();
  ASSERT_NE(of_the_cache, 0U);
  const auto hooked = std::make_shared<HookedFileSystem>(backend);
  backend = hooked;
  {
    auto reads = begin_off();
    EXPECT_EQ(reads->read("/d/f"), "old");
    EXPECT_TRUE(reads->fs->read_dir(ctx, *Path::parse("/d")));
  }
  EXPECT_EQ(last_writer(), of_the_cache);
  uint64_t seen = of_the_cache;
  hooked->set_before([&](std::string_view operation, PathView) {
    if (operation == "write") seen = last_writer();
    return std::optional<Error>();
  });
  EXPECT_EQ(begin_off()->write("/d/f", "new"), "ok");
  EXPECT_NE(seen, of_the_cache);
}

// The next run could not detect such a change.
TEST_F(Startup, MutationFailsIfTheLastWriterCannotBeRecorded) {
  put_in_backend("/d/f", "old");
  read_and_close("/d/f");
  auto off = begin_off();
  PausePoints::set_handler("recovery.before_admission", [&] {
    std::filesystem::remove_all(options.recovery.state_dir);
    std::ofstream(options.recovery.state_dir) << "no directory";
  });
  EXPECT_NE(off->write("/d/f", "new"), "ok");
  EXPECT_EQ(backend_content("/d/f"), "old");
}

class OlderEpoch : public Startup {
 protected:
  void SetUp() override {
    Startup::SetUp();
    options.clock = &clock;
    hooked = std::make_shared<HookedFileSystem>(backend);
    backend = hooked;
    put_in_backend("/d/f", "old");
    (void)begin()->read("/d/f");  // the run then crashes
  }
  void TearDown() override {
    run.reset();  // the run uses the clock
    Startup::TearDown();
  }
  // The clock runs ahead of the backend's, so that the file does not look recently modified.
  ManualClock clock{Clock::system().wall_ns() + 60'000'000'000};
  std::shared_ptr<HookedFileSystem> hooked;
  std::unique_ptr<WriterRun> run;
};

TEST_F(OlderEpoch, EntryIsRevalidatedOnce) {
  options.domain.verify_inherited = true;
  run = begin();
  EXPECT_FALSE(run->warm());
  hooked->forget_calls();
  EXPECT_TRUE(run->hits("/d/f"));
  EXPECT_TRUE(run->hits("/d/f"));
  EXPECT_EQ(hooked->calls("version"), 1U);
  EXPECT_EQ(hooked->calls("read_file"), 0U);
  EXPECT_EQ(count(*run, CacheCounter::revalidated), 1U);
}

TEST_F(OlderEpoch, ChangedFileIsReadAgain) {
  put_in_backend("/d/f", "new");
  options.domain.verify_inherited = true;
  run = begin();
  EXPECT_EQ(run->read("/d/f"), "new");
  EXPECT_EQ(count(*run, CacheCounter::revalidate_failed), 1U);
}

TEST_F(OlderEpoch, EntryIsAMissIfTheBackendHasNoVersions) {
  options.domain.verify_inherited = true;
  run = begin();
  hooked->set_before([](std::string_view operation, PathView path) {
    return operation == "version" ? std::optional(Error{ErrorCode::not_supported, std::string(path.text())})
                                  : std::nullopt;
  });
  EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_EQ(run->read("/d/f"), "old");
}

TEST_F(OlderEpoch, DiscardSkipsTheVersionCheck) {
  options.domain.verify_inherited = false;
  run = begin();
  hooked->forget_calls();
  EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_EQ(hooked->calls("version"), 0U);
  EXPECT_TRUE(run->hits("/d/f"));
}

class ProviderRollback : public Startup {};

// The whole provider, including pointer and marker, is restored to its state after an earlier clean shutdown.
TEST_F(ProviderRollback, BetweenRunsCausesAColdStart) {
  put_in_backend("/d/f", "old");
  read_and_close("/d/f");
  const ScriptedProvider::State snapshot = provider->snapshot();
  {
    auto second = begin();
    EXPECT_EQ(second->write("/d/f", "new"), "ok");
    EXPECT_TRUE(second->close());
  }
  provider->restore(snapshot);
  auto third = begin();
  EXPECT_FALSE(third->warm());
  EXPECT_FALSE(stale(*third, "/d/f"));
}

// The incarnation does not change, so only the pointer check can detect the rollback.
TEST_F(ProviderRollback, DuringARunEndsTheEpoch) {
  put_in_backend("/d/f", "old");
  read_and_close("/d/f");
  ScriptedProvider::State before_its_start = provider->snapshot();
  auto run = begin();
  EXPECT_TRUE(run->warm());
  ScriptedProvider::State of_its_start = provider->snapshot();
  EXPECT_EQ(run->remove("/d/f"), "ok");
  EXPECT_TRUE(run->domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  provider->restore(std::move(before_its_start));
  run->recovery->check_now();
  EXPECT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_FALSE(stale(*run, "/d/f"));
  EXPECT_EQ(pointer()->run_id, run->recovery->run_id());
  // Roll back to an earlier pointer of the same process.
  provider->restore(std::move(of_its_start));
  run->recovery->check_now();
  EXPECT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_FALSE(stale(*run, "/d/f"));
}

}  // namespace
}  // namespace ragfs
