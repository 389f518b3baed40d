#include "ragfs/config/ov_conf.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "ragfs/config/field_text.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/loader.h"

namespace ragfs {
namespace {

const char* const kCompleteOvConf = R"({
  "service_name": "prod-1",
  "server": {"port": 1933, "root_api_key": "k"},
	"embedding": {"dense": {"api_key": "x", "dimension": 1024}, "note": "\ud83d\ude00 \/ \u00e9"},
  "cache": {
    "provider": "redis",
    "params": {
      "mode": "standalone",
      "endpoints": ["redis://127.0.0.1:6379"],
      "command_timeout_ms": 15,
      "pool_size": 8,
      "password_env": "PW"
    }
  },
  "storage": {
    "workspace": "/srv/ov",
    "vectordb": {"backend": "local"},
    "agfs": {
      "backend": "local",
      "queuefs": {"mode": "shared", "backend": "sqlite"},
      "cachefs": {
        "backend": "cache",
        "max_file_size_bytes": 2048,
        "traversal_mode": "cached_traversal",
        "bypass_prefixes": ["/queue", "/local/tmp"]
      },
      "pathlock": {"provider": "memory"}
    }
  },
  "log": {"level": "WARNING", "output": "stdout", "rotation": true}
})";

std::string ov_conf_error(const std::string& text) {
  const auto config = parse_config(text, "ov.conf");
  return config ? "(accepted)" : config.error().message;
}

TEST(OvConf, SnapshotsInsideTheStorageAreNotCached) {
  const auto config = parse_config(R"({"git": {"s3": {"prefix": "ov/history/"}}, "storage": {"agfs": {"backend": "s3",
      "s3": {"bucket": "b", "prefix": "ov", "region": "r", "endpoint": "http://s3", "access_key": "a",
             "secret_key": "s"}}}})",
                                   "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->mounts[0].bypass_prefixes, std::vector<std::string>{"/history"});
}

TEST(OvConf, TranslatesCompleteFile) {
  const auto config = parse_config(kCompleteOvConf, "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_TRUE(config->warnings.empty()) << config->warnings[0];
  ASSERT_EQ(config->mounts.size(), 1u);
  EXPECT_EQ(config->mounts[0].path, "/local");
  EXPECT_EQ(config->mounts[0].type, "localfs");
  EXPECT_EQ(config->mounts[0].local_dir, "/srv/ov/viking");
  EXPECT_TRUE(config->cache.enabled);
  EXPECT_EQ(config->cache.provider, "redis");
  EXPECT_EQ(config->cache.name_space, "prod-1");
  EXPECT_EQ(config->cache.max_file_size_bytes, 2048u);
  EXPECT_EQ(config->cache.bypass_prefixes,
            (std::vector<std::string>{"/queue", "/local/queue", "/local/tmp", "/local/local/tmp"}));
  EXPECT_EQ(config->mounts[0].cached_grep, true);
  EXPECT_EQ(config->cache.effective_operation_timeout_ms(), 15);
  EXPECT_EQ(config->cache.default_ttl_seconds, 3600);
  EXPECT_EQ(config->cache.redis.pool_size, 8);
  EXPECT_EQ(config->cache.redis.password_env, "PW");
  EXPECT_EQ(config->log.level, "warn");
}

TEST(OvConf, ReducesLargeValuesAsThePythonModuleDoes) {
  const char* const text = R"({
    "storage": {"agfs": {"cachefs": {"backend": "cache", "max_file_size_bytes": 4294967296},
                         "pathlock": {"provider": "memory"}}},
    "cache": {"provider": "redis", "params": {"endpoints": ["redis://127.0.0.1:6379"], "pool_size": 2000,
              "connect_timeout_ms": 100000, "command_timeout_ms": 120000, "default_ttl_seconds": 1000000000}}})";
  const auto config = parse_config(text, "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->warnings.size(), 5u);
  EXPECT_EQ(config->cache.max_file_size_bytes, 1u << 30);
  EXPECT_EQ(config->cache.redis.pool_size, 1024);
  EXPECT_EQ(config->cache.redis.connect_timeout_ms, 60'000);
  EXPECT_EQ(config->cache.effective_operation_timeout_ms(), 60'000);
  EXPECT_EQ(config->cache.default_ttl_seconds, 315'360'000);
}

TEST(OvConf, EmptyObjectUsesOpenVikingDefaults) {
  const auto config = parse_config("{}", "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.provider, "embedded");
  EXPECT_EQ(config->mounts[0].local_dir, (std::filesystem::current_path() / "data/viking").string());
}

TEST(OvConf, TranslatesMemoryBackendAndEmbeddedCache) {
  const auto config = parse_config(
      R"({"cache": {"provider": "embedded", "params": {"dram_bytes": 8388608}},
          "storage": {"agfs": {"backend": "memory", "cachefs": {"backend": "cache", "namespace": "n"}}}})",
      "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->mounts[0].type, "memfs");
  EXPECT_EQ(config->cache.provider, "embedded");
  // OpenViking passes neither key to the module, so the command must not use them either.
  EXPECT_EQ(config->cache.name_space, "openviking-server");
  EXPECT_EQ(config->cache.embedded.dram_bytes, 0u);
  EXPECT_EQ(config->warnings.size(), 2u);
}

TEST(OvConf, TranslatesS3Backend) {
  const auto config = parse_config(
      R"({"storage": {"agfs": {"backend": "s3", "s3": {"bucket": "b", "region": "cn-beijing", "access_key": "AK",
          "secret_key": "SK", "endpoint": "h:9000", "prefix": "", "use_ssl": false, "use_path_style": false,
          "directory_marker_mode": "none"}}}})",
      "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->mounts[0].type, "s3fs");
  const S3Section& s3 = config->mounts[0].s3;
  EXPECT_EQ(s3.bucket, "b");
  EXPECT_EQ(s3.access_key_id, "AK");
  EXPECT_EQ(s3.secret_access_key_env, "AWS_SECRET_ACCESS_KEY");
  EXPECT_TRUE(s3.disable_ssl);
  EXPECT_FALSE(s3.use_path_style);
  EXPECT_EQ(s3.directory_marker_mode, "none");
  EXPECT_EQ(s3.given_secret_access_key, "SK");
  EXPECT_TRUE(config->warnings.empty());
}

