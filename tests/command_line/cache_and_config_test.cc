// Tests the output, effects and exit codes of the `cache`, `config` and `doctor` commands.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <nlohmann/json.hpp>

#include "tests/command_line/program.h"

namespace ragfs::test {
namespace {

using nlohmann::json;

json expect_json(const std::string& text) {
  json out = json::parse(text, nullptr, false);
  EXPECT_FALSE(out.is_discarded()) << text;
  return out;
}

// Parses the last line of a shell's output as JSON.
json parse_last_line(const Outcome& outcome) {
  std::stringstream lines(outcome.out);
  std::string line;
  std::string last;
  while (std::getline(lines, line)) last = line;
  return expect_json(last);
}

class CacheCommands : public CommandLineTest {
 protected:
  void SetUp() override { dir_.write("d/f.md", "content\n"); }
  json stats_after(const std::string& lines) {
    RunOptions options;
    options.input = lines + "cache stats\n";
    const Outcome outcome = run({"--root", dir_.path(), "--json", "shell"}, options);
    EXPECT_EQ(outcome.code, 0) << outcome.err;
    return parse_last_line(outcome);
  }
};

TEST_F(CacheCommands, StatsCountMissThenHit) {
  const json stats = stats_after("cat /d/f.md\ncat /d/f.md\ncat /d/f.md\n");
  EXPECT_EQ(stats["configured"], true);
  EXPECT_EQ(stats["on"], true);
  EXPECT_EQ(stats["provider"], "embedded");
  EXPECT_EQ(stats["state"], "closed");
  EXPECT_EQ(stats["misses"], 1);
  EXPECT_EQ(stats["hits"], 2);
  EXPECT_EQ(stats["counters"]["file_hit"], 2);
  EXPECT_EQ(stats["provider_metrics"]["dram_objects"], 1);
  const Outcome plain = shell("cat /d/f.md\ncat /d/f.md\ncache stats\n");
  EXPECT_TRUE(contains(plain.out, "hit rate    50.0% (2 of 4)")) << plain.out;  // cat also calls stat()
}

TEST_F(CacheCommands, OffBypassesCacheAndOnRestoresIt) {
  json stats = stats_after("cat /d/f.md\ncache off\ncat /d/f.md\n");
  EXPECT_EQ(stats["on"], false);
  EXPECT_EQ(stats["hits"], 0);
  EXPECT_EQ(stats["counters"]["bypass"], 1);
  stats = stats_after("cat /d/f.md\ncache off\ncat /d/f.md\ncache on\ncat /d/f.md\n");
  EXPECT_EQ(stats["on"], true);
  EXPECT_EQ(stats["hits"], 1);
}

TEST_F(CacheCommands, NoStaleReadAfterWriteWhileOff) {
  const Outcome outcome = shell("cat /d/f.md\ncache off\nwrite /d/f.md new\ncache on\ncat /d/f.md\n");
  EXPECT_TRUE(outcome.out.ends_with("cache is on\nnew")) << outcome.out << outcome.err;
}

TEST_F(CacheCommands, TopListsHotKeysAndWarmLoadsThem) {
  const Outcome outcome = shell("cat /d/f.md\ncat /d/f.md\ncache top\ncache flush\ncache warm\ncache warm\n");
  EXPECT_TRUE(contains(outcome.out, "2  /d/f.md\n")) << outcome.out;
  // Regression: `warm` counted flushed objects as cached, so the next read was a miss.
  EXPECT_TRUE(contains(outcome.out, "1 hot key: 0 already cached, 1 read, 0 not found, 0 failed\n")) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "1 hot key: 1 already cached, 0 read, 0 not found, 0 failed\n")) << outcome.out;
  EXPECT_EQ(stats_after("cat /d/f.md\ncache flush\ncache warm\ncat /d/f.md\n")["hits"], 1);
}

TEST_F(CacheCommands, FlushAndInvalidateMakeTheNextReadAMiss) {
  EXPECT_EQ(stats_after("cat /d/f.md\ncache flush\ncat /d/f.md\n")["hits"], 0);
  EXPECT_EQ(stats_after("cat /d/f.md\ncache invalidate /d/f.md\ncat /d/f.md\n")["hits"], 0);
  EXPECT_EQ(stats_after("cat /d/f.md\ncache invalidate /d\ncat /d/f.md\n")["hits"], 0)
      << "invalidation covers the subtree";
  EXPECT_EQ(stats_after("cat /d/f.md\ncache invalidate /other\ncat /d/f.md\n")["hits"], 1);
}

