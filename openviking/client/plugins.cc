#include "openviking/client/plugins.h"

#include <fmt/format.h>

#include <array>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/backends/kv/kv_file_system.h"
#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/mem/mem_file_system.h"
#include "ragfs/backends/queue/queue_file_system.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/backends/serverinfo/server_info_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/base/features.h"
#include "ragfs/build_config.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;
using Opened = Result<std::shared_ptr<FileSystem>>;

template <typename FileSystemType>
Opened shared(Result<std::unique_ptr<FileSystemType>> opened) {
  if (!opened) return std::unexpected(std::move(opened.error()));
  return std::shared_ptr<FileSystem>(std::move(*opened));
}

Opened open_local(const Json& parameters, Durability durability) {
  const auto dir = parameters.find("local_dir");
  if (dir == parameters.end() || !dir->is_string()) {
    return fail(ErrorCode::plugin, "local_dir is required in configuration");
  }
  LocalConfig config;
  config.durability = durability;
  config.root_dir = dir->get<std::string>();
  return shared(LocalFileSystem::open(config));
}

Opened open_mem(const Json& /*parameters*/, Durability /*durability*/) {
  return shared(MemFileSystem::open(MemConfig()));
}

Opened open_server_info(const Json& /*parameters*/, Durability /*durability*/) {
  return std::shared_ptr<FileSystem>(std::make_shared<ServerInfoFileSystem>(RAGFS_VERSION));
}

Result<int64_t> integer(const Json& parameters, const char* key, int64_t otherwise) {
  const auto at = parameters.find(key);
  if (at == parameters.end()) return otherwise;
  if (at->is_number_integer()) return at->get<int64_t>();
  return fail(ErrorCode::config, fmt::format("{} must be an integer", key));
}

Opened open_queue(const Json& parameters, Durability durability) {
  const std::string backend = parameters.contains("backend") && parameters["backend"].is_string()
                                  ? parameters["backend"].get<std::string>()
                                  : "memory";
  QueueConfig config;
  config.durability = durability;
  const auto recover = integer(parameters, "recover_stale_sec", config.recover_stale_secs);
  if (!recover) return std::unexpected(recover.error());
  config.recover_stale_secs = *recover;
  const auto busy = integer(parameters, "busy_timeout_ms", config.busy_timeout_ms);
  if (!busy) return std::unexpected(busy.error());
  config.busy_timeout_ms = *busy;
  if (backend == "cache") {
    if (!feature::kRedis.built) return feature::kRedis.missing();
    return fail(ErrorCode::config, "queuefs backend=cache requires a configured CacheRuntime provider");
  }
  if (backend == "sqlite" || backend == "sqlite3") {
    config.db_path = parameters.value("db_path", "");
    if (config.db_path.empty()) {
      return fail(ErrorCode::config, "queuefs db_path is required when backend=sqlite or backend=sqlite3");
    }
  } else if (backend != "memory") {
    return fail(ErrorCode::config,
                fmt::format("unsupported queue backend: {} (valid: memory, sqlite, sqlite3, cache)", backend));
  }
  return shared(QueueFileSystem::open(config));
}

// The original's parameters. What Python passed as None counts as not given.
class S3Parameters {
 public:
  explicit S3Parameters(const Json& parameters) : parameters_(parameters) {}

  void text(const char* key, std::string& value) const {
    const auto at = parameters_.find(key);
    if (at != parameters_.end() && at->is_string() && *at != "None") value = at->get<std::string>();
  }
  bool flag(const char* key, bool otherwise) const {
    const auto at = parameters_.find(key);
    return at != parameters_.end() && at->is_boolean() ? at->get<bool>() : otherwise;
  }

 private:
  const Json& parameters_;
};

Opened open_kv(const Json& /*parameters*/, Durability /*durability*/) { return shared(KvFileSystem::open({})); }

// A text of a mount() call; what Python passed as None counts as not given.
std::string text_of(const Json& parameters, const char* key, std::string otherwise) {
  const auto at = parameters.find(key);
  return at != parameters.end() && at->is_string() && *at != "None" ? at->get<std::string>() : std::move(otherwise);
}

