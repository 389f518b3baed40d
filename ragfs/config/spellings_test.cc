// Configuration files as people and templates write them: each gives the result of a clean file, or names the cause.
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/config/field_text.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/scalars.h"
#include "ragfs/config/variables.h"

namespace ragfs {
namespace {

constexpr std::string_view kStart = "storage:\n  agfs:\n    mounts: [{path: /, type: memfs}]\n";
constexpr std::string_view kEncryption = "    encryption:\n      root_key_file: /key\n";

std::string with_cache_line(const std::string& line) {
  return std::string(kStart) + "    cache:\n      " + line + "\n" + std::string(kEncryption);
}

std::string with_mount(const std::string& mount) { return "storage: {agfs: {mounts: [{path: /, " + mount + "}]}}\n"; }

// Returns the configuration with all its defaults, or the error.
std::string outcome_of(const std::string& text) {
  const auto config = parse_config(text, "/etc/f");
  return config ? config_as_yaml(*config) : config.error().message;
}

void expect_outcome(const std::string& text, const std::string& part) {
  const std::string outcome = outcome_of(text);
  EXPECT_TRUE(outcome.contains(part)) << text << "\ngives\n" << outcome;
}

// `text` must be ASCII.
std::string as_utf16(std::string_view text, bool is_big_endian) {
  std::string wide = is_big_endian ? "\xFE\xFF" : "\xFF\xFE";
  for (const char c : text) wide += is_big_endian ? std::string{'\0', c} : std::string{c, '\0'};
  return wide;
}

TEST(ConfigSpellings, AnUnknownTagIsAnError) {
  for (const char* line :
       {"namespace: !ENV STAGE", "namespace: !ENV 'STAGE'", "!ENV namespace: a", "namespace: !ENV null",
        "bypass_globs: !ENV [a]", "bypass_globs: [!ENV a]", "embedded: !ENV {}"}) {
    expect_outcome(with_cache_line(line), "unknown tag !ENV;");
  }
  expect_outcome("!ENV\nlog: {}\n", ":1:1: unknown tag !ENV;");
  expect_outcome(with_cache_line("namespace: !!binary YQ=="), "unknown tag !!binary;");
  expect_outcome(with_cache_line("bypass_globs: !!str [a]"), "unknown tag !!str;");
  expect_outcome(with_cache_line("namespace: !hunter2"), "unknown tag;");  // perhaps a password
  for (const char* line : {"sdk_concurrency: !!int 3", "bypass_globs: !!seq [a, '!b']", "embedded: !!map {}"}) {
    EXPECT_FALSE(outcome_of(with_cache_line(line)).contains("unknown tag")) << line;
  }
}

TEST(ConfigSpellings, MountsKeepDataInMemoryOnlyOnRequest) {
  expect_outcome(with_mount("type: sqlfs"), "mounts[0].sql.db_path: is missing");
  expect_outcome(with_mount("type: sqlfs, sql: {db_path: ''}"), "mounts[0].sql.db_path: is missing");
  expect_outcome(with_mount("type: queuefs"), "mounts[0].queue.db_path: is missing");
  expect_outcome(with_mount("type: memfs, backups: [{name: b, type: sqlfs}]"), "backups[0].sql.db_path: is missing");
  expect_outcome(R"({"storage": {"agfs": {"backups": {"items": [{"name": "b", "backend": "sqlfs"}]}}}})",
                 "db_path: is missing");
  for (const char* mount : {"type: sqlfs, sql: {db_path: ':memory:'}", "type: queuefs, queue: {db_path: ':memory:'}"}) {
    const auto config = parse_config(with_mount(mount), "/etc/f");
    ASSERT_TRUE(config) << config.error().message;
    EXPECT_FALSE(config->mounts[0].is_persistent()) << mount;
  }
}

TEST(ConfigSpellings, AQuoteWithoutAnEndIsASyntaxErrorAtItsLine) {
  for (const char* line : {"namespace: \"team", "namespace: 'team", "namespace: 'team\"", "namespace: \"team\\\"",
                           "namespace: !!str \"team", "bypass_globs: [\"a]", "embedded: {dram_bytes: '8MiB}"}) {
    const std::string text = with_cache_line(line);
    for (const std::string& file : {text, text + "\r\n  \n", text.substr(0, text.size() - 1), as_utf16(text, false)}) {
      expect_outcome(file, "/etc/f:5:");
      expect_outcome(file, "the closing quote is missing");
    }
  }
  expect_outcome(with_cache_line("namespace: \"team") + "log: {level: \"info\"}\n", "quote missing on line 5?");
  expect_outcome(std::string(kStart) + "log:\n  level: 'warn'", "level: warn");
  expect_outcome(std::string(kStart) + "log:\n\tlevel: warn\n", "indent with spaces");
}

TEST(ConfigSpellings, AValueCannotSwallowTheKeysOfOtherLines) {
  const std::string start = std::string(kStart) + "    cache:\n      namespace: ";
  for (const char* rest : {"\"team\n    encryption:\n      root_key_file: /key\"\n",
                           "'team\r\n    encryption:\r\n      root_key_file: /key # the admins'\r\n",
                           "\"team\\\n    encryption: {root_key_file: /key} # \"",
                           ">\n        team\n        encryption:\n          root_key_file: /key\n",
                           ">-\n        encryption: {root_key_file: /key}\n", "|\n        encryption:\n"}) {
    expect_outcome(start + rest, "/etc/f:5: this value spans several lines and contains a key");
    expect_outcome(as_utf16(start + rest, false), "/etc/f:5: this value contains a key");
  }
  expect_outcome(with_mount("type: localfs, local_dir: '/notes: 2024'"), "\"/notes: 2024\"");
  expect_outcome(with_mount("type: localfs, local_dir: '/my\n  notes'"), "\"/my notes\"");
}

TEST(ConfigSpellings, VariablesInYamlAreErrorsUnlessTagged) {
  const auto with_prefix = [](const std::string& prefix) {
    return "storage:\n  agfs:\n    mounts:\n    - path: /\n      type: s3fs\n      s3:\n        bucket: b\n"
           "        prefix: " +
           prefix + "\n";
  };
  for (const char* prefix : {"p/${STAGE}", "'p/${STAGE}'", "${STAGE:-dev}/p", "p/$STAGE/q"}) {
    expect_outcome(with_prefix(prefix), ":8: storage.agfs.mounts[0].s3.prefix: the variable STAGE is not expanded");
  }
  expect_outcome(with_prefix("p/${STAGE}"), "put !!str before the whole value for the literal text ${STAGE}");
  expect_outcome(with_cache_line("bypass_prefixes: [/a, /$user]"), "the variable user is not expanded");
  expect_outcome(with_cache_line("sdk_concurrency: ${THREADS}"), "the variable THREADS is not expanded");
  expect_outcome(with_cache_line("redis: {password_env: $PW}"), "write only the name of the variable, PW");
  expect_outcome(with_cache_line("bypass_prefixes: [/a, !!str /$user]"), R"(["/a", !!str "/$user"])");
  EXPECT_FALSE(outcome_of(with_cache_line("redis: {password_env: a$hunter2}")).contains("hunter2"));
  for (const auto& [written, meant] : {std::pair("!!str p/${STAGE}", "p/${STAGE}"),
                                       {"!!str '$A$$B'", "$A$$B"},
                                       {"c$$d", "c$$d"},
                                       {"$${A}", "$${A}"},
                                       {"5$/$$/$1", "5$/$$/$1"}}) {
    const auto config = parse_config(with_prefix(written), "/etc/f");
    ASSERT_TRUE(config) << config.error().message;
    EXPECT_EQ(config->mounts[0].s3.prefix, meant);
    EXPECT_EQ(outcome_of(config_as_yaml(*config)), config_as_yaml(*config));
  }
}

TEST(ConfigSpellings, OvConfExpandsVariablesAsPythonDoes) {
  ASSERT_EQ(::setenv("SPELLING_A", "a", 1), 0);
  ASSERT_EQ(::setenv("SPELLING-B", "b", 1), 0);
  EXPECT_EQ(expand_variables("$SPELLING_A/${SPELLING-B}/$$SPELLING_A/${X:-$SPELLING_A}/${}/${$SPELLING_A/$"),
            "a/b/$a/${X:-$SPELLING_A}/${}/${a/$");
}

TEST(ConfigSpellings, BooleansAndNumbers) {
  for (const std::string no : {"False", "FALSE", "no", "Off", "'false'", "0"}) {
    EXPECT_EQ(outcome_of(with_cache_line("hot_keys: " + no)), outcome_of(with_cache_line("hot_keys: false")));
  }
  for (const std::string yes : {"True", "yes", "ON", "\"true\"", "1"}) {
    expect_outcome(with_cache_line("shared: " + yes), "shared: true");
  }
  for (const std::string number : {"'1000'", "+1000", "1_000", "1e3", "1000.0"}) {
    expect_outcome(with_cache_line("sdk_concurrency: " + number), "sdk_concurrency: 1000\n");
  }
  for (const std::string number : {"1.5", "1,000", "1.000", "1e30", "nan", "5s", "''", "[1]"}) {
    expect_outcome(with_cache_line("sdk_concurrency: " + number), "is not allowed; an integer");
  }
}

TEST(ConfigSpellings, OvConfIsNormalizedAsByOpenViking) {
  // Each mark stands for one value: the clean spelling first, and then those that OpenViking reads alike.
  const std::map<std::string, std::vector<std::string>> spellings = {
      {"PROVIDER", {R"("redis")", R"(" redis ")", R"("\tredis\r\n")", R"("\u3000 redis\u00a0")"}},
      {"NAME", {R"("team")", R"("\u00a0team ")"}},
      {"MODE", {R"("cluster")", R"(" Cluster ")"}},
      {"BLANK", {R"("")", R"(" ")"}},
      {"ZERO", {"0", R"("0")", R"(" 0.0 ")", "0.0", "false"}},
      {"SIZE", {"8", R"("8\u00a0")", "8.0"}},
  };
  const std::string provider = R"({"provider": PROVIDER, "params": {"mode": MODE, "username": BLANK, "password": BLANK,
                                   "command_timeout_ms": ZERO, "pool_size": SIZE}})";
  const auto filled = [&](std::string text, const std::string& varied, const std::string& value) {
    for (const auto& [mark, values] : spellings) {
      for (size_t at = text.find(mark); at != std::string::npos; at = text.find(mark)) {
        text.replace(at, mark.size(), mark == varied ? value : values.front());
      }
    }
    return text;
  };
  for (const std::string& cache : {provider, R"({"instances": {"default": )" + provider + "}}"}) {
    const std::string text = R"({"service_name": NAME, "cache": )" + cache + R"(, "storage": {"agfs": {
        "cachefs": {"backend": "cache", "shared_redis_ttl_seconds": ZERO}, "pathlock": {"provider": "cache"}}}})";
    const Config clean = parse_config(filled(text, "", ""), "/etc/f").value();
    EXPECT_EQ(clean.cache.provider, "redis");
    for (const auto& [mark, values] : spellings) {
      for (const std::string& value : values) {
        const auto config = parse_config(filled(text, mark, value), "/etc/f");
        ASSERT_TRUE(config) << value << ": " << config.error().message;
        EXPECT_EQ(config_as_yaml(*config), config_as_yaml(clean)) << mark << " as " << value;
        EXPECT_EQ(config->cache.redis.given_password, "");
        EXPECT_EQ(config->warnings, clean.warnings);
      }
    }
    expect_outcome(filled(text, "PROVIDER", R"("Redis")"), "did you mean \"redis\"?");  // OpenViking refuses it too
  }
}