TEST_F(CacheCommands, FlushReportsItsEffect) {
  const json stats = stats_after("cat /d/f.md\ncache flush\ncat /d/f.md\n");
  EXPECT_EQ(stats["counters"]["new_epoch"], 1);
  EXPECT_EQ(stats["hits"], 0) << "the old object must be rejected";
  EXPECT_TRUE(contains(shell("cache flush\n").out, "cache is empty"));
  EXPECT_TRUE(contains(ragfs({"cache", "flush"}).err, "no running process"));
}

TEST_F(CacheCommands, VerifyComparesCacheWithBackend) {
  const Outcome outcome = shell("cat /d/f.md\ncache verify\ncache verify /d/f.md\n");
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "1 object compared of")) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "0 mismatched, 0 unreadable")) << outcome.out;
  EXPECT_EQ(shell("cache verify /not/there\n").code, 1);
}

TEST_F(CacheCommands, PurgeErasesTheObjectsOfOneAccount) {
  EXPECT_TRUE(contains(shell("cat /d/f.md\ncache purge --account d\n").out, "1 object of d erased"));
  EXPECT_TRUE(contains(shell("cache purge --account d\n").out, "0 objects of d erased"));
  const Outcome mistyped = shell("cat /d/f.md\ncache purge --account other\n");
  EXPECT_EQ(mistyped.code, 1);
  EXPECT_TRUE(contains(mistyped.err, "neither the storage nor the cache has an account \"other\"")) << mistyped.err;
  EXPECT_EQ(stats_after("cat /d/f.md\ncache purge --account d\ncat /d/f.md\n")["hits"], 0);
  EXPECT_EQ(ragfs({"cache", "purge"}).code, 2);
}

// An earlier run wrote the account's data to the cache disk. After the purge, no file there may contain it.
TEST_F(CacheCommands, PurgeRemovesTheBytesFromTheDisk) {
  dir_.write("files/d/f.md", "the secret of d\n");
  dir_.write("files/e/f.md", "what e wrote\n");
  dir_.write("disk/.keep", "");
  std::filesystem::remove(dir_.path() + "/disk/.keep");
  dir_.write("ragfs.yaml", "storage:\n  agfs:\n    mounts:\n      - {path: /, type: localfs, local_dir: " +
                               dir_.path() + "/files}\n    cache:\n      state_dir: " + dir_.path() +
                               "/state\n      embedded: {disk: {directories: [" + dir_.path() + "/disk]}}\n");
  const auto on_disk = [&](std::string_view text) {
    for (const auto& entry : std::filesystem::directory_iterator(dir_.path() + "/disk")) {
      std::ifstream file(entry.path(), std::ios::binary);
      if (std::string(std::istreambuf_iterator<char>(file), {}).contains(text)) return true;
    }
    return false;
  };
  const auto with_disk = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"-c", dir_.path() + "/ragfs.yaml"});
    return run(arguments);
  };
  EXPECT_EQ(with_disk({"cat", "/d/f.md", "/e/f.md"}).code, 0);
  ASSERT_TRUE(on_disk("the secret of d"));
  const Outcome purged = with_disk({"--json", "cache", "purge", "--account", "d"});
  ASSERT_EQ(purged.code, 0) << purged.err;
  EXPECT_GE(expect_json(purged.out)["erased"], 1);
  EXPECT_EQ(with_disk({"cache", "purge", "--account", "d"}).err, "")
      << "the disk cache outlives the process, so no warning";
  EXPECT_FALSE(on_disk("the secret of d"));
  EXPECT_TRUE(on_disk("what e wrote")) << "other accounts stay on the disk";
  EXPECT_TRUE(contains(with_disk({"cat", "/d/f.md"}).out, "the secret of d"));
}

