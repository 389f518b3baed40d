// RecoveryScenarios: one scenario for each rule about restarts, failovers and competing writers (docs/design.md,
// sections 3.6 and 3.9). rules_test.cc runs each with its rule enabled and disabled.
//
// Thread-safety: not thread-safe.
#pragma once

#include <array>
#include <functional>
#include <utility>

#include "ragfs/runtime/instance.h"
#include "tests/recovery/child.h"
#include "tests/recovery/recovery_fixture.h"

namespace ragfs {

// Each scenario returns true if it saw a failure. Unless its comment says otherwise, that is a stale read.
class RecoveryScenarios : public RecoveryFixture {
 public:
  // A run with the cache off changes the file. The pointer still names the previous run.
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

  // A run that cannot reach the provider changes the file and crashes.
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

  // A run changes the file while the provider is down, and activates the cache when it returns.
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

  // A delayed marker arrives after a later run has changed the file and failed to invalidate it.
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
      EXPECT_FALSE(second->close(50)) << "a failed delete is still pending";
    }
    provider->clear_rules();
    EXPECT_EQ(provider->land_all(), 1U);
    auto third = begin();
    return stale(*third, "/d/f");
  }

  // One shard of the provider is rolled back. The pointer and the marker are on another shard.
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

  // If the mutation clock restarted, old entries would look newer than the records that invalidate them.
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

  // An entry invalidated by a subtree record is still in the provider at the next warm start.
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

  // A put that timed out in one run arrives in the next run, after the file was removed.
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
    EXPECT_TRUE(next->domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
    EXPECT_EQ(provider->land_all(), 1U);
    return stale(*next, "/d/f");
  }

  // A fill of the previous run is still in progress when the next run starts.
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
    EXPECT_TRUE(next->domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
    gate.open();
    reader.join();
    return stale(*next, "/d/f");
  }

  // The first run writes after close().
  bool mutation_after_close() {
    put_in_backend("/d/f", "old");
    auto first = begin();
    (void)first->read("/d/f");
    EXPECT_TRUE(first->close());
    EXPECT_EQ(first->write("/d/f", "new"), "ok");
    auto next = begin();
    return stale(*next, "/d/f");
  }

  // The provider fails over to a replica that missed the last write.
  bool failover() {
    remote_provider();
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    const ScriptedProvider::State before = provider->snapshot();
    EXPECT_EQ(run->write("/d/f", "new"), "ok");
    EXPECT_TRUE(run->domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
    provider->restore(before);
    provider->new_incarnation();
    return stale(*run, "/d/f");
  }

  // A mutation occurs between the version check of an old entry and its update to the new epoch.
  bool restamp_is_fill() {
    // The clock runs ahead of the backend's, so that the file does not look recently modified.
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
    EXPECT_EQ(next->read("/d/f"), "old") << "the entry was valid when it was checked";
    EXPECT_TRUE(next->domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
    PausePoints::clear();
    return stale(*next, "/d/f");
  }

  // The file changes during a run that does not cache its mount, so that run's marker must omit the backend.
  bool uncached_mount() {
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    {
      RunOptions uncached = options;
      uncached.mount.enabled = false;
      WriterRun second(uncached, backend, provider);
      EXPECT_TRUE(second.warm());
      put_in_backend("/d/f", "new");  // as an uncached mount would
      EXPECT_TRUE(second.close());
    }
    auto next = begin();
    EXPECT_TRUE(next->warm());
    return stale(*next, "/d/f");
  }

  // The file is edited between two runs.
  bool edited_while_down() {
    options.domain.verify_inherited = true;
    options.mount.use.verify_earlier_runs = true;
    put_in_backend("/d/f", "old");
    read_and_close("/d/f");
    put_in_backend("/d/f", "new");
    auto next = begin();
    EXPECT_TRUE(next->warm());
    return stale(*next, "/d/f");
  }

  // The state directory is copied. A run with the cache off then updates the first directory.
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

  // The wall clock is set back between two runs, so that an expired entry looks fresh.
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

  // A file is added to a directory after the run that cached the listing has crashed.
  bool inherited_listing() {
    options.domain.verify_inherited = true;
    put_in_backend("/d/f", "x");
    const auto names = [&](WriterRun& run) { return run.fs->read_dir(ctx, *Path::parse("/d"))->size(); };
    EXPECT_EQ(names(*begin()), 1U);
    put_in_backend("/d/g", "y");
    return names(*begin()) != 2;
  }

  // A process on another host writes the file and fails to invalidate it.
  bool foreign_pointer() {
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    RunOptions elsewhere = options;
    elsewhere.recovery.state_dir = options.recovery.state_dir + "-elsewhere";
    WriterRun other(elsewhere, backend, provider);
    run->recovery->check_now();
    (void)run->read("/d/f");  // would cache the file again
    write_without_invalidating(other);
    return stale(*run, "/d/f");
  }

  // A second process on the same host writes the file.
  bool second_process() {
    put_in_backend("/d/f", "old");
    auto run = begin();
    (void)run->read("/d/f");
    auto second = begin();
    write_without_invalidating(*second);
    return stale(*run, "/d/f");
  }

  // Two caching processes use `shared: true`.
  bool shared_processes() {
    // The clock runs ahead of the backend's, so that the file does not look recently modified.
    ManualClock clock(Clock::system().wall_ns() + 60'000'000'000);
    options.clock = &clock;
    options.recovery.shared = true;
    put_in_backend("/d/f", "old");
    bool wrong = false;
    {
      auto run = begin();
      auto other = begin();
      (void)run->read("/d/f");
      write_without_invalidating(*other);
      wrong = stale(*run, "/d/f");
    }
    options.clock = &Clock::system();
    return wrong;
  }

  // Two clients in one process mount the same directory, and the second one writes.
  bool two_clients() {
    const auto one = client_of("/files");
    const auto other = client_of("/files");
    EXPECT_TRUE(write(*one, "/f", "old"));
    (void)read(*one, "/f");
    if (!write(*other, "/f", "new")) return true;  // a lock conflict is a failure too
    return read(*one, "/f") != "new";
  }

  // One client mounts a subdirectory of the other's mount.
  bool clients_in_one_another() {
    const auto outer = client_of("/files");
    const auto inner = client_of("/files/sub");
    EXPECT_TRUE(write(*outer, "/sub/f", "old"));
    (void)read(*inner, "/f");
    EXPECT_TRUE(write(*outer, "/sub/f", "new"));
    return read(*inner, "/f") != "new";
  }

  // Fails if another process can lock a subdirectory of the cached directory.
  bool lock_in_another() {
    const auto run = begin();
    RecoveryManager other(options.recovery, provider);
    return other.lock_backend({.identity_hash = 1, .enclosing = {hash64(backend->traits().identity)}}).has_value();
  }

  // Fails if a command that cannot get the lock makes the server stop using its cache.
  bool command_beside_a_server() {
    const auto server = begin();
    const auto command = begin();
    server->recovery->check_now();
    return server->stage() != RecoveryStage::active;
  }

  // The run crashes while a failed delete is waiting for its retry.
  bool killed_run() {
    options.domain.retry_first_ms = 600'000;
    put_in_backend("/d/f", "old");
    {
      const auto killed = begin();
      (void)killed->read("/d/f");
      write_without_invalidating(*killed);
    }
    const auto next = begin();
    return stale(*next, "/d/f");
  }

  // The provider loses all pointer writes, so writers on different hosts cannot detect each other.
  bool unconfirmed_pointer() {
    put_in_backend("/d/f", "old");
    provider->add_rule(
        {.op = ScriptedProvider::Op::put, .key_prefix = "epoch:", .action = ScriptedProvider::Action::lose});
    const auto run = begin();
    (void)run->read("/d/f");
    put_in_backend("/d/f", "new");
    return stale(*run, "/d/f");
  }

  // Fails if `inherited: discard` serves an entry of a crashed run, even one that is up to date.
  bool inherited_discard() {
    // The clock runs ahead of the backend's, so that the file does not look recently modified.
    ManualClock clock(Clock::system().wall_ns() + 60'000'000'000);
    options.clock = &clock;
    put_in_backend("/d/f", "text");
    (void)begin()->read("/d/f");
    return begin()->hits("/d/f");
  }

  // A timed-out pointer write arrives late, and then the pointer is evicted. Fails if the cache is deactivated.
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
      // Stands in for a write by the parent, which the child's copy of the in-memory backend would not show.
      put_in_backend("/d/f", "new");
      self.notify_parent();
      return run->read("/d/f") == "new" && run->write("/d/f", "by the child") == "read_only" ? 0 : 1;
    });
    EXPECT_TRUE(child.wait_for_notification());
    return child.wait() != 0;
  }

 private:
  // Opens an Instance that mounts `directory`, a path below root.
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

  // Tries to write /d/f while all puts and deletes of file entries fail.
  void write_without_invalidating(WriterRun& run) {
    using Op = ScriptedProvider::Op;
    for (const Op op : {Op::put, Op::erase}) {
      provider->add_rule({.op = op, .key_prefix = "file:", .action = ScriptedProvider::Action::fail});
    }
    (void)run.write("/d/f", "new");
    provider->clear_rules();
  }
};

}  // namespace ragfs
