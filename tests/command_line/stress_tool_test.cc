// Tests the command line of `ragfs-stress`, the randomized consistency test.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "tests/command_line/program.h"
#include "tests/s3/s3_server.h"
#include "tests/sql/sql_server.h"
#include "tests/support/as_file_system.h"
#include "tests/support/build_paths.h"
#include "tests/support/seed.h"

namespace ragfs::test {
namespace {

using Database = SqlConfig::Database;

Outcome ragfs_stress(const std::vector<std::string>& arguments) {
  return run(arguments, {.program = built_program("ragfs-stress")});
}

class StressTool : public CommandLineTest {};

TEST_F(StressTool, ReportsPassingRunsAsJson) {
  const Outcome outcome = ragfs_stress(
      {"--setting", "embedded", "--setting", "remote-like", "--operations", "3000", "--seed", "7", "--json"});
  ASSERT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  const auto report = nlohmann::json::parse(outcome.out);
  EXPECT_EQ(report.at("seed"), 7);
  EXPECT_EQ(report.at("passed"), true);
  ASSERT_EQ(report.at("runs").size(), 2U);
  EXPECT_EQ(report.at("runs")[0].at("setting"), "embedded");
  EXPECT_GE(report.at("runs")[0].at("operations"), 3'000);
  EXPECT_GT(report.at("runs")[0].at("hits"), 100);
  EXPECT_GT(report.at("runs")[1].at("provider_faults"), 10);
  EXPECT_EQ(report.at("runs")[1].at("violations"), 0);
}

TEST_F(StressTool, RunsRestartSetting) {
  const Outcome outcome = ragfs_stress({"--setting", "restarts", "--operations", "3000", "--seed", "1", "--json"});
  ASSERT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  const auto run = nlohmann::json::parse(outcome.out).at("runs")[0];
  EXPECT_GE(run.at("processes"), 8);
  EXPECT_GT(run.at("killed"), 0);
  dir_.write("tree/kept.md", "kept");
  dir_.write("ragfs.yaml", "storage:\n  agfs:\n    mounts:\n      - {path: /local, type: localfs, local_dir: tree}\n");
  const Outcome rejected = ragfs_stress({"-c", dir_.file("ragfs.yaml"), "--mount", "/local", "--setting", "restarts"});
  EXPECT_NE(rejected.code, 0);
  EXPECT_TRUE(contains(rejected.err, "has its own persistent backend")) << rejected.err;
}

// Regression: the provider name was checked only after the preceding runs had finished.
TEST_F(StressTool, RejectsUnknownProviderBeforeRunning) {
  const Outcome rejected = ragfs_stress({"--setting", "embedded", "--provider", "none-such"});
  EXPECT_NE(rejected.code, 0);
  EXPECT_TRUE(contains(rejected.err, "none-such")) << rejected.err;
  EXPECT_EQ(rejected.out, "");
}

TEST_F(StressTool, ReplaysScriptOrReportsInvalidLine) {
  const std::string script = source_file("tests/coherence/scripts/stamp_check.script");
  const Outcome outcome = ragfs_stress({"--script", script});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "no violations")) << outcome.out;
  EXPECT_EQ(nlohmann::json::parse(ragfs_stress({"--script", script, "--json"}).out).at("passed"), true);
  dir_.write("bad.script", "with wings\n");
  const Outcome rejected = ragfs_stress({"--script", dir_.file("bad.script")});
  EXPECT_NE(rejected.code, 0);
  EXPECT_TRUE(contains(rejected.err, "line 1")) << rejected.err;
  EXPECT_TRUE(contains(ragfs_stress({"--script", dir_.file("none")}).err, "cannot be read"));
}

TEST_F(StressTool, RunsOnProviderForGivenDuration) {
  const Outcome outcome = ragfs_stress({"--provider", "embedded", "--minutes", "0.01", "--seed", "1"});
  EXPECT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "no violations")) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "setting embedded seed")) << outcome.out;
}

