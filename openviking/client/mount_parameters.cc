#include "openviking/client/mount_parameters.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "openviking/client/ignored_options.h"
#include "ragfs/base/features.h"
#include "ragfs/config/backup_rules.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/null_prefix.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

// Reads the parameters of one mount, and records which were used. As in upstream, a wrong type is an error only for an
// integer. A parameter that is absent or has the wrong type leaves `value` unchanged.
class MountParameters {
 public:
  MountParameters(const Json& parameters, const std::string& type)
      : parameters_(parameters), prefix_(type + " option ") {}

  // Does not count as a use.
  Json peek(std::string_view key) const { return parameters_.value(std::string(key), Json()); }
  bool is_explicit_null(std::string_view key) const { return parameters_.contains(key) && peek(key).is_null(); }

  void read(std::string_view key, std::string& value) {
    if (use(key, Json::value_t::string) && peek(key) != "None") value = peek(key).get<std::string>();
  }
  void read(std::string_view key, bool& value) {
    if (use(key, Json::value_t::boolean)) value = peek(key).get<bool>();
  }
  void read(std::string_view key, int64_t& value) {
    used_.push_back(key);
    if (check_integer(key)) value = peek(key).get<int64_t>();
  }
  // For parameters that need no setting and no warning.
  void accept(const OptionNames& keys) { used_.insert(used_.end(), keys.begin(), keys.end()); }
  // Reads parameters that have the name and meaning of a configuration key. `section` describes `*owner`.
  void read_fields(const Section& section, void* owner, const OptionNames& keys) {
    for (const Field& field : section.fields) {
      if (std::ranges::count(keys, field.name) == 0) continue;
      switch (field.kind) {
        case FieldKind::boolean: read(field.name, *static_cast<bool*>(field.address(owner))); break;
        case FieldKind::integer: read(field.name, *static_cast<int64_t*>(field.address(owner))); break;
        case FieldKind::text:
        case FieldKind::choice: read(field.name, *static_cast<std::string*>(field.address(owner))); break;
        default: break;  // reported as ignored
      }
    }
  }

  bool check_integer(std::string_view key) {
    if (!peek(key).is_null() && !peek(key).is_number_integer()) reject(fmt::format("{} must be an integer", key));
    return peek(key).is_number_integer();
  }
  void reject(std::string message, ErrorCode code = ErrorCode::config) {
    if (!error_) error_ = Error{code, std::move(message)};
  }

  std::vector<std::string>& warnings() { return warnings_; }

  // Returns the first error, or else the warnings.
  Result<std::vector<std::string>> finish() {
    // These are keys of a mount in the YAML file. Ignoring one could weaken security or consistency.
    for (const std::string_view key :
         {"tls", "ca_file", "encrypted", "read_only", "cache", "revalidate_ms", "profile"}) {
      if (is_unset(peek(key)) || (peek(key).is_string() && std::ranges::count(used_, key) > 0)) continue;
      reject(fmt::format("'{}' is not supported by mount(); remove it", key));
    }
    if (error_) return std::unexpected(*error_);
    // Values that OpenViking passes by default, and that therefore get no warning. "version" is passed to serverinfofs.
    const Json defaults = {{"version", "1.0.0"}, {"recover_stale_sec", 0}, {"busy_timeout_ms", 5000}};
    warn_unless_used(parameters_, prefix_, used_, defaults, warnings_);
    return std::move(warnings_);
  }

 private:
  bool use(std::string_view key, Json::value_t type) {
    used_.push_back(key);
    if (peek(key).type() != type && !is_unset(peek(key))) {
      warnings_.push_back(
          fmt::format("{}{} is ignored, because it must be a {}", prefix_, key, Json(type).type_name()));
    }
    return peek(key).type() == type;
  }

  const Json& parameters_;
  const std::string prefix_;
  // ClientMounts reads the first three for all types of backend.
  OptionNames used_ = {"durability", "server_encryption_enabled", "primary_encryption_enabled", "backups"};
  std::vector<std::string> warnings_;
  std::optional<Error> error_;
};

// The parameters of upstream's own caches in s3fs and sqlfs bound how long an outside change stays unnoticed.
// They can only shorten `revalidate_ms`, because those caches hold no file contents.
void parse_cache_parameters(MountParameters& in, std::initializer_list<std::string_view> ttl_keys, MountConfig& mount) {
  bool enabled = true;
  in.read("cache_enabled", enabled);
  mount.cache = mount.cache && enabled;
  for (const std::string_view key : ttl_keys) {
    int64_t secs = 0;  // selects the default, as in upstream
    in.read(key, secs);
    if (secs > 0 && secs <= mount.revalidate_ms / 1000) mount.revalidate_ms = secs * 1000;
  }
  in.read("content_revalidate_ms", mount.content_revalidate_ms);
  if (mount.content_revalidate_ms < 0) in.reject("content_revalidate_ms must be 0 or more");
  if (!in.peek("exclusive").is_null() && !in.peek("exclusive").is_boolean()) in.reject("exclusive must be a boolean");
  bool exclusive = false;
  in.read("exclusive", exclusive);
  if (in.peek("exclusive").is_boolean()) mount.exclusive = exclusive;
}