TEST(OvConf, ReadsBooleansAsOpenVikingDoes) {
  const auto parse = [](const std::string& value) {
    return parse_config(R"({"encryption": {"provider": "vault", "enabled": )" + value +
                            R"(}, "storage": {"agfs": {"backend": "s3", "s3": {"bucket": "b", "endpoint": "h:9000",
                            "use_ssl": )" +
                            value + R"(, "use_path_style": )" + value + "}}}}",
                        "ov.conf");
  };
  for (const auto& [value, expected] :
       {std::pair("1", true), {R"("True")", true}, {R"("yes")", true}, {"0", false}, {R"("off")", false}}) {
    const auto config = parse(value);
    ASSERT_TRUE(config) << config.error().message;
    EXPECT_EQ(config->mounts[0].s3.disable_ssl, !expected) << value;
    EXPECT_EQ(config->mounts[0].s3.use_path_style, expected) << value;
    EXPECT_EQ(config->encryption.key_service, expected ? "vault" : "") << value;
  }
  const auto invalid = parse(R"("maybe")");
  ASSERT_FALSE(invalid);
  EXPECT_TRUE(invalid.error().message.contains("use_ssl") && invalid.error().message.contains("encryption.enabled"));
}

TEST(OvConf, LockProviderIsUsed) {
  const auto files = parse_config(
      R"({"storage": {"agfs": {"pathlock": {"provider": "filesystem", "lock_expire_secs": 5}}}})", "ov.conf");
  ASSERT_TRUE(files) << files.error().message;
  EXPECT_EQ(files->pathlock.provider, "filesystem");
  EXPECT_EQ(files->pathlock.lock_expire_secs, 5.0);
  EXPECT_EQ(parse_config("{}", "ov.conf")->pathlock.provider, "filesystem");

  const std::string locks = R"("storage": {"agfs": {"pathlock": {"provider": "cache"}}})";
  const auto redis = parse_config(
      R"({"service_name": "s", "cache": {"provider": "redis", "params": {"db": 3}}, )" + locks + "}", "ov.conf");
  ASSERT_TRUE(redis) << redis.error().message;
  EXPECT_EQ(redis->pathlock.service_name, "s");
  EXPECT_EQ(redis->cache.redis.db, 3);
  EXPECT_EQ(redis->cache.provider, "embedded");
  EXPECT_NE(ov_conf_error("{" + locks + "}").find("requires cache.provider"), std::string::npos);
}