TEST_F(CacheCommands, RejectsProcessLocalCommandOutsideShell) {
  const Outcome outcome = ragfs({"cache", "flush"});
  EXPECT_EQ(outcome.code, 6);
  EXPECT_TRUE(contains(outcome.err, "no running process")) << outcome.err;
  EXPECT_EQ(expect_json(shell("cache off --json\n").out)["message"], "cache is off");
  EXPECT_EQ(ragfs({"cache", "invalidate"}).code, 2);
  EXPECT_EQ(ragfs({"cache", "invalidate", "/../x"}).code, 2);
}

TEST_F(CacheCommands, BypassCacheReadsFromBackend) {
  RunOptions options;
  options.input = "cat /d/f.md\ncat /d/f.md\ncache stats\n";
  const Outcome outcome = run({"--root", dir_.path(), "--json", "--bypass-cache", "shell"}, options);
  EXPECT_EQ(parse_last_line(outcome)["hits"], 0) << outcome.out;
}

// --- configuration ---

class ConfigCommands : public CommandLineTest {
 protected:
  std::string write_config(const std::string& cache, const std::string& name = "ragfs.yaml") {
    dir_.write("tree/f.md", "content\n");
    dir_.write(name, "storage:\n  agfs:\n    mounts:\n      - {path: /, type: localfs, local_dir: tree}\n    cache:\n" +
                         cache);
    return dir_.file(name);
  }
};

TEST_F(ConfigCommands, CheckReportsEveryProblemWithItsLocation) {
  const std::string good = write_config("      provider: embedded\n");
  Outcome outcome = run({"config", "check", good});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  EXPECT_EQ(outcome.out, good + ": ok\n");
  EXPECT_EQ(expect_json(run({"--json", "config", "check", good}).out)["ok"], true);
  EXPECT_EQ(run({"--config", good, "cat", "/f.md"}).out, "content\n");

  const std::string bad =
      write_config("      provider: memcached\n      operation_timeout_ms: 0\n      enabld: true\n");
  outcome = run({"config", "check", bad});
  EXPECT_EQ(outcome.code, 3);
  EXPECT_EQ(outcome.out, "");
  for (const char* part : {":6: storage.agfs.cache.provider: \"memcached\" is not allowed; one of embedded, redis",
                           ":7: storage.agfs.cache.operation_timeout_ms: 0 is not allowed; an integer from 1 to 60000",
                           ":8: storage.agfs.cache.enabld: unknown key; did you mean \"enabled\"?"}) {
    EXPECT_TRUE(contains(outcome.err, part)) << part << "\n" << outcome.err;
  }
  const json error = expect_json(run({"--json", "config", "check", bad}).err)["error"];
  EXPECT_EQ(error["kind"], "config");
  EXPECT_EQ(error["exit_code"], 3);
}

TEST_F(ConfigCommands, CommandsRejectInvalidConfiguration) {
  const std::string bad = write_config("      sdk_concurrency: -1\n");
  for (const std::vector<std::string>& command :
       std::vector<std::vector<std::string>>{{"ls"}, {"cat", "/f.md"}, {"cache", "stats"}, {"doctor"}, {"shell"}}) {
    std::vector<std::string> arguments{"--config", bad};
    arguments.insert(arguments.end(), command.begin(), command.end());
    const Outcome outcome = run(arguments);
    EXPECT_EQ(outcome.code, 3) << command[0] << outcome.out << outcome.err;
    EXPECT_TRUE(contains(outcome.err + outcome.out, "sdk_concurrency")) << command[0] << outcome.err;
  }
}

TEST_F(ConfigCommands, CheckRejectsUnreadableRootKey) {
  const std::string file = write_config("      enabled: false\n    encryption:\n      root_key_file: root.key\n");
  Outcome outcome = run({"config", "check", file});
  EXPECT_EQ(outcome.code, 3) << outcome.out;
  EXPECT_TRUE(contains(outcome.err, "root.key cannot be read")) << outcome.err;
  dir_.write("root.key", std::string(64, 'a') + "\n");
  outcome = run({"config", "check", file});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
}

