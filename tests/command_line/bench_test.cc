// `ragfs-stress`: the harness of the randomized test as a command.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "tests/command_line/program.h"
#include "tests/s3/s3_server.h"
#include "tests/sql/sql_server.h"
#include "tests/support/build_paths.h"

namespace ragfs::test {
namespace {

using Database = SqlConfig::Database;

Outcome ragfs_stress(const std::vector<std::string>& arguments) {
  return run(arguments, {.program = built_program("ragfs-stress")});
}

class BenchCoherence : public CommandLineTest {};

TEST_F(BenchCoherence, SaysThatNoAnswerWasWrong) {
  const Outcome outcome = ragfs_stress(
      {"--setting", "embedded", "--setting", "remote-like", "--operations", "3000", "--seed", "7", "--json"});
  ASSERT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  const auto answer = nlohmann::json::parse(outcome.out);
  EXPECT_EQ(answer.at("seed"), 7);
  EXPECT_EQ(answer.at("passed"), true);
  ASSERT_EQ(answer.at("runs").size(), 2U);
  EXPECT_EQ(answer.at("runs")[0].at("setting"), "embedded");
  EXPECT_GE(answer.at("runs")[0].at("operations"), 3'000);
  EXPECT_GT(answer.at("runs")[0].at("hits"), 100);
  EXPECT_GT(answer.at("runs")[1].at("provider_faults"), 10);
  EXPECT_EQ(answer.at("runs")[1].at("violations"), 0);
}

TEST_F(BenchCoherence, RestartsAgainAndAgain) {
  const Outcome outcome = ragfs_stress({"--setting", "restarts", "--operations", "3000", "--json"});
  ASSERT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  const auto run = nlohmann::json::parse(outcome.out).at("runs")[0];
  EXPECT_GE(run.at("processes"), 8);
  EXPECT_GT(run.at("killed"), 0);
  EXPECT_GT(run.at("warm"), 0);
  dir_.write("tree/kept.md", "kept");
  dir_.write("ragfs.yaml", "storage:\n  agfs:\n    mounts:\n      - {path: /local, type: localfs, local_dir: tree}\n");
  const Outcome refused = ragfs_stress({"-c", dir_.file("ragfs.yaml"), "--mount", "/local", "--setting", "restarts"});
  EXPECT_NE(refused.code, 0);
  EXPECT_TRUE(contains(refused.err, "no other backend goes with it")) << refused.err;
}

// It was found out when its turn came, after all runs before it.
TEST_F(BenchCoherence, AnUnknownProviderIsNamedBeforeAnythingRuns) {
  const Outcome refused = ragfs_stress({"--setting", "embedded", "--provider", "none-such"});
  EXPECT_NE(refused.code, 0);
  EXPECT_TRUE(contains(refused.err, "none-such")) << refused.err;
  EXPECT_EQ(refused.out, "");
}

TEST_F(BenchCoherence, TellsAScriptOrTheLineThatCannotBeRead) {
  const std::string known = source_file("tests/coherence/scripts/near_erase.script");
  const Outcome outcome = ragfs_stress({"--script", known});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "no answer was wrong")) << outcome.out;
  EXPECT_EQ(nlohmann::json::parse(ragfs_stress({"--script", known, "--json"}).out).at("passed"), true);
  dir_.write("bad.script", "with wings\n");
  const Outcome refused = ragfs_stress({"--script", dir_.file("bad.script")});
  EXPECT_NE(refused.code, 0);
  EXPECT_TRUE(contains(refused.err, "line 1")) << refused.err;
  EXPECT_TRUE(contains(ragfs_stress({"--script", dir_.file("none")}).err, "cannot be read"));
}

TEST_F(BenchCoherence, RunsOverAnEngineForATime) {
  const Outcome outcome = ragfs_stress({"--provider", "embedded", "--minutes", "0.01"});
  EXPECT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "no answer was wrong")) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "setting embedded seed")) << outcome.out;
}