TEST(OvConf, RedisOfTheQueuesHoldsTheInvalidationLog) {
  const auto config = parse_config(R"({"cache": {"provider": "redis", "params": {"db": 3}}, "storage": {"agfs": {
      "backend": "s3", "s3": {"bucket": "b"}, "queuefs": {"backend": "cache"}}}})",
                                   "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.provider, "embedded");
  ASSERT_NE(config->cache.coordination_redis(), nullptr);
  EXPECT_EQ(config->cache.coordination_redis()->db, 3);
}

// Each instance has a database of its own, which identifies it.
std::string ov_conf_with_instances(const std::string& agfs) {
  return R"({"cache": {"instances": {"default": {"provider": "redis", "params": {"db": 1}},
      "a": {"provider": "redis", "params": {"db": 2}}, "b": {"provider": "redis", "params": {"db": 3}},
      "library": {"provider": "dynamic", "params": {"library": "/p.so"}}}},
      "storage": {"agfs": {"backend": "s3", "s3": {"bucket": "b", "cache_enabled": false}, )" +
         agfs + "}}}";
}

TEST(OvConf, TheCommandAndTheModuleChooseOneInstanceForTheLog) {
  const std::vector<std::pair<std::string, int64_t>> cases = {
      {R"("cachefs": {"backend": "cache"})", 1},
      {R"("cachefs": {"backend": "cache", "instance": "a"}, "pathlock": {"provider": "cache", "instance": "b"})", 2},
      {R"("queuefs": {"backend": "cache", "instance": "a"}, "pathlock": {"provider": "cache", "instance": "b"})", 3},
      {R"("queuefs": {"backend": "cache", "instance": "a"})", 2},
      {R"("queuefs": {"backend": "cache"}, "coordination": {"provider": "cache", "instance": "library"})", 1},
      {R"("coordination": {"provider": "cache", "instance": "b"})", 3}};
  for (const auto& [agfs, db] : cases) {
    const std::string text = ov_conf_with_instances(agfs);
    const auto config = parse_config(text, "ov.conf");
    ASSERT_TRUE(config) << config.error().message;
    EXPECT_EQ(config->warnings, std::vector<std::string>());
    EXPECT_TRUE(config->mounts[0].cache);
    // Instance::create() uses the server of the locks if there is no other.
    const RedisSection* const log = config->cache.coordination_redis();
    EXPECT_EQ(log != nullptr ? log->db : config->cache.redis.db, db) << agfs;
    const auto module = translate_ov_conf(*JsonDocument::parse(text, "ov.conf"), OvScope::module);
    ASSERT_TRUE(module && module->runtime) << agfs;
    EXPECT_EQ(module->runtime->redis.db, db) << agfs;
  }
  const auto unused = parse_config(ov_conf_with_instances(R"("pathlock": {"provider": "sqlite"})"), "ov.conf");
  ASSERT_TRUE(unused) << unused.error().message;
  EXPECT_EQ(unused->cache.coordination_redis(), nullptr);
  EXPECT_EQ(unused->pathlock.provider, "sqlite");
}