TEST_F(ConfigCommands, CheckRejectsMissingOrMalformedFiles) {
  const auto expect_rejected = [&](const std::string& file, const std::string& part) {
    const Outcome outcome = run({"config", "check", file});
    EXPECT_EQ(outcome.code, 3) << outcome.err;
    EXPECT_TRUE(contains(outcome.err, part)) << outcome.err;
  };
  expect_rejected(dir_.file("nope.yaml"), "No such file or directory");
  expect_rejected(dir_.path(), "directory");
  dir_.write("broken.yaml", "storage: [1, 2\n");
  expect_rejected(dir_.file("broken.yaml"), "broken.yaml:");
  dir_.write("list.yaml", "- a\n- b\n");
  expect_rejected(dir_.file("list.yaml"), "list.yaml");
  dir_.write("nul.yaml", std::string("storage:\0\n", 10));
  EXPECT_EQ(run({"config", "check", dir_.file("nul.yaml")}).code, 3);
}

// Copying the program away from its plugins simulates a build without them.
TEST_F(ConfigCommands, MissingProviderPluginFailsAtStartup) {
  const std::string alone = dir_.file("ragfs-alone");
  std::filesystem::copy_file(built_program("ragfs"), alone);
  for (const std::string provider : {"mooncake", "yuanrong"}) {
    const std::string config = write_config("      provider: " + provider + "\n", provider + ".yaml");
    const Outcome outcome = run({"--config", config, "cat", "/f.md"}, {.program = alone});
    EXPECT_EQ(outcome.code, 3) << outcome.err;
    EXPECT_TRUE(contains(outcome.err, "cache provider \"" + provider + "\" is not in this build")) << outcome.err;
    EXPECT_EQ(outcome.out, "");
  }
}

TEST_F(ConfigCommands, ShowPrintsValidEffectiveConfiguration) {
  const std::string good = write_config("      sdk_concurrency: 7\n");
  const Outcome output = run({"--config", good, "config", "show"});
  EXPECT_EQ(output.code, 0);
  EXPECT_TRUE(contains(output.out, "sdk_concurrency: 7")) << output.out;
  dir_.write("again.yaml", output.out);
  EXPECT_EQ(run({"config", "check", dir_.file("again.yaml")}).code, 0);
  EXPECT_EQ(expect_json(
                run({"--config", good, "--json", "config", "show"}).out)["storage"]["agfs"]["cache"]["sdk_concurrency"],
            7);
  EXPECT_TRUE(expect_json(run({"config", "schema"}).out).contains("properties"));
}

TEST_F(ConfigCommands, DoctorPrintsOneLinePerProblem) {
  const Outcome outcome = run({"--config", write_config("      providr: embedded\n      colour: red\n"), "doctor"});
  EXPECT_EQ(outcome.code, 3);
  EXPECT_TRUE(contains(outcome.out, "providr: unknown key")) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "\n      ")) << outcome.out;
  EXPECT_FALSE(contains(outcome.out, "\\x0a")) << outcome.out;
}

TEST_F(ConfigCommands, DoctorReportsPassedChecks) {
  const Outcome outcome = run({"--config", write_config("      provider: embedded\n"), "doctor"});
  EXPECT_EQ(outcome.code, 0) << outcome.out << outcome.err;
  EXPECT_TRUE(contains(outcome.out, "cache provider embedded: works")) << outcome.out;
}

TEST_F(ConfigCommands, DoctorReportsEachFailedMount) {
  dir_.write("mounts.yaml",
             "storage:\n  agfs:\n    mounts:\n      - {path: /a, type: sqlfs, sql: {db_path: no/such/tree.db}}\n"
             "      - {path: /b, type: sqlfs, sql: {backend: postgresql, port: 1, user: u, database: d}}\n"
             "      - {path: /c, type: sqlfs, sql: {backend: mariadb, port: 1, user: u, database: d}}\n"
             "      - {path: /d, type: memfs}\n");
  const Outcome outcome = run({"--config", dir_.file("mounts.yaml"), "doctor"});
  EXPECT_NE(outcome.code, 0);
  for (const char* part : {"mount /a (sqlfs): I/O error: database", "unable to open database file",
                           "mount /b (sqlfs): network error: postgresql://u@127.0.0.1:1/d", "Connection refused",
                           "mount /c (sqlfs): network error: mysql://u@127.0.0.1:1/d"}) {
    EXPECT_TRUE(contains(outcome.out, part)) << part << "\n" << outcome.out;
  }
  EXPECT_FALSE(contains(outcome.out, "mount /d")) << outcome.out;
}

}  // namespace
}  // namespace ragfs::test
