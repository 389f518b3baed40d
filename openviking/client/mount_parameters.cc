#include "openviking/client/mount_parameters.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/features.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

// mount() converts None to the string "None", which counts as not given.
void read_text(const Json& parameters, const char* key, std::string& value) {
  const auto at = parameters.find(key);
  if (at != parameters.end() && at->is_string() && *at != "None") value = at->get<std::string>();
}

bool read_flag(const Json& parameters, const char* key, bool fallback) {
  const auto at = parameters.find(key);
  return at != parameters.end() && at->is_boolean() ? at->get<bool>() : fallback;
}

Result<void> read_integer(const Json& parameters, const char* key, int64_t& value) {
  const auto at = parameters.find(key);
  if (at == parameters.end()) return {};
  if (!at->is_number_integer()) return fail(ErrorCode::config, fmt::format("{} must be an integer", key));
  value = at->get<int64_t>();
  return {};
}

// The functions below store secrets in the `given_` fields, which the configuration file cannot set (config.h).

Result<void> parse_localfs(const Json& parameters, MountConfig& mount) {
  const auto dir = parameters.find("local_dir");
  if (dir == parameters.end() || !dir->is_string()) {
    return fail(ErrorCode::plugin, "local_dir is required in configuration");
  }
  mount.local_dir = dir->get<std::string>();
  return {};
}

Result<void> parse_redis_queuefs(const Json& parameters, QueueSection& queue) {
  queue.in_redis = true;
  const auto name = parameters.find("service_name");
  if (name == parameters.end()) return {};
  if (!name->is_string()) return fail(ErrorCode::config, "service_name must be a string");
  queue.service_name = name->get<std::string>();
  return {};
}

Result<void> parse_queuefs(const Json& parameters, QueueSection& queue) {
  const std::string backend = parameters.contains("backend") && parameters["backend"].is_string()
                                  ? parameters["backend"].get<std::string>()
                                  : "memory";
  if (auto read = read_integer(parameters, "recover_stale_sec", queue.recover_stale_sec); !read) return read;
  if (auto read = read_integer(parameters, "busy_timeout_ms", queue.busy_timeout_ms); !read) return read;
  // Reached only without a runtime. With one, parse_mount_parameters() calls parse_redis_queuefs() instead.
  if (backend == "cache") {
    if (!feature::kRedis.built) return feature::kRedis.missing();
    return fail(ErrorCode::config, "queuefs backend=cache requires a configured CacheRuntime provider");
  }
  if (backend == "sqlite" || backend == "sqlite3") {
    read_text(parameters, "db_path", queue.db_path);
    if (queue.db_path.empty()) {
      return fail(ErrorCode::config, "queuefs db_path is required when backend=sqlite or backend=sqlite3");
    }
  } else if (backend != "memory") {
    return fail(ErrorCode::config,
                fmt::format("unsupported queue backend: {} (valid: memory, sqlite, sqlite3, cache)", backend));
  }
  return {};
}

Result<void> parse_sqlfs(const Json& parameters, SqlSection& sql) {
  // Upstream checks the types of its cache parameters only for sqlfs.
  if (parameters.contains("cache_enabled") && !parameters["cache_enabled"].is_boolean()) {
    return fail(ErrorCode::config, "cache_enabled must be a boolean");
  }
  int64_t unused = 0;
  if (auto read = read_integer(parameters, "cache_max_size", unused); !read) return read;
  if (auto read = read_integer(parameters, "busy_timeout_ms", sql.busy_timeout_ms); !read) return read;
  read_text(parameters, "db_path", sql.db_path);
  std::string backend = "sqlite";
  read_text(parameters, "backend", backend);
  if (backend == "sqlite" || backend == "sqlite3") {
    // For an empty path, SQLite creates a temporary file that only one connection can see.
    sql.temporary = parameters.value("db_path", Json()) == "";
    if (sql.temporary) sql.pool_size = 1;
    return {};
  }
  if (backend != "postgresql" && backend != "mysql" && backend != "mariadb" && backend != "tidb") {
    return fail(
        ErrorCode::config,
        fmt::format("unsupported backend: {} (valid: sqlite, sqlite3, postgresql, mysql, mariadb, tidb)", backend));
  }
  sql.backend = backend == "postgresql" ? "postgresql" : "mariadb";
  if (auto read = read_integer(parameters, "port", sql.port); !read) return read;
  if (auto read = read_integer(parameters, "stall_timeout_ms", sql.stall_timeout_ms); !read) return read;
  read_text(parameters, "host", sql.host);
  read_text(parameters, "user", sql.user);
  read_text(parameters, "password", sql.given_password);
  read_text(parameters, "database", sql.database);
  if (sql.database.empty()) {
    return fail(ErrorCode::config, fmt::format("sqlfs database is required when backend={}", backend));
  }
  return {};
}

