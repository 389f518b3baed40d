// Tests `ragfs doctor` with a Mooncake Store and an openYuanrong worker.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "tests/command_line/program.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/mooncake_cluster.h"
#include "tests/plugins/yuanrong_worker.h"

namespace ragfs::test {
namespace {

class EnginesDoctorCommand : public CommandLineTest {
 protected:
  Outcome doctor(const std::string& provider, const std::string& section) {
    dir_.write("tree/f.md", "content\n");
    dir_.write("ragfs.yaml",
               fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /, type: localfs, local_dir: tree}}\n"
                           "    cache:\n      provider: {}\n      {}\n",
                           provider, section));
    return run({"--config", dir_.file("ragfs.yaml"), "doctor"});
  }
  static void expect_output_contains(const Outcome& outcome, std::initializer_list<const char*> parts) {
    for (const char* part : parts) EXPECT_TRUE(contains(outcome.out, part)) << part << "\n" << outcome.out;
  }
};

TEST_F(EnginesDoctorCommand, ReportsYuanrongVersionOrFailure_INTEGRATION_NOTSAN) {
  if (const std::string reason = engine_test::missing_plugin("yuanrong"); !reason.empty()) GTEST_SKIP() << reason;
  engine_test::YuanrongWorker worker;
  const std::string section = fmt::format("yuanrong: {{port: {}, connect_timeout_ms: 500}}", worker.port());
  const Outcome healthy = doctor("yuanrong", section);
  EXPECT_EQ(healthy.code, 0) << healthy.err;
  expect_output_contains(healthy, {"a value was stored and read back", "openYuanrong DataSystem SDK 0.10.1"});
  worker.kill();
  const Outcome unreachable = doctor("yuanrong", section);
  EXPECT_NE(unreachable.code, 0);
  expect_output_contains(unreachable, {"FAIL  cache provider yuanrong", "the worker cannot be reached"});
}

TEST_F(EnginesDoctorCommand, ReportsMooncakeVersionOrFailure_FULL) {
  engine_test::MooncakeCluster cluster;
  const std::string start = "mooncake: {python: '" + cluster.python() + "', global_segment_size: ";
  // This host takes longer to start than a server waits for it.
  dir_.write("slow", fmt::format("#!/bin/sh\nsleep 3\nexec '{}' \"$@\"\n", cluster.python()));
  std::filesystem::permissions(dir_.file("slow"), std::filesystem::perms::owner_all);
  const Outcome healthy =
      doctor("mooncake", fmt::format("mooncake: {{python: '{}', global_segment_size: 64MiB}}", dir_.file("slow")));
  EXPECT_EQ(healthy.code, 0) << healthy.err;
  expect_output_contains(healthy, {"a value was stored and read back", "Mooncake client 0.3.15"});
  const Outcome without_memory = doctor("mooncake", start + "0}");
  EXPECT_NE(without_memory.code, 0);
  expect_output_contains(without_memory, {"FAIL  cache provider mooncake", "no writable segment"});
  cluster.kill();
  const Outcome unreachable = doctor("mooncake", start + "64MiB}");
  EXPECT_NE(unreachable.code, 0);
  expect_output_contains(unreachable, {"FAIL  cache provider mooncake"});
  EXPECT_FALSE(contains(unreachable.out, "has not responded yet")) << unreachable.out;
}

}  // namespace
}  // namespace ragfs::test