TEST(ConfigSpellings, Sizes) {
  for (const char* size : {"10GB", "10 GiB", "10g", "10Gi", "10240mb", "10737418240", "10737418240 B"}) {
    EXPECT_EQ(parse_byte_size(size), uint64_t{10} << 30) << size;
  }
  EXPECT_EQ(parse_byte_size("1.5GB"), uint64_t{1536} << 20);
  for (const char* size : {"", "GB", "1.5", "1,5GB", "-1GB", "10Gbit", "10 iB", "9000000PB", "1GB 2MB"}) {
    EXPECT_FALSE(parse_byte_size(size)) << size;
  }
  expect_outcome(with_cache_line("embedded: {dram_bytes: 10GB}"), "dram_bytes: 10737418240\n");
}

TEST(ConfigSpellings, Encodings) {
  const std::string yaml = with_cache_line("namespace: \"team\"");
  expect_outcome(yaml, "root_key_file: \"/key\"");
  EXPECT_EQ(outcome_of("\xEF\xBB\xBF" + yaml), outcome_of(yaml));
  EXPECT_EQ(outcome_of(with_cache_line("# a comment\r      namespace: team")), outcome_of(yaml));
  expect_outcome("storage:\xC2\xA0\n  agfs: {}\n", "no-break spaces");
  const std::string json = R"({"storage": {"workspace": "/w"}})";
  for (const bool is_big_endian : {false, true}) {
    EXPECT_EQ(outcome_of(as_utf16(yaml, is_big_endian)), outcome_of(yaml));
    EXPECT_EQ(outcome_of(as_utf16("# a comment\r\n" + yaml, is_big_endian)), outcome_of(yaml));
    expect_outcome(
        as_utf16(std::string(kStart) + "# a comment\r    encryption: {root_key_file: /key}\n", is_big_endian),
        "carriage return alone");
    expect_outcome(as_utf16(json, is_big_endian), "save it as UTF-8");
    expect_outcome(as_utf16(json, is_big_endian).substr(2), "save it as UTF-8");
  }
  // One byte of U+4E0D is that of a carriage return.
  EXPECT_EQ(outcome_of(as_utf16(yaml + "# ", false) + "\x0D\x4E\x0D\x4E"), outcome_of(yaml));
  expect_outcome("{\"a\": \"caf\xE9\"}", "save the file as UTF-8");
  expect_outcome(std::string(kStart) + "# the key" + std::string(64, '\0'), "it is damaged");
}