void parse_s3fs(const Json& parameters, S3Section& s3) {
  read_text(parameters, "bucket", s3.bucket);
  read_text(parameters, "region", s3.region);
  read_text(parameters, "endpoint", s3.endpoint);
  read_text(parameters, "prefix", s3.prefix);
  read_text(parameters, "profile", s3.profile);
  read_text(parameters, "ca_file", s3.ca_file);
  read_text(parameters, "access_key_id", s3.access_key_id);
  read_text(parameters, "secret_access_key", s3.given_secret_access_key);
  read_text(parameters, "session_token", s3.given_session_token);
  read_text(parameters, "normalize_encoding_chars", s3.normalize_encoding_chars);
  read_text(parameters, "directory_marker_mode", s3.directory_marker_mode);
  read_text(parameters, "server_side_encryption", s3.server_side_encryption);
  read_text(parameters, "sse_kms_key_id", s3.sse_kms_key_id);
  if (s3.access_key_id.empty() || s3.given_secret_access_key.empty()) {  // used only when both are set
    s3.access_key_id.clear();
    s3.given_secret_access_key.clear();
  }
  s3.disable_ssl = !read_flag(parameters, "use_ssl", !read_flag(parameters, "disable_ssl", false));
  s3.use_path_style = read_flag(parameters, "use_path_style", true);
  s3.disable_batch_delete = read_flag(parameters, "disable_batch_delete", false);
  s3.auto_detect_content_type = read_flag(parameters, "auto_detect_content_type", false);
}

// The parameters of upstream's own caches in s3fs and sqlfs bound how long an outside change stays unnoticed.
// They can only shorten `revalidate_ms`, because those caches hold no file contents.
Result<void> parse_cache_parameters(const Json& parameters, std::initializer_list<const char*> ttl_keys,
                                    MountConfig& mount) {
  mount.cache = mount.cache && read_flag(parameters, "cache_enabled", true);
  for (const char* key : ttl_keys) {
    int64_t secs = 0;  // selects the default, as in upstream
    if (auto read = read_integer(parameters, key, secs); !read) return read;
    if (secs > 0 && secs <= mount.revalidate_ms / 1000) mount.revalidate_ms = secs * 1000;
  }
  return {};
}

// Names the type of a parameter in an error message.
std::string_view kind_of(const Json& value) {
  if (value.is_boolean()) return "bool";
  if (value.is_number()) return "integer";
  return "string";
}

}  // namespace

Result<void> parse_mount_parameters(const Json& parameters, bool has_runtime, MountConfig& mount) {
  const std::string& type = mount.type;
  if (type == "queuefs" && has_runtime && parameters.value("backend", Json()) == "cache") {
    return parse_redis_queuefs(parameters, mount.queue);
  }
  if (const auto backups = parameters.find("backups"); backups != parameters.end()) {
    if (!backups->is_structured()) {
      return fail(ErrorCode::config, fmt::format("'backups' must be a JSON object/array, got {}", kind_of(*backups)));
    }
    return fail(ErrorCode::config,
                "'backups': replicating a mount to other backends (multi-write) is not supported yet");
  }
  // Only the type is checked here. Encryption depends on whether the client has a key, and ClientMounts::mount()
  // rejects a true flag if it has none.
  for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
    if (parameters.contains(flag) && !parameters[flag].is_boolean()) {
      return fail(ErrorCode::config, fmt::format("'{}' must be a boolean, got {}", flag, kind_of(parameters[flag])));
    }
  }
  if (type == "localfs") return parse_localfs(parameters, mount);
  if (type == "queuefs") return parse_queuefs(parameters, mount.queue);
  if (type == "sqlfs") {
    if (auto parsed = parse_cache_parameters(parameters, {"cache_ttl_seconds"}, mount); !parsed) return parsed;
    return parse_sqlfs(parameters, mount.sql);
  }
  if (type == "s3fs") {
    if (auto parsed = parse_cache_parameters(parameters, {"cache_ttl", "stat_cache_ttl"}, mount); !parsed)
      return parsed;
    parse_s3fs(parameters, mount.s3);
    return read_integer(parameters, "stall_timeout_ms", mount.s3.stall_timeout_ms);
  }
  if (type != "memfs" && type != "kvfs" && type != "serverinfofs") {
    return fail(ErrorCode::plugin, fmt::format("Plugin '{}' not registered", type));
  }
  return {};
}

}  // namespace ragfs::openviking