void parse_queuefs(MountParameters& in, bool has_runtime, QueueSection& queue) {
  std::string backend = "memory";
  in.read("backend", backend);
  in.check_integer("recover_stale_sec");
  in.check_integer("busy_timeout_ms");
  if (backend == "cache") {
    if (!feature::kRedis.built) in.reject(feature::kRedis.missing_message());
    if (!has_runtime) in.reject("queuefs backend=cache requires a configured CacheRuntime provider");
    queue.in_redis = true;
    in.accept({"instance"});  // ClientMounts reads it
    if (in.peek("service_name").is_null()) return;
    if (!in.peek("service_name").is_string()) in.reject("service_name must be a string");
    in.read("service_name", queue.service_name.emplace("None"));  // upstream takes even that name literally
  } else if (backend == "sqlite" || backend == "sqlite3") {
    in.read_fields(queue_fields(), &queue, {"db_path", "recover_stale_sec", "busy_timeout_ms"});
    if (queue.db_path.empty()) in.reject("queuefs db_path is required when backend=sqlite or backend=sqlite3");
  } else if (in.peek("backend").is_null()) {
    in.warnings().emplace_back("queuefs has no backend, so its messages are lost at exit; set sqlite, cache or memory");
  } else if (backend != "memory" || in.peek("backend") == "None") {
    in.reject(fmt::format("unsupported queue backend: {} (valid: memory, sqlite, sqlite3, cache)",
                          in.peek("backend").get<std::string>()));
  }
}

void parse_sqlfs(MountParameters& in, SqlSection& sql) {
  // Upstream checks the types of its cache parameters only for sqlfs.
  const Json cache_enabled = in.peek("cache_enabled");
  if (!cache_enabled.is_null() && !cache_enabled.is_boolean()) in.reject("cache_enabled must be a boolean");
  in.check_integer("cache_max_size");
  std::string backend = "sqlite";
  in.read("backend", backend);
  if (backend == "sqlite" || backend == "sqlite3") {
    in.read_fields(sql_fields(), &sql, {"db_path", "busy_timeout_ms"});
    // For an empty path, SQLite creates a temporary file that only one connection can see.
    sql.temporary = in.peek("db_path") == "";
    if (sql.temporary) sql.pool_size = 1;
    // This is upstream's default, on which programs may rely, so it is no error as in a configuration file.
    if (sql.db_path.empty()) {
      in.warnings().emplace_back(
          "sqlfs has no database, so its files are lost at exit; set db_path to a file or to :memory:");
    }
    return;
  }
  if (backend != "postgresql" && backend != "mysql" && backend != "mariadb" && backend != "tidb") {
    in.reject(
        fmt::format("unsupported backend: {} (valid: sqlite, sqlite3, postgresql, mysql, mariadb, tidb)", backend));
  }
  sql.backend = backend == "postgresql" ? "postgresql" : "mariadb";
  in.read_fields(sql_fields(), &sql, {"host", "port", "user", "database", "busy_timeout_ms", "stall_timeout_ms"});
  in.read("password", sql.given_password);
  if (sql.database.empty()) in.reject("sqlfs database is required when backend=" + backend);
}

void parse_s3fs(MountParameters& in, bool is_backup, S3Section& s3) {
  in.read_fields(s3_fields(), &s3,
                 {"bucket", "region", "endpoint", "prefix", "profile", "ca_file", "normalize_encoding_chars",
                  "directory_marker_mode", "server_side_encryption", "sse_kms_key_id", "disable_ssl", "use_path_style",
                  "disable_batch_delete", "auto_detect_content_type", "stall_timeout_ms", "attempts"});
  if (in.peek("prefix") == "None") s3.prefix = "None";
  mark_null_prefix(s3, in.is_explicit_null("prefix"), is_backup);
  bool use_ssl = !s3.disable_ssl;
  in.read("use_ssl", use_ssl);
  s3.disable_ssl = !use_ssl;
  for (const char* key : {"access_key_id", "secret_access_key"}) {
    if (is_unset(in.peek(key)) || !in.peek(key).is_string()) return;  // an incomplete pair is ignored
  }
  in.read("access_key_id", s3.access_key_id);
  in.read("secret_access_key", s3.given_secret_access_key);
  in.read("session_token", s3.given_session_token);
}

// Names the type of a parameter in an error message.
std::string_view kind_of(const Json& value) {
  if (value.is_boolean()) return "bool";
  if (value.is_number()) return "integer";
  return "string";
}