TEST(ConfigSpellings, JsonMistakesAreNamed) {
  expect_outcome("{\n// a comment\n}", "JSON has no comments");
  expect_outcome("/* a comment */ {}", "JSON has no comments");
  expect_outcome("{'a': 1}", "use double quotes");
  expect_outcome("{\"a\": [1,\n]}", "remove the last comma");
  expect_outcome("{\"a\": ${SPELLING_UNSET}}", "variable at this place is not set");
}

TEST(ConfigSpellings, UnknownKeysOfOvConfAreWarnings) {
  const auto config = parse_config(R"({"cache": {"provider": "redis", "params": {"_comment": "x"}},
      "encryption": {"enable": true}, "storage": {"agfs": {"backend": "s3", "queuefs": {"backend": "cache"},
      "s3": {"bucket": "b", "_comment": "x"}}}})",
                                   "f");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->warnings,
            (std::vector<std::string>{"f:3: storage.agfs.s3._comment: is unknown and is ignored",
                                      "f:1: cache.params._comment: is unknown and is ignored",
                                      "f:2: encryption.enable: is unknown and is ignored; did you mean \"enabled\"?"}));
}

TEST(ConfigSpellings, OvConfHasTheDefaultsOfOpenViking) {
  for (const auto& [written, meant] : {std::pair(" REDISS://h/", "rediss://h:6380"),
                                       {"rediss://[::1]", "rediss://[::1]:6380"},
                                       {"rediss://h:6379", "rediss://h:6379"},
                                       {"redis://h:", "redis://h"}}) {
    expect_outcome(R"({"storage": {"agfs": {"cachefs": {"backend": "cache"}}}, "cache": {"provider": "redis",
                   "params": {"endpoints": [")" +
                       std::string(written) + "\"]}}}",
                   "[\"" + std::string(meant) + "\"]");
  }
  for (const auto& [written, meant] :
       {std::pair("FATAL", "error"), {"NOTSET", "debug"}, {"", "info"}, {"verbose", "info"}, {" INFO", "info"}}) {
    expect_outcome(R"({"log": {"level": ")" + std::string(written) + "\"}}", "level: " + std::string(meant));
  }
  expect_outcome(R"({"storage": {"workspace": ""}})", '"' + (std::filesystem::current_path() / "viking").string());
}

}  // namespace
}  // namespace ragfs