TEST_F(StressTool, RunsOnMountedBackendsAndCleansUp_INTEGRATION) {
  const auto proxy = s3_test::S3Server::shared().hierarchical_proxy();
  s3::S3Config store = s3_test::S3Server::shared().fresh_config();
  store.endpoint = proxy->endpoint();
  const SqlConfig postgres = sql_test::SqlServer::shared(Database::postgresql).fresh_config();
  const SqlConfig mariadb = sql_test::SqlServer::shared(Database::mariadb).fresh_config();
  SqlConfig sqlite;
  sqlite.db_path = dir_.file("tree.db");
  dir_.write("secret", store.secret_access_key.value());
  dir_.write("tree/kept.md", "kept");
  const auto sql_mount_line = [&](const char* name, const SqlConfig& config) {
    dir_.write(std::string(name) + "-secret", config.server.password.value());
    return fmt::format(
        "      - {{path: /{0}, type: sqlfs, sql: {{backend: {0}, port: {1}, user: {2}, password_file: {0}-secret, "
        "database: {3}}}}}\n",
        name, config.server.port, config.server.user, config.server.database);
  };
  dir_.write("ragfs.yaml",
             fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /local, type: localfs, local_dir: tree}}\n"
                         "      - {{path: /memory, type: memfs}}\n      - {{path: /queue, type: queuefs, queue: "
                         "{{db_path: ':memory:'}}}}\n"
                         "      - {{path: /sqlite, type: sqlfs, sql: {{db_path: tree.db}}}}\n"
                         "      - {{path: /s3, type: s3fs, s3: {{bucket: {}, endpoint: '{}', prefix: {}, "
                         "access_key_id: {}, secret_access_key_file: secret}}}}\n",
                         store.bucket, store.endpoint, store.prefix, store.access_key_id) +
                 sql_mount_line("postgresql", postgres) + sql_mount_line("mariadb", mariadb));
  const std::unique_ptr<FileSystem> backends[] = {
      as_file_system(s3::S3Backend::open(store)).value(),
      as_file_system(LocalBackend::open({.root_dir = dir_.file("tree")})).value(),
      as_file_system(SqlBackend::open(sqlite)).value(), as_file_system(SqlBackend::open(postgres)).value(),
      as_file_system(SqlBackend::open(mariadb)).value()};
  const PathView kept = PathView::from_normal("/kept.md");
  for (const auto& backend : backends) ASSERT_TRUE(backend->write(Context(), kept, "kept", 0, WriteFlag::create));
  const std::string seed = std::to_string(seed_of_run());
  const auto run_on_mount = [&](const std::string& mount, const std::string& operations) {
    return ragfs_stress(
        {"--config", dir_.file("ragfs.yaml"), "--mount", mount, "--operations", operations, "--seed", seed});
  };
  for (const auto& [mount, operations] :
       {std::pair("/local", "2000"), std::pair("/memory", "2000"), std::pair("/s3", "200"), std::pair("/sqlite", "500"),
        std::pair("/postgresql", "500"), std::pair("/mariadb", "500")}) {
    const Outcome outcome = run_on_mount(mount, operations);
    EXPECT_EQ(outcome.code, 0) << mount << outcome.out << outcome.err;
    EXPECT_TRUE(contains(outcome.out, "no violations")) << outcome.out;
  }
  for (const auto& backend : backends) {
    EXPECT_EQ(backend->read_dir(Context(), PathView())->size(), 1U)
        << "only the existing file must remain in " << backend->traits().type;
    EXPECT_EQ(backend->read(Context(), kept, 0, 0)->str(), "kept");
  }
  EXPECT_TRUE(contains(run_on_mount("/queue", "10").err, "never cached"));
  EXPECT_TRUE(contains(run_on_mount("/no", "10").err, "/no"));
}

TEST_F(StressTool, RejectsInvalidOptions) {
  const Outcome setting = ragfs_stress({"--setting", "nope"});
  EXPECT_EQ(setting.code, 2);
  EXPECT_TRUE(contains(setting.err, "remote-like")) << setting.err;
  const Outcome engine = ragfs_stress({"--provider", "nope"});
  EXPECT_EQ(engine.code, 2);
  EXPECT_TRUE(contains(engine.err, "nope")) << engine.err;
  EXPECT_NE(ragfs_stress({"--threads", "0"}).code, 0);
  EXPECT_EQ(ragfs_stress({"--minutes", "-1"}).code, 2);
}

TEST_F(StressTool, UsageErrorsNameTheArgument) {
  EXPECT_TRUE(contains(ragfs_stress({"--help"}).out, "Examples"));
  for (const char* argument : {"--no-such-option", "-x", "one_too_many", "--seed", "--seed=-1", "--operations=1.5"}) {
    const Outcome outcome = ragfs_stress({argument});
    EXPECT_EQ(outcome.code, 2) << argument;
    EXPECT_EQ(outcome.out, "");
    EXPECT_TRUE(contains(outcome.err, argument) && contains(outcome.err, "--help")) << outcome.err;
  }
  EXPECT_EQ(nlohmann::json::parse(ragfs_stress({"--no-such-option", "--json"}).err)["error"]["exit_code"], 2);
}

}  // namespace
}  // namespace ragfs::test
