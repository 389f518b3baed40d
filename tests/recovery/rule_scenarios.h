// RecoveryScenarios: one story for each rule of restarts, failovers and other writers (3.6, 3.9); each goes wrong when
// its rule is taken out.
//
// For: rules_test.cc, which tells them with the rule and without it. Thread-safety: one story at a time.
#pragma once

#include <array>
#include <functional>
#include <utility>

#include "ragfs/runtime/instance.h"
#include "tests/recovery/child.h"
#include "tests/recovery/recovery_fixture.h"

namespace ragfs {

// Each tells its story and answers whether an answer was wrong.
class RecoveryScenarios : public RecoveryFixture {
 public:
  // A run with the cache off changes the file; the pointer still names the run before.
  bool run_without_cache() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    {
      auto off = begin_off();
      EXPECT_EQ(off->write("/d/f", "new"), "ok");
    }
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // A run without its provider changes the file and is killed.
  bool last_writer_order() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    provider->set_down(true);
    {
      auto bypassed = begin();
      EXPECT_EQ(bypassed->stage(), RecoveryStage::bypassed);
      EXPECT_EQ(bypassed->write("/d/f", "new"), "ok");
    }
    provider->set_down(false);
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // The same run joins when the provider is back.
  bool cold_activation() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    provider->set_down(true);
    auto run = begin();
    EXPECT_EQ(run->write("/d/f", "new"), "ok");
    EXPECT_EQ(run->read("/d/f"), "new");
    provider->set_down(false);
    run->recovery->check_now();
    EXPECT_EQ(run->stage(), RecoveryStage::active);
    return stale(*run, "/d/f");
  }