TEST(OvConf, InstancesHaveTheDefaultsOfLaterReleases) {
  const auto config = parse_config(ov_conf_with_instances(R"("cachefs": {"backend": "cache"})"), "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.default_ttl_seconds, 300);
  EXPECT_EQ(config->cache.effective_operation_timeout_ms(), 5'000);
  EXPECT_EQ(config->cache.redis.connect_timeout_ms, 10'000);
  const auto limited = parse_config(
      ov_conf_with_instances(R"("cachefs": {"backend": "cache", "shared_redis_ttl_seconds": 7})"), "ov.conf");
  EXPECT_EQ(limited.value().cache.default_ttl_seconds, 7);
  const auto unlimited = parse_config(R"({"cache": {"provider": "redis", "params": {"command_timeout_ms": 0}},
                                          "storage": {"agfs": {"cachefs": {"backend": "cache"}}}})",
                                      "ov.conf");
  EXPECT_EQ(unlimited.value().cache.effective_operation_timeout_ms(), 5'000);
}

TEST(OvConf, ErrorsOfInstancesNameTheirKeys) {
  EXPECT_TRUE(ov_conf_error(ov_conf_with_instances(R"("cachefs": {"backend": "cache", "instance": "x"})"))
                  .contains("cache.instances.x: is missing"));
  EXPECT_TRUE(ov_conf_error(ov_conf_with_instances(R"("pathlock": {"provider": "cache", "instance": "library"})"))
                  .contains("requires cache.instances.library.provider"));
  const auto invalid = [](const std::string& agfs) {
    return parse_config(R"({"cache": {"instances": {"default": {"provider": "redis", "params": {"pool_size": 0}}}},
                            "storage": {"agfs": {)" +
                            agfs + "}}}",
                        "ov.conf");
  };
  const std::string problem = "cache.instances.default.params.pool_size: 0 is not allowed";
  EXPECT_TRUE(invalid(R"("cachefs": {"backend": "cache"})").error().message.contains(problem));
  EXPECT_TRUE(invalid(R"("queuefs": {"backend": "cache"})").value().warnings.at(0).contains(problem));
}

TEST(OvConf, RejectsAnInvalidInlineKeyWithoutQuotingIt) {
  const auto error = [](const std::string& local) {
    return ov_conf_error(R"({"encryption": {"enabled": true, "local": {)" + local + "}}}");
  };
  const std::string key = R"("root_key": ")" + std::string(64, 'a') + "\"";
  EXPECT_EQ(error(key), "(accepted)");
  EXPECT_EQ(error(key + R"(, "key_file": null)"), "(accepted)");
  EXPECT_TRUE(error(key + R"(, "key_file": "/k")").contains("cannot be combined with key_file"));
  EXPECT_EQ(error(R"("root_key": "abc")"), "ov.conf:1: encryption.local.root_key: must be 64 hexadecimal digits");
}

TEST(OvConf, WarnsOfTheTextCacheAboveTheModule) {
  const auto config = parse_config(R"({"storage": {"agfs": {"content_cache": {"enabled": true}}}})", "ov.conf");
  EXPECT_TRUE(config.value().warnings.at(0).contains("content_cache.enabled"));
}

TEST(OvConf, IgnoresParamsUnlessFilesUseTheProvider) {
  const auto config = parse_config(R"({"cache": {"provider": "dynamic", "params": {"library": "/x.so"}}})", "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.provider, "embedded");
}

TEST(OvConf, TranslatesRootKeyFile) {
  const auto key_file = [](const std::string& section) {
    const auto config = parse_config("{\"encryption\": " + section + "}", "ov.conf");
    return config ? config->encryption.root_key_file : config.error().message;
  };
  EXPECT_EQ(key_file(R"({"enabled": false})"), "");
  EXPECT_EQ(key_file(R"({"enabled": true, "provider": "local", "local": {"key_file": "/k"}})"), "/k");
  EXPECT_NE(key_file(R"({"enabled": true})").find("/.openviking/master.key"), std::string::npos);
}

TEST(OvConf, KeyServiceNeverMeansPlaintext) {
  for (const std::string service : {"vault", "volcengine_kms"}) {
    const auto config = parse_config(R"({"encryption": {"enabled": true, "provider": ")" + service + "\"}}", "ov.conf");
    ASSERT_TRUE(config) << config.error().message;
    EXPECT_TRUE(config->encryption.given());
    EXPECT_EQ(config->encryption.key_service, service);
  }
}

TEST(OvConf, ReadsSecretsAndVariablesAsOpenVikingDoes) {
  ::setenv("OV_CONF_TEST_SECRET", "hidden", 1);
  ::setenv("OV_CONF_TEST_DB", "7", 1);
  const auto config = parse_config(
      "\xEF\xBB\xBF"
      R"({"cache": {"provider": "redis", "params": {"db": $OV_CONF_TEST_DB,
      "master_name": null, "password": "${OV_CONF_TEST_SECRET}-$OV_CONF_TEST_UNSET-${-$"}},
      "server": {"workers": 2},
      "storage": {"workspace": "/w", "agfs": {"path": "/old", "cachefs": {"backend": "cache"}}}})",
      "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.redis.db, 7);
  EXPECT_EQ(config->cache.redis.given_password, "hidden-$OV_CONF_TEST_UNSET-${-$");
  EXPECT_FALSE(config_as_yaml(*config).contains("hidden"));
  EXPECT_EQ(config->cache.name_space, "openviking-server");
  EXPECT_FALSE(config->cache.shared) << "several workers need no setting";
  EXPECT_EQ(config->mounts[0].local_dir, "/w/viking") << "OpenViking ignores storage.agfs.path";
}