void parse_backup(MountParameters& in, const Json& item, MountConfig& backup) {
  const auto member = [](const Json& object, const char* key) { return object.contains(key) ? object[key] : Json(); };
  if (!member(item, "name").is_string() || !member(item, "backend").is_string()) {
    return in.reject("each item of 'backups' needs a name and a backend");
  }
  backup.name = item["name"].get<std::string>();
  backup.type = item["backend"].get<std::string>();
  const std::string prefix = fmt::format("backup '{}': ", backup.name);
  const Json enabled = member(member(item, "encryption"), "enabled");
  if (!enabled.is_null() && !enabled.is_boolean()) return in.reject(prefix + "encryption.enabled must be a boolean");
  backup.encrypted = enabled != false;
  const Json params = member(item, "params").is_null() ? Json::object() : item["params"];
  if (!params.is_object() || params.contains("backups") || params.contains("durability")) {
    return in.reject(prefix + "params must be an object without 'backups' and 'durability'");
  }
  const auto ignored = parse_mount_parameters(params, /*has_runtime=*/false, backup);
  if (!ignored) return in.reject(prefix + ignored.error().message, ignored.error().code);
  if (backup.type == "s3fs" && backup.s3.bucket.empty()) return in.reject(prefix + "bucket is required");
  for (const std::string& warning : *ignored) in.warnings().push_back(prefix + warning);
  warn_unless_used(item, prefix, {"name", "backend", "params", "encryption"}, Json::object(), in.warnings());
}

void parse_backups(MountParameters& in, MountConfig& mount) {
  const Json backups = in.peek("backups");
  if (!backups.is_structured()) {
    return in.reject(fmt::format("'backups' must be a JSON object/array, got {}", kind_of(backups)));
  }
  if (!backups.contains("items") || !backups["items"].is_array()) return in.reject("'backups' needs a list 'items'");
  const Json provider = backups.value("provider", Json("filesystem"));
  if (provider != "filesystem" && provider != "cache") in.reject("backups provider must be 'filesystem' or 'cache'");
  for (const Json& item : backups["items"]) parse_backup(in, item, mount.backups.emplace_back());
  in.read("backup_compare_ms", mount.backup_compare_ms);
  // These keys are inside `backups`, because OpenViking passes that section of ov.conf on.
  const auto read_option = [&](const char* key, int64_t max, int64_t& value) {
    const Json given = backups.value(key, Json(value));
    if (!given.is_number_integer() || given < 0 || given > max) {
      return in.reject(fmt::format("backups {} must be an integer from 0 to {}", key, max));
    }
    value = given.get<int64_t>();
  };
  read_option("compare_ms", static_cast<int64_t>(kDayMs), mount.backup_compare_ms);
  read_option("trash_days", static_cast<int64_t>(kMaxTrashDays), mount.backup_trash_days);
  // The other keys configure upstream's log.
  const Json defaults = {{"provider", "filesystem"}, {"initial_partitions", 16}, {"checkpoint_interval_secs", 86'400}};
  // The mirror always copies the existing files, as `reconcile_existing_data` requests.
  warn_unless_used(backups, "backups option ",
                   {"items", "service_name", "compare_ms", "trash_days", "reconcile_existing_data", "instance"},
                   defaults, in.warnings());
}

}  // namespace

Result<std::vector<std::string>> parse_mount_parameters(const Json& parameters, bool has_runtime, MountConfig& mount) {
  const std::string& type = mount.type;
  // Only the type is checked here. Encryption depends on whether the client has a key, and ClientMounts::mount()
  // rejects a true flag if it has none.
  for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
    if (parameters.contains(flag) && !parameters[flag].is_boolean()) {
      return fail(ErrorCode::config, fmt::format("'{}' must be a boolean, got {}", flag, kind_of(parameters[flag])));
    }
  }
  MountParameters in(parameters, type);
  if (parameters.contains("backups")) parse_backups(in, mount);
  if (type == "localfs") {
    in.read("local_dir", mount.local_dir);
    in.read("grep_respect_ignore_files", mount.grep_obeys_ignore_files);
    in.accept({"parallel_grep", "parallel_stat"});  // hints for a network volume, which the backend detects itself
    if (mount.local_dir.empty()) in.reject("local_dir is required in configuration", ErrorCode::plugin);
  } else if (type == "queuefs") {
    parse_queuefs(in, has_runtime, mount.queue);
  } else if (type == "sqlfs") {
    parse_cache_parameters(in, {"cache_ttl_seconds"}, mount);
    parse_sqlfs(in, mount.sql);
  } else if (type == "s3fs") {
    parse_cache_parameters(in, {"cache_ttl", "stat_cache_ttl"}, mount);
    parse_s3fs(in, !mount.name.empty(), mount.s3);
  } else if (type != "memfs" && type != "kvfs" && type != "serverinfofs") {
    in.reject(fmt::format("Plugin '{}' not registered", type), ErrorCode::plugin);
  }
  return in.finish();
}

}  // namespace ragfs::openviking