  // A marker lands late, after another run had changed the file without being able to tell the provider.
  bool late_marker() {
    put_in_backend("/d/f", "old");
    {
      auto first = begin();
      (void)first->read("/d/f");
      provider->add_rule({.op = ScriptedProvider::Op::put,
                          .key_prefix = "clean:",
                          .action = ScriptedProvider::Action::land_late,
                          .times = 1});
      EXPECT_FALSE(first->close());
    }
    {
      auto second = begin();
      EXPECT_FALSE(second->warm());
      provider->add_rule(
          {.op = ScriptedProvider::Op::put, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
      provider->add_rule(
          {.op = ScriptedProvider::Op::erase, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
      EXPECT_EQ(second->write("/d/f", "new"), "ok");
      EXPECT_FALSE(second->close(50)) << "what could not be told is not settled";
    }
    provider->clear_rules();
    EXPECT_EQ(provider->land_all(), 1U);
    auto third = begin();
    return stale(*third, "/d/f");
  }

  // The provider is set back to an older state of one shard: the pointer and the marker stay.
  bool older_snapshot() {
    put_in_backend("/d/f", "old");
    {
      auto first = begin();
      (void)first->read("/d/f");
      const ScriptedProvider::State before = provider->snapshot();
      EXPECT_EQ(first->write("/d/f", "new"), "ok");
      EXPECT_TRUE(first->close());
      ScriptedProvider::State after = provider->snapshot();
      for (const auto& [key, stored] : before) {
        if (key.starts_with("file:")) after[key] = stored;
      }
      provider->restore(after);
      provider->new_incarnation();
    }
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // Failed erases in a run whose clock began anew: old objects have greater stamps than its records.
  bool marker_clock() {
    put_in_backend("/d/f", "old");
    {
      auto first = begin();
      for (int i = 0; i < 20; ++i) (void)first->write("/d/g", std::to_string(i));
      (void)first->read("/d/f");
      EXPECT_TRUE(first->close());
    }
    auto next = begin();
    EXPECT_TRUE(next->warm());
    provider->add_rule(
        {.op = ScriptedProvider::Op::put, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
    provider->add_rule(
        {.op = ScriptedProvider::Op::erase, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
    EXPECT_EQ(next->write("/d/f", "new"), "ok");
    return stale(*next, "/d/f");
  }

  // What a subtree record refuses is still in the provider when the next run goes on.
  bool marker_records() {
    remote_provider();
    put_in_backend("/d/f", "old");
    {
      auto first = begin();
      (void)first->read("/d/f");
      EXPECT_TRUE(first->fs->remove_all(ctx, *Path::parse("/d")));
      EXPECT_TRUE(first->close());
    }
    auto next = begin();
    EXPECT_TRUE(next->warm());
    return stale(*next, "/d/f");
  }

  // A put that timed out in one run lands in the next, after a removal was confirmed.
  bool marker_marks() {
    put_in_backend("/d/f", "old");
    provider->add_rule({.op = ScriptedProvider::Op::put,
                        .key_prefix = "file:",
                        .action = ScriptedProvider::Action::land_late,
                        .times = 1});
    read_and_close("/d/f");
    auto next = begin();
    EXPECT_TRUE(next->warm());
    EXPECT_EQ(next->remove("/d/f"), "ok");
    EXPECT_TRUE(next->domain->settler().drain(Deadline::in_ms(20'000)));
    EXPECT_EQ(provider->land_all(), 1U);
    return stale(*next, "/d/f");
  }

  // A fill of the run before is still under way when the next one begins.
  bool close_drains() {
    put_in_backend("/d/f", "old");
    auto first = begin();
    scripted::Gate gate;
    provider->add_rule({.op = ScriptedProvider::Op::put, .key_prefix = "file:", .times = 1, .before = gate.hook()});
    std::jthread reader([&] { (void)first->read("/d/f"); });
    EXPECT_TRUE(gate.wait_for_arrivals());
    (void)first->close(100);
    auto next = begin();
    EXPECT_EQ(next->remove("/d/f"), "ok");
    EXPECT_TRUE(next->domain->settler().drain(Deadline::in_ms(20'000)));
    gate.open();
    reader.join();
    return stale(*next, "/d/f");
  }

  // The first run goes on writing after it was closed.
  bool mutation_after_close() {
    put_in_backend("/d/f", "old");
    auto first = begin();
    (void)first->read("/d/f");
    EXPECT_TRUE(first->close());
    EXPECT_EQ(first->write("/d/f", "new"), "ok");
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // A failover to a replica that never heard of the last write.
  bool failover() {
    remote_provider();
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    const ScriptedProvider::State before = provider->snapshot();
    EXPECT_EQ(run->write("/d/f", "new"), "ok");
    EXPECT_TRUE(run->domain->settler().drain(Deadline::in_ms(20'000)));
    provider->restore(before);
    provider->new_incarnation();
    return stale(*run, "/d/f");
  }

  // A mutation comes between the version check of an inherited object and its re-stamping.
  bool restamp_is_fill() {
    // Ahead of the backend's own time, so that the file is not taken for just changed.
    ManualClock clock(Clock::system().wall_ns() + 60'000'000'000);
    options.clock = &clock;
    options.domain.verify_inherited = true;
    put_in_backend("/d/f", "old");
    {
      auto first = begin();
      (void)first->read("/d/f");
    }
    auto next = begin();
    EXPECT_FALSE(next->warm());
    bool once = true;
    PausePoints::set_handler("revalidate.version_read", [&] {
      if (!std::exchange(once, false)) return;
      EXPECT_EQ(next->remove("/d/f"), "ok");
    });
    EXPECT_EQ(next->read("/d/f"), "old") << "it was the truth when it was checked";
    EXPECT_TRUE(next->domain->settler().drain(Deadline::in_ms(20'000)));
    PausePoints::clear();
    return stale(*next, "/d/f");
  }

  // A run with this mount uncached is left out of the marker: nobody told the provider of what changed there.
  bool uncached_mount() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    {
      RunOptions uncached = options;
      uncached.mount.enabled = false;
      WriterRun second(uncached, backend, provider);
      EXPECT_TRUE(second.warm());
      put_in_backend("/d/f", "new");  // by a mount that has no part in the cache at all
      EXPECT_TRUE(second.close());
    }
    auto next = begin();
    EXPECT_TRUE(next->warm());
    return stale(*next, "/d/f");
  }

  // Somebody edits the file while nothing runs.
  bool edited_while_down() {
    options.domain.verify_inherited = true;
    options.mount.use.verify_earlier_lives = true;
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    put_in_backend("/d/f", "new");
    auto next = begin();
    EXPECT_TRUE(next->warm());
    return stale(*next, "/d/f");
  }

  // The state directory is copied; the original moves on with the cache off.
  bool copied_state_directory() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    const std::string copy = options.recovery.state_dir + "-copy";
    std::filesystem::copy(options.recovery.state_dir, copy, std::filesystem::copy_options::recursive);
    {
      auto off = begin_off();
      EXPECT_EQ(off->write("/d/f", "new"), "ok");
    }
    options.recovery.state_dir = copy;
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // The wall clock is set back between two runs, so that the object's time seems to go on.
  bool clock_set_back() {
    const int64_t began_ns = Clock::system().wall_ns();
    options.domain.default_ttl_ms = 100'000;
    put_in_backend("/d/f", "old");
    ManualClock first(began_ns);
    options.clock = &first;
    {
      auto run = begin();
      (void)run->read("/d/f");
      first.advance_ms(70'000);
      EXPECT_TRUE(run->close());
    }
    put_in_backend("/d/f", "changed behind");
    ManualClock second(began_ns + 10'000'000'000);
    options.clock = &second;
    auto next = begin();
    second.advance_ms(50'000);  // 120 s after the fill
    const bool wrong = stale(*next, "/d/f");
    next.reset();
    options.clock = &Clock::system();
    return wrong;
  }

  // A directory gets another file while nothing runs; its listing is of an epoch that was not closed.
  bool inherited_listing() {
    options.domain.verify_inherited = true;
    put_in_backend("/d/f", "x");
    const auto names = [&](WriterRun& run) { return run.fs->read_dir(ctx, *Path::parse("/d"))->size(); };
    EXPECT_EQ(names(*begin()), 1U);
    put_in_backend("/d/g", "y");
    return names(*begin()) != 2;
  }

  // Another machine writes the same files, and cannot tell the provider of one of them.
  bool foreign_pointer() {
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    RunOptions elsewhere = options;
    elsewhere.recovery.state_dir = options.recovery.state_dir + "-elsewhere";
    WriterRun other(elsewhere, backend, provider);
    run->recovery->check_now();
    (void)run->read("/d/f");  // it would be served from now on
    changes_untold(other);
    return stale(*run, "/d/f");
  }

  // A second process of the same machine.
  bool second_process() {
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    auto second = begin();
    changes_untold(*second);
    return stale(*run, "/d/f");
  }

  // Two processes that share the files, each with a cache.
  bool shared_processes() {
    // Ahead of the backend's own time, so that the file is not taken for just changed.
    ManualClock clock(Clock::system().wall_ns() + 60'000'000'000);
    options.clock = &clock;
    options.recovery.shared = true;
    put_in_backend("/d/f", "old");
    bool wrong = false;
    {
      auto run = begin();
      auto other = begin();
      (void)run->read("/d/f");
      changes_untold(*other);
      wrong = stale(*run, "/d/f");
    }
    options.clock = &Clock::system();
    return wrong;
  }

  // Two clients of one process, which knows nothing of the second one's write.
  bool two_clients() {
    const auto one = client_of("/files");
    const auto other = client_of("/files");
    EXPECT_TRUE(write(*one, "/f", "old"));
    (void)read(*one, "/f");
    if (!write(*other, "/f", "new")) return true;  // they are in each other's way
    return read(*one, "/f") != "new";
  }

  // One of them shows a directory of the other's.
  bool clients_in_one_another() {
    const auto outer = client_of("/files");
    const auto inner = client_of("/files/sub");
    EXPECT_TRUE(write(*outer, "/sub/f", "old"));
    (void)read(*inner, "/f");
    EXPECT_TRUE(write(*outer, "/sub/f", "new"));
    return read(*inner, "/f") != "new";
  }

  // Another process wants to cache a directory inside the one that this process caches.
  bool lock_in_another() {
    const auto run = begin();
    RecoveryManager other(options.recovery, provider);
    return other.lock_backend({.identity_hash = 1, .enclosing = {hash64(backend->traits().identity)}}).has_value();
  }

  // A command that gets no lock. Wrong is that the server is driven out of its cache.
  bool command_beside_a_server() {
    const auto server = begin();
    const auto command = begin();
    server->recovery->check_now();
    return server->stage() != RecoveryStage::active;
  }

  // An erase that failed is still to be made again when the run is killed.
  bool killed_run() {
    options.domain.retry_first_ms = 600'000;
    put_in_backend("/d/f", "old");
    {
      const auto killed = begin();
      (void)killed->read("/d/f");
      changes_untold(*killed);
    }
    const auto next = begin();
    return stale(*next, "/d/f");
  }

  // The provider takes no pointer, so a writer on another machine cannot know of this process, nor it of that one.
  bool unconfirmed_pointer() {
    put_in_backend("/d/f", "old");
    provider->add_rule(
        {.op = ScriptedProvider::Op::put, .key_prefix = "epoch:", .action = ScriptedProvider::Action::lose});
    const auto run = begin();
    (void)run->read("/d/f");
    put_in_backend("/d/f", "new");
    return stale(*run, "/d/f");
  }

  // Wrong is that an object of a run that was killed is served, though its version is still the file's.
  bool inherited_discard() {
    // Ahead of the backend's own time, so that the file is not taken for just changed.
    ManualClock clock(Clock::system().wall_ns() + 60'000'000'000);
    options.clock = &clock;
    put_in_backend("/d/f", "text");
    (void)begin()->read("/d/f");
    return begin()->hits("/d/f");
  }

  // An attempt at the pointer that had failed lands late; later the pointer is evicted. Wrong is that the cache is
  // left.
  bool own_pointer() {
    provider->add_rule({.op = ScriptedProvider::Op::put,
                        .key_prefix = "epoch:",
                        .action = ScriptedProvider::Action::land_late,
                        .times = 1});
    const auto run = begin();
    EXPECT_EQ(provider->land_all(), 1U);
    run->recovery->check_now();
    if (run->stage() != RecoveryStage::active) return true;
    const CacheKey key = epoch_pointer_key(encode_key_part(options.recovery.name_space));
    EXPECT_TRUE(provider->erase(key, Deadline::in_ms(1'000)));
    run->recovery->check_now();
    return run->stage() != RecoveryStage::active;
  }

  // A child of fork() reads after its parent has written.
  bool child_of_fork() {
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    Child child([&](Child& self) {
      // What the parent does to files, which a child of a memory file system cannot see.
      put_in_backend("/d/f", "new");
      self.say();
      return run->read("/d/f") == "new" && run->write("/d/f", "by the child") == "read_only" ? 0 : 1;
    });
    EXPECT_TRUE(child.wait_for_word());
    return child.wait() != 0;
  }

 private:
  // A whole client of the files in a directory below the root.
  std::unique_ptr<Instance> client_of(const std::string& directory) const {
    std::filesystem::create_directories(root + directory);
    MountConfig mount;
    mount.path = "/";
    mount.type = "localfs";
    mount.local_dir = root + directory;
    Config config;
    config.mounts = {mount};
    config.cache.state_dir = options.recovery.state_dir;
    return Instance::open(config).value();
  }
  bool write(Instance& client, std::string_view path, std::string_view text) const {
    return client.fs().write(ctx, *Path::parse(path), text, 0, WriteFlag::create).has_value();
  }
  std::string read(Instance& client, std::string_view path) const {
    return client.fs().read(ctx, *Path::parse(path), 0, 0)->str();
  }

  // `run` writes /d/f, if it may, while the provider takes and forgets nothing.
  void changes_untold(WriterRun& run) {
    using Op = ScriptedProvider::Op;
    for (const Op op : {Op::put, Op::erase}) {
      provider->add_rule({.op = op, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
    }
    (void)run.write("/d/f", "new");
    provider->clear_rules();
  }
};

}  // namespace ragfs