TEST_F(BenchCoherence, RunsOverTheStorageOfAMountAndLeavesNothingThere) {
  const auto proxy = s3_test::S3Server::shared().hierarchical_proxy();
  s3::S3Config store = s3_test::S3Server::shared().fresh_config();
  store.endpoint = proxy->endpoint();
  const SqlConfig postgres = sql_test::SqlServer::shared(Database::postgresql).fresh_config();
  const SqlConfig mariadb = sql_test::SqlServer::shared(Database::mariadb).fresh_config();
  SqlConfig sqlite;
  sqlite.db_path = dir_.file("tree.db");
  dir_.write("secret", store.secret_access_key);
  dir_.write("tree/kept.md", "kept");
  const auto server = [&](const char* name, const SqlConfig& config) {
    dir_.write(std::string(name) + "-secret", config.server.password);
    return fmt::format(
        "      - {{path: /{0}, type: sqlfs, sql: {{backend: {0}, port: {1}, user: {2}, password_file: {0}-secret, "
        "database: {3}}}}}\n",
        name, config.server.port, config.server.user, config.server.database);
  };
  dir_.write("ragfs.yaml",
             fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /local, type: localfs, local_dir: tree}}\n"
                         "      - {{path: /memory, type: memfs}}\n      - {{path: /queue, type: queuefs}}\n"
                         "      - {{path: /sqlite, type: sqlfs, sql: {{db_path: tree.db}}}}\n"
                         "      - {{path: /s3, type: s3fs, s3: {{bucket: {}, endpoint: '{}', prefix: {}, "
                         "access_key_id: {}, secret_access_key_file: secret}}}}\n",
                         store.bucket, store.endpoint, store.prefix, store.access_key_id) +
                 server("postgresql", postgres) + server("mariadb", mariadb));
  const std::unique_ptr<FileSystem> others[] = {
      s3::S3FileSystem::open(store).value(), LocalFileSystem::open({.root_dir = dir_.file("tree")}).value(),
      SqlFileSystem::open(sqlite).value(), SqlFileSystem::open(postgres).value(), SqlFileSystem::open(mariadb).value()};
  const PathView kept = PathView::from_normal("/kept.md");
  for (const auto& other : others) ASSERT_TRUE(other->write(Context(), kept, "kept", 0, WriteFlag::create));
  const auto bench = [&](const std::string& mount, const std::string& operations) {
    return ragfs_stress({"--config", dir_.file("ragfs.yaml"), "--mount", mount, "--operations", operations});
  };
  for (const auto& [mount, operations] :
       {std::pair("/local", "2000"), std::pair("/memory", "2000"), std::pair("/s3", "200"), std::pair("/sqlite", "500"),
        std::pair("/postgresql", "500"), std::pair("/mariadb", "500")}) {
    const Outcome outcome = bench(mount, operations);
    EXPECT_EQ(outcome.code, 0) << mount << outcome.out << outcome.err;
    EXPECT_TRUE(contains(outcome.out, "no answer was wrong")) << outcome.out;
  }
  for (const auto& other : others) {
    EXPECT_EQ(other->read_dir(Context(), PathView())->size(), 1U)
        << "the mount's own file, in " << other->traits().type;
    EXPECT_EQ(other->read(Context(), kept, 0, 0)->str(), "kept");
  }
  EXPECT_TRUE(contains(bench("/queue", "10").err, "never cached"));
  EXPECT_TRUE(contains(bench("/no", "10").err, "/no"));
}

TEST_F(BenchCoherence, RefusesWhatItCannotRun) {
  const Outcome setting = ragfs_stress({"--setting", "nope"});
  EXPECT_EQ(setting.code, 2);
  EXPECT_TRUE(contains(setting.err, "remote-like")) << setting.err;
  const Outcome engine = ragfs_stress({"--provider", "nope"});
  EXPECT_EQ(engine.code, 2);
  EXPECT_TRUE(contains(engine.err, "nope")) << engine.err;
  EXPECT_NE(ragfs_stress({"--threads", "0"}).code, 0);
  EXPECT_EQ(ragfs_stress({"--minutes", "-1"}).code, 2);
}

TEST_F(BenchCoherence, UsageErrorsNameTheArgument) {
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