Opened open_sql(const Json& parameters, Durability durability) {
  // Of the original's own cache of listings, which is not needed here.
  if (parameters.contains("cache_enabled") && !parameters["cache_enabled"].is_boolean()) {
    return fail(ErrorCode::config, "cache_enabled must be a boolean");
  }
  for (const char* key : {"cache_max_size", "cache_ttl_seconds"}) {
    if (const auto given = integer(parameters, key, 0); !given) return std::unexpected(given.error());
  }
  SqlConfig config;
  config.durability = durability;
  config.db_path = text_of(parameters, "db_path", config.db_path);
  const std::string backend = text_of(parameters, "backend", "sqlite");
  if (backend == "sqlite" || backend == "sqlite3") return shared(SqlFileSystem::open(config));
  if (backend == "postgresql") {
    config.database = SqlConfig::Database::postgresql;
  } else if (backend == "mysql" || backend == "mariadb" || backend == "tidb") {
    config.database = SqlConfig::Database::mariadb;
  } else {
    return fail(
        ErrorCode::config,
        fmt::format("unsupported backend: {} (valid: sqlite, sqlite3, postgresql, mysql, mariadb, tidb)", backend));
  }
  const auto port = integer(parameters, "port", 0);
  if (!port) return std::unexpected(port.error());
  config.server.host = text_of(parameters, "host", config.server.host);
  config.server.port = *port;
  config.server.user = text_of(parameters, "user", "");
  config.server.password = text_of(parameters, "password", "");
  config.server.database = text_of(parameters, "database", "");
  if (config.server.database.empty()) {
    return fail(ErrorCode::config, fmt::format("sqlfs database is required when backend={}", backend));
  }
  return shared(SqlFileSystem::open(config));
}

Opened open_s3(const Json& parameters, bool cached) {
  const S3Parameters given(parameters);
  s3::S3Config config;
  given.text("bucket", config.bucket);
  given.text("region", config.region);
  given.text("endpoint", config.endpoint);
  given.text("prefix", config.prefix);
  given.text("access_key_id", config.access_key_id);
  given.text("secret_access_key", config.secret_access_key);
  given.text("session_token", config.session_token);
  given.text("normalize_encoding_chars", config.encoded_chars);
  if (config.access_key_id.empty() || config.secret_access_key.empty()) {  // used only when both are set
    config.access_key_id.clear();
    config.secret_access_key.clear();
  }
  config.disable_tls = given.flag("disable_ssl", !given.flag("use_ssl", true));
  config.use_path_style = given.flag("use_path_style", true);
  config.batch_delete = !given.flag("disable_batch_delete", false);
  config.detect_content_type = given.flag("auto_detect_content_type", false);
  std::string markers = "empty";
  given.text("directory_marker_mode", markers);
  if constexpr (feature::kS3.built) {
    const auto mode = s3::parse_marker_mode(markers);
    if (!mode) return std::unexpected(mode.error());
    config.markers = *mode;
    config.confirm_writes = cached;  // a request for each write that only a cache has a use for
    return shared(s3::S3FileSystem::open(config));
  }
  return feature::kS3.missing();
}

struct Plugin {
  const char* name;
  Opened (*open)(const Json&, Durability);
};
constexpr std::array kPlugins = {Plugin{"localfs", open_local}, Plugin{"memfs", open_mem},
                                 Plugin{"kvfs", open_kv},       Plugin{"sqlfs", open_sql},
                                 Plugin{"queuefs", open_queue}, Plugin{"serverinfofs", open_server_info}};

std::string_view kind_of(const Json& value) {
  if (value.is_boolean()) return "bool";
  if (value.is_number()) return "integer";
  return "string";
}

}  // namespace

Result<std::shared_ptr<FileSystem>> open_plugin(const std::string& type, const Json& parameters, bool cached,
                                                Durability durability) {
  if (parameters.contains("backups") && !parameters["backups"].is_structured()) {
    return fail(ErrorCode::config,
                fmt::format("'backups' must be a JSON object/array, got {}", kind_of(parameters["backups"])));
  }
  if (parameters.contains("backups"))
    return fail(ErrorCode::config,
                "'backups': copies of a mount in other backends (multi-write) are not supported yet");
  for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
    if (parameters.contains(flag) && !parameters[flag].is_boolean()) {
      return fail(ErrorCode::config, fmt::format("'{}' must be a boolean, got {}", flag, kind_of(parameters[flag])));
    }
  }
  if (type == "s3fs") return open_s3(parameters, cached);
  for (const Plugin& plugin : kPlugins) {
    if (type == plugin.name) return plugin.open(parameters, durability);
  }
  return fail(ErrorCode::plugin, fmt::format("Plugin '{}' not registered", type));
}

}  // namespace ragfs::openviking