TEST(OvConf, PassesOtherParamsToTheProviderLibrary) {
  const auto config = parse_config(
      R"({"cache": {"provider": "dynamic", "params": {"library": "/p.so", "sdk_concurrency": [1, "2"]}},
          "storage": {"agfs": {"cachefs": {"backend": "cache"}}}})",
      "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  EXPECT_EQ(config->cache.dynamic.library, "/p.so");
  EXPECT_EQ(config->cache.dynamic.given_params, R"({"sdk_concurrency":[1,"2"]})");
}

TEST(OvConf, ErrorsUseOvConfKeyNames) {
  const std::string cache_on = R"("storage": {"agfs": {"cachefs": {"backend": "cache"}}})";
  EXPECT_EQ(ov_conf_error("{\n\"cache\": {\"provider\": \"redsi\"},\n" + cache_on + "}"),
            "ov.conf:2: cache.provider: \"redsi\" is not allowed; one of embedded, redis, mooncake, yuanrong, dynamic, "
            "memory is "
            "expected; did you mean \"redis\"?");
  EXPECT_EQ(ov_conf_error("{\"cache\": {\"provider\": \"redis\", \"params\": {\n\"pool_size\": 0}}, " + cache_on + "}"),
            "ov.conf:2: cache.params.pool_size: 0 is not allowed; an integer from 1 to 1024 is expected");
  EXPECT_NE(ov_conf_error("{" + cache_on + "}").find("ov.conf:1: cache: is missing"), std::string::npos);
  EXPECT_NE(ov_conf_error("{\"cache\": {}, " + cache_on + "}").find("cache.provider: is missing"), std::string::npos);
  EXPECT_NE(ov_conf_error("{\"cache\": {\"provider\": \"dynamic\"}, " + cache_on + "}").find("library: is missing"),
            std::string::npos);
  EXPECT_NE(
      ov_conf_error(R"({"storage": {"agfs": {"cache": {"enabled": true}}}})").find("was replaced in OpenViking 0.5"),
      std::string::npos);
  EXPECT_NE(ov_conf_error(R"({"storage": {"agfs": {"backend": "s3"}}})").find("s3.bucket: is missing"),
            std::string::npos);
  EXPECT_NE(ov_conf_error(R"({"storage": {"agfs": {"cachefs": {"traversal_mode": "x"}}}})")
                .find("storage.agfs.cachefs.traversal_mode: \"x\" is not allowed; one of backend, cached_traversal"),
            std::string::npos);
  EXPECT_NE(ov_conf_error(R"({"storage": {"workspace": 7}})").find("storage.workspace: 7 is not allowed"),
            std::string::npos);
  EXPECT_NE(ov_conf_error(R"({"service_name": 7})").find("service_name: 7 is not allowed; a string"),
            std::string::npos);
  const auto unknown = parse_config(R"({"storage": {"agfs": {"pathlock": {"provider": "etcd"}}}})", "ov.conf");
  EXPECT_TRUE(unknown.value().warnings.at(0).contains("storage.agfs.pathlock.provider: is none of filesystem"));
}

TEST(OvConf, WarnsAboutIgnoredKeys) {
  const auto config = parse_config(
      "{\"cache\": {\"provider\": \"memory\", \"extra\": 1}, \"storage\": {\"agfs\": {\"cachefs\": {\"backend\": "
      "\"cache\", \"odd\": 1}, \"pathlock\": {\"provider\": \"filesystem\"}}}}",
      "ov.conf");
  ASSERT_TRUE(config) << config.error().message;
  ASSERT_EQ(config->warnings.size(), 3u);
  EXPECT_EQ(config->warnings[0], "ov.conf:1: storage.agfs.cachefs.odd: is unknown and is ignored");
}

}  // namespace
}  // namespace ragfs
