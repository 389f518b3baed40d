#include "ragfs/config/ov_conf.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <utility>

#include "ragfs/base/secret_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/null_prefix.h"
#include "ragfs/config/ov_cache.h"
#include "ragfs/config/ov_values.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/snapshot_directory.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/path.h"

namespace ragfs {
namespace {

using KeyNames = std::vector<std::string>;

// OpenViking's defaults.
constexpr const char* kOvServiceName = "openviking-server";

// Returns the full keys of the entries of `section` that are not in `known`.
KeyNames other_keys(const JsonDocument& conf, const std::string& section, const KeyNames& known) {
  KeyNames keys;
  if (!conf.at(section).is_object()) return keys;
  for (const auto& entry : conf.at(section).items()) {
    if (std::ranges::count(known, entry.key()) == 0 && !entry.value().empty())
      keys.push_back(key_path_in(section, entry.key()));
  }
  return keys;
}

// The keys of an `s3` section that have the same name in RAGFS.
KeyNames shared_s3_keys() {
  return {"bucket",
          "region",
          "endpoint",
          "prefix",
          "use_path_style",
          "directory_marker_mode",
          "disable_batch_delete",
          "normalize_encoding_chars",
          "auto_detect_content_type"};
}

// The section with the parameters of a backup.
std::string backup_parameters_key(const JsonDocument& conf, const std::string& item) {
  for (const char* name : {".params", ".backend_params"}) {
    if (conf.has(item + name)) return item + name;
  }
  const nlohmann::json& backend = conf.at(item + ".backend");
  return key_path_in(item, backend.is_string() ? backend.get<std::string>() : "params");
}

// The provider sections of the file (ov_cache.h), whether or not a service uses them.
KeyNames all_provider_sections(const JsonDocument& conf) {
  return has_ov_instances(conf) ? other_keys(conf, "cache.instances", {}) : KeyNames{"cache"};
}

bool has_unknown_lock_provider(const JsonDocument& conf) {
  const nlohmann::json& name = conf.at("storage.agfs.pathlock.provider");
  return name.is_string() && name != "sqlite" && name != "postgres" && !is_own_lock_provider(name.get<std::string>());
}

// OpenViking keeps `${NAME}` as it is if the variable is not set. The depth of a JsonDocument bounds the recursion.
void warn_of_unset_variables(const JsonDocument& conf, const std::string& key, const nlohmann::json& value,
                             ParseReport& report) {
  if (value.is_structured()) {
    for (const auto& entry : value.items()) {
      warn_of_unset_variables(conf, key + "." + entry.key(), entry.value(), report);
    }
  }
  const std::string_view name = value.is_string() ? unexpanded_variable(value.get_ref<const std::string&>()) : "";
  if (name.empty()) return;
  report.add_warning(conf.line(key), key, fmt::format("the environment variable {} is not set", name));
}

// OpenViking ignores unknown keys, so people also use them for comments.
void warn_unless_known(const JsonDocument& conf, const std::string& section, const KeyNames& known,
                       ParseReport& report) {
  for (const std::string& key : other_keys(conf, section, known)) {
    const std::string similar = nearest_word(key.substr(section.size() + 1), known);
    const std::string advice = similar.empty() ? "" : fmt::format("; did you mean \"{}\"?", similar);
    report.add_warning(conf.line(key), key, "is unknown and is ignored" + advice);
  }
}

void check_s3_keys(const JsonDocument& conf, const std::string& section, bool is_backup, ParseReport& report) {
  KeyNames known = shared_s3_keys();
  known.insert(known.end(), {"use_ssl", "access_key", "secret_key", "cache_enabled"});
  warn_unless_known(conf, section, known, report);
  const std::string key = section + ".prefix";
  if (!conf.is_explicit_null(key)) return;
  S3Section s3;
  mark_null_prefix(s3, /*is_null=*/true, is_backup);
  report.add_warning(conf.line(key), key,
                     fmt::format("null selects \"{0}/\", or the root of the bucket if the files are already there; "
                                 "write \"{0}/\" or \"\" instead",
                                 s3.prefix));
}

void warn_of_unknown_keys(const JsonDocument& conf, ParseReport& report) {
  const std::string agfs = "storage.agfs.";
  warn_unless_known(
      conf, agfs + "cachefs",
      {"backend", "instance", "shared_redis_ttl_seconds", "max_file_size_bytes", "traversal_mode", "bypass_prefixes"},
      report);
  if (!has_unknown_lock_provider(conf)) warn_unless_known(conf, agfs + "pathlock", ov_pathlock_keys(), report);
  if (conf.at(agfs + "backend") == "s3") check_s3_keys(conf, agfs + "s3", /*is_backup=*/false, report);
  for (size_t i = 0; i < conf.at(agfs + "backups.items").size(); ++i) {
    const std::string item = fmt::format("{}backups.items.{}", agfs, i);
    const std::string params = backup_parameters_key(conf, item);
    warn_unless_known(conf, item, {"name", "backend", params.substr(item.size() + 1), "encryption"}, report);
    if (conf.at(item + ".backend") == "s3") check_s3_keys(conf, params, /*is_backup=*/true, report);
    const bool is_local = conf.at(item + ".backend") == "local" || conf.at(item + ".backend") == "local_to_nas";
    if (is_local) warn_unless_known(conf, params, {"workspace"}, report);
  }
  if (has_ov_instances(conf)) warn_unless_known(conf, "cache", {"instances"}, report);
  for (const std::string& section : all_provider_sections(conf)) {
    warn_unless_known(conf, section, {"provider", "params"}, report);
    if (ov_provider_name(conf, section) == "redis")
      warn_unless_known(conf, section + ".params", ov_redis_keys(), report);
  }
  // A misspelled `enabled` or `key_file` would store plaintext, or use another key.
  warn_unless_known(conf, "encryption",
                    {"enabled", "provider", "local", "vault", "volcengine_kms", "api_key_hashing", "params"}, report);
  warn_unless_known(conf, "encryption.local", {"key_file", "root_key"}, report);
}

// Each read_*() method translates one section of ov.conf.
class Translator {
 public:
  Translator(const JsonDocument& conf, OvSettings& out, ParseReport& report)
      : conf_(conf), out_(out), cache_(out.config.cache), values_(conf, out.config, report) {}

  void run(OvScope scope) {
    for (const char* key :
         {"cache", "cache.params", "cache.instances", "storage.agfs.cachefs", "storage.agfs.pathlock", "encryption"}) {
      if (conf_.has(key) && !conf_.at(key).is_object()) return values_.error(key, "must be a section");
    }
    read_cachefs();
    read_pathlock(scope);
    read_providers(scope);
    read_encryption();
    if (scope == OvScope::module) return;
    read_storage(out_.config.mounts.at(0));
    read_log();
  }

 private:
  void read_cachefs() {
    if (conf_.has("storage.agfs.cache")) {
      values_.error("storage.agfs.cache",
                    "was replaced in OpenViking 0.5: use the top-level section cache, and "
                    "storage.agfs.cachefs.backend \"cache\"");
    }
    cache_.name_space = without_outer_spaces(values_.text("service_name"));  // as OpenViking does
    if (cache_.name_space.empty()) cache_.name_space = kOvServiceName;
    values_.record_place("storage.agfs.cache", "storage.agfs.cache");  // every ov.conf selects a cache (overlay.h)
    values_.record_place("service_name", "storage.agfs.cache.namespace");
    const std::string section = "storage.agfs.cachefs.";
    out_.files_use_provider = values_.choice(section + "backend", {"local", "cache"}) == "cache";
    out_.cached_traversal = values_.choice(section + "traversal_mode", {"backend", "cached_traversal"}) != "backend";
    values_.copy(section + "max_file_size_bytes", "storage.agfs.cache.max_file_size_bytes");
    const nlohmann::json& prefixes = conf_.at(section + "bypass_prefixes");
    if (prefixes.is_null()) return;
    if (!prefixes.is_array() || !std::ranges::all_of(prefixes, &nlohmann::json::is_string)) {
      return values_.reject(section + "bypass_prefixes", "a list of strings");
    }
    for (const nlohmann::json& prefix : prefixes) {
      // A malformed prefix cannot match any path.
      if (const auto path = Path::parse("/" + prefix.get<std::string>())) {
        cache_.bypass_prefixes.push_back(path->text());
      }
    }
  }

  void read_pathlock(OvScope scope) {
    const std::string section = "storage.agfs.pathlock.";
    PathLockConfig& pathlock = out_.config.pathlock;
    // A later OpenViking may have further providers, which a command that only reads does not need.
    pathlock.provider = values_.text(section + "provider", "filesystem");
    if (scope == OvScope::command && has_unknown_lock_provider(conf_)) {
      values_.warn(section + "provider",
                   "is none of filesystem, memory, cache, sqlite, postgres, so changes will fail");
    }
    pathlock.refuses_second_writer = pathlock.provider == "memory";
    const std::string expire = section + "lock_expire_secs";
    values_.copy(conf_.has(expire) ? expire : "storage.transaction.lock_expire", expire);  // its former name
    const std::string timeout = section + "lock_timeout_secs";
    const bool is_usable = !conf_.at(timeout).is_boolean() && ov_number(conf_.at(timeout)) >= 0;
    if (is_usable || scope == OvScope::module) {
      values_.copy(timeout, timeout);
    } else if (conf_.has(timeout)) {  // OpenViking starts, because it ignores the key
      values_.warn(timeout, "is ignored, because it must be a number of at least 0");
    }
    values_.record_place(section + "provider", section + "provider");
    if (pathlock.provider != "cache") return;
    pathlock.service_name = cache_.name_space;
    const std::string provider = ov_provider_section(conf_, OvService::locks);
    if (ov_provider_name(conf_, provider) != "redis") {
      values_.error(section + "provider", fmt::format("\"cache\" requires {}.provider \"redis\"", provider));
    }
  }

  void read_providers(OvScope scope) {
    const std::string main = ov_main_provider_section(conf_);
    if (has_ov_instances(conf_)) read_instances();
    if (main.empty()) return;
    // The command has no queues, and keeps the invalidation log in Redis only for S3. A mistake in an instance that it
    // does not use must not stop it.
    const bool is_used = scope == OvScope::module || out_.files_use_provider ||
                         out_.config.pathlock.provider == "cache" || conf_.at("storage.agfs.backend") == "s3";
    if (!is_used && has_ov_instances(conf_)) {
      if (auto provider = translate_ov_provider(conf_, main, cache_.name_space)) out_.runtime = *std::move(provider);
      return;
    }
    read_ov_provider(conf_, main, values_, cache_);
    // This key gives the files a lifetime of their own, because other services of an instance may need the lifetime 0.
    const std::string lifetime = "storage.agfs.cachefs.shared_redis_ttl_seconds";
    if (out_.files_use_provider && ov_number(conf_.at(lifetime)) != 0) {
      values_.copy(lifetime, "storage.agfs.cache.default_ttl_seconds");
    }
  }

  void read_instances() {
    const std::string locks = ov_provider_section(conf_, OvService::locks);
    for (const std::string& section : all_provider_sections(conf_)) {
      Result<CacheConfig> provider = translate_ov_provider(conf_, section, cache_.name_space);
      if (section != ov_main_provider_section(conf_) && section == locks) {
        if (provider) out_.config.pathlock.redis = provider->redis;
        if (!provider) values_.error("storage.agfs.pathlock.instance", "is invalid: " + provider.error().message);
      }
      out_.instances.emplace(section.substr(section.rfind('.') + 1), std::move(provider));
    }
  }

  void read_encryption() {
    if (!values_.boolean("encryption.enabled", false)) return;
    EncryptionConfig& encryption = out_.config.encryption;
    const std::string provider = values_.choice("encryption.provider", {"local", "vault", "volcengine_kms"});
    if (provider != "local") {
      encryption.key_service = provider;
      return;
    }
    const std::string key = "encryption.local.key_file";
    if (const std::string inline_key = "encryption.local.root_key"; conf_.has(inline_key)) {
      constexpr size_t kKeyDigits = 64;
      if (conf_.has(key)) return values_.error(inline_key, "cannot be combined with key_file; remove one of them");
      const std::string& digits = encryption.given_root_key = values_.secret(inline_key);
      const auto is_digit = [](unsigned char c) { return std::isxdigit(c) != 0; };
      if (digits.size() == kKeyDigits && std::ranges::all_of(digits, is_digit)) return;
      const std::string_view variable = unexpanded_variable(digits);
      return values_.error(inline_key, variable.empty() ? "must be 64 hexadecimal digits"
                                                        : fmt::format("set the environment variable {}", variable));
    }
    encryption.root_key_file = ov_user_path(values_.text(key, "~/.openviking/master.key"));
    values_.record_place(key, "storage.agfs.encryption.root_key_file");
    if (conf_.at(key) == "") values_.reject(key, "a file");
  }

  // OpenViking mounts its storage at "/local". With the local backend, the files are in `<workspace>/viking`.
  void read_storage(MountConfig& mount) {
    if (conf_.has("storage.agfs.mounts")) {
      values_.error("storage.agfs.mounts",
                    "is valid only in a RAGFS configuration file, which is YAML and must not begin with '{'");
    }
    read_backups(mount);
    mount.path = "/local";
    mount.is_openviking_storage = true;
    if (out_.cached_traversal) mount.cached_grep = true;
    // OpenViking matches a prefix relative to the mount. The module also matches it as an absolute path.
    for (const std::string& prefix : std::exchange(cache_.bypass_prefixes, {})) {
      cache_.bypass_prefixes.push_back(prefix);
      if (prefix != "/") cache_.bypass_prefixes.push_back(mount.path + prefix);
    }
    std::string backend = values_.choice("storage.agfs.backend", {"local", "local_to_nas", "memory", "s3"});
    if (backend == "local_to_nas") backend = "local";  // the backend detects a network volume itself
    values_.record_place("storage.agfs.backend", "storage.agfs.mounts[0].type");
    mount.type = backend == "memory" ? "memfs" : backend + "fs";
    if (backend == "s3") {
      read_s3("storage.agfs.s3", "storage.agfs.mounts[0].s3", mount.s3, /*is_backup=*/false);
      bypass_snapshots(mount);
    }
    if (backend != "local") return;
    mount.local_dir = workspace() + "/viking";
    values_.record_place("storage.workspace", "storage.agfs.mounts[0].local_dir");
  }

  std::string workspace() { return ov_user_path(values_.text("storage.workspace", "./data")); }

  void bypass_snapshots(MountConfig& mount) {
    if (!values_.boolean("git.enabled", true) || values_.text("git.backend") == "local") return;
    std::string bucket = values_.text("git.s3.bucket");
    if (bucket.empty()) bucket = mount.s3.bucket;
    MountConfig place = mount;
    const auto bypass = [&] {
      const auto snapshots = snapshot_directory(place, bucket, values_.text("git.s3.prefix", ".ovgit"));
      if (snapshots) mount.bypass_prefixes.push_back(*snapshots);
    };
    bypass();
    if (!mount.s3.prefix_is_null) return;
    place.s3.prefix.clear();  // the tree may turn out to be at the root of the bucket
    bypass();
  }

  void read_backups(MountConfig& mount) {
    const std::string section = "storage.agfs.backups";
    if (conf_.has(section) && !conf_.at(section).is_object()) return values_.error(section, "must be a section");
    const std::string items = section + ".items";
    if (conf_.has(items) && !conf_.at(items).is_array()) return values_.error(items, "must be a list");
    (void)values_.choice(section + ".provider", {"filesystem", "cache"});
    if (mount.backups.empty()) return;
    values_.copy(section + ".trash_days", "storage.agfs.mounts[0].backup_trash_days");
    values_.copy(section + ".compare_ms", "storage.agfs.mounts[0].backup_compare_ms");
    for (size_t i = 0; i < mount.backups.size(); ++i) {
      read_backup(fmt::format("{}.{}", items, i), fmt::format("storage.agfs.mounts[0].backups[{}]", i),
                  mount.backups[i]);
    }
  }

  void read_backup(const std::string& item, const std::string& path, MountConfig& backup) {
    values_.record_place(item, path);
    backup.name = values_.text(item + ".name");
    backup.encrypted = values_.boolean(item + ".encryption.enabled", true);
    if (!conf_.has(item + ".backend")) return values_.error(item + ".backend", "is missing; use local or s3");
    std::string backend = values_.choice(
        item + ".backend", {"local", "local_to_nas", "memory", "s3", "localfs", "memfs", "s3fs", "sqlfs"});
    if (backend == "local_to_nas") backend = "local";
    backup.type = backend == "memory" ? "memfs" : backend;
    if (!backup.type.ends_with("fs")) backup.type += "fs";
    const std::string params = backup_parameters_key(conf_, item);
    if (backend == "s3") read_s3(params, path + ".s3", backup.s3, /*is_backup=*/true);
    if (backend == "local") {
      backup.local_dir = ov_user_path(values_.text(params + ".workspace", workspace() + "/_backups/" + backup.name));
    }
    // With the name of a plugin, the parameters are those of the module's mount().
    if (backend == "localfs") backup.local_dir = plugin_path(params + ".local_dir");
    if (backend == "s3fs") read_s3fs(params, path + ".s3", backup.s3);
    if (backend == "sqlfs") read_sqlfs(params, path + ".sql", backup.sql);
  }

  std::string plugin_path(const std::string& key) {
    const std::string path = values_.text(key);
    return path.empty() || path == ":memory:" ? path : ov_absolute_path(path);
  }

  // In the next three methods, `section` is the key in ov.conf, and `path` the RAGFS key of the last argument.
  void read_sqlfs(const std::string& section, const std::string& path, SqlSection& sql) {
    values_.record_place(section, path);
    for (const Field& field : sql_fields().fields) {
      if (field.name != "backend")
        values_.copy_parameter(key_path_in(section, field.name), key_path_in(path, field.name));
    }
    sql.backend = values_.choice(section + ".backend", {"sqlite", "sqlite3", "postgresql", "mysql", "mariadb", "tidb"});
    if (sql.backend == "sqlite3") sql.backend = "sqlite";
    if (sql.backend == "mysql" || sql.backend == "tidb") sql.backend = "mariadb";
    sql.db_path = plugin_path(section + ".db_path");
    sql.given_password = values_.secret(section + ".password");
  }

  void read_s3fs(const std::string& section, const std::string& path, S3Section& s3) {
    for (const Field& field : s3_fields().fields) {
      values_.copy_parameter(key_path_in(section, field.name), key_path_in(path, field.name));
    }
    mark_null_prefix(s3, /*is_null=*/false, /*is_backup=*/true);  // OpenViking omits each parameter that is null
    if (const nlohmann::json& use_ssl = conf_.at(section + ".use_ssl"); use_ssl.is_boolean())
      s3.disable_ssl = use_ssl == false;
    s3.given_secret_access_key = values_.secret(section + ".secret_access_key");
    s3.given_session_token = values_.secret(section + ".session_token");
    if (!s3.access_key_id.empty()) s3.secret_access_key_env = "AWS_SECRET_ACCESS_KEY";  // see read_s3()
  }

  void read_s3(const std::string& section, const std::string& path, S3Section& s3, bool is_backup) {
    values_.record_place(section, path);
    const auto copy = is_backup ? &OvValues::copy_parameter : &OvValues::copy;
    for (const std::string& name : shared_s3_keys())
      (values_.*copy)(key_path_in(section, name), key_path_in(path, name));
    mark_null_prefix(s3, conf_.is_explicit_null(section + ".prefix"), is_backup);
    const std::string use_ssl = section + ".use_ssl";
    if (is_backup) {  // OpenViking only asks whether Python considers the value false, which "false" is not
      const nlohmann::json& value = conf_.at(use_ssl);
      s3.disable_ssl = conf_.is_explicit_null(use_ssl) || value == false || value == 0 || value == "";
      if (value.is_string() && !s3.disable_ssl) values_.warn(use_ssl, "counts as true, because it is a string");
    } else {
      s3.disable_ssl = !values_.boolean(use_ssl, true);
    }
    values_.record_place(use_ssl, path + ".disable_ssl");
    s3.access_key_id = values_.text(section + ".access_key");
    s3.given_secret_access_key = values_.secret(section + ".secret_key");
    // Validation requires a source for the secret. The variable is read only if ov.conf has no secret_key.
    if (!s3.access_key_id.empty()) s3.secret_access_key_env = "AWS_SECRET_ACCESS_KEY";
  }

  void read_log() {
    std::string& level = out_.config.log.level;
    level = in_lower_case(values_.text("log.level", level));
    if (level == "warning") level = "warn";
    if (level == "trace" || level == "notset") level = "debug";
    if (level == "critical" || level == "fatal") level = "error";
    const KeyNames levels = {"debug", "info", "warn", "error", "off"};
    if (std::ranges::count(levels, level) > 0) return;
    level = "info";  // as OpenViking does
    values_.warn("log.level", "counts as INFO, because it is none of DEBUG, INFO, WARNING, ERROR");
  }

  const JsonDocument& conf_;
  OvSettings& out_;
  CacheConfig& cache_;
  OvValues values_;
};

// Moves OpenViking's provider from `config.cache`, where it was validated, to the places that use it.
void assign_provider(OvSettings& settings) {
  Config& config = settings.config;
  CacheConfig provider = config.cache;
  provider.enabled = settings.files_use_provider;
  if (provider.provider == "redis" || provider.provider == "dynamic") settings.runtime = provider;
  if (settings.files_use_provider) return;
  config.cache = {.name_space = provider.name_space,
                  .max_file_size_bytes = provider.max_file_size_bytes,
                  .bypass_prefixes = provider.bypass_prefixes};
  config.places.erase("storage.agfs.cache.redis");
  if (provider.provider != "redis" || config.mounts.empty()) return;
  // The command must use the same server as the module for its locks and for the invalidation log.
  if (config.pathlock.provider == "cache") {
    config.cache.redis = provider.redis;
  } else if (config.mounts[0].type == "s3fs") {
    config.cache.coordination.redis = provider.redis;
  }
}

}  // namespace

std::expected<OvSettings, OvConfError> translate_ov_conf(const JsonDocument& conf, OvScope scope) {
  OvSettings settings;
  Config& config = settings.config;
  config.mounts_come_later = scope == OvScope::module;
  if (scope == OvScope::command) {
    config.mounts.emplace_back().backups.resize(conf.at("storage.agfs.backups.items").size());
  }
  ParseReport report;
  config.source = report.file = conf.file();
  Translator(conf, settings, report).run(scope);
  if (!report.errors.empty()) {
    return std::unexpected(OvConfError{report.first_error_key, fmt::format("{}", fmt::join(report.errors, "\n"))});
  }
  config.places = std::move(report.places);
  config.warnings = std::move(report.warnings);
  if (const auto valid = config.validate(); !valid) return std::unexpected(OvConfError{"", valid.error().message});
  // OpenViking accepts keys that other keys make ineffective. Its leases expire with every lock provider.
  for (UnusedKey& key : find_unused_keys(config)) {
    if (!key.path.ends_with(".lock_expire_secs")) config.warnings.push_back(std::move(key.message));
  }
  assign_provider(settings);
  // With its own cache, OpenViking's module also serves cached content without asking the storage.
  for (MountConfig& mount : config.mounts) {
    if (settings.files_use_provider && mount.supports_exclusive()) mount.content_revalidate_ms = mount.revalidate_ms;
  }
  return settings;
}

bool is_own_lock_provider(std::string_view name) { return name == "filesystem" || name == "memory" || name == "cache"; }

std::vector<std::string> ov_pathlock_keys() {
  return {"provider", "lock_expire_secs", "lock_timeout_secs", "instance", "sqlite_path", "postgres_dsn_env"};
}

std::vector<std::string> ov_conf_warnings(const JsonDocument& conf) {
  ParseReport report;
  report.file = conf.file();
  const auto warn_if = [&](bool condition, const std::string& key, std::string_view message) {
    if (condition && !conf.at(key).empty()) report.add_warning(conf.line(key), key, message);
  };
  const std::string agfs = "storage.agfs.";
  warn_of_unknown_keys(conf, report);
  // The mirror always copies the existing files, as `reconcile_existing_data` requests.
  const KeyNames backup_keys = {"items", "trash_days", "compare_ms", "reconcile_existing_data", "instance"};
  for (const std::string& key : other_keys(conf, agfs + "backups", backup_keys)) {
    warn_if(true, key, "has no effect, because RAGFS keeps no log for its backups");
  }
  for (const std::string name : {"timeout", "path", "port", "log_level", "url", "mode", "impl", "retry_times",
                                 "use_ssl", "lib_path", "redirects"}) {
    const bool is_default = name == "timeout" && ov_number(conf.at(agfs + name)) == 10;
    warn_if(!is_default, agfs + name, "has no effect and is ignored; remove it");
  }
  warn_if(conf.has(agfs + "s3.bucket") && conf.at(agfs + "backend") != "s3", agfs + "s3",
          "has no effect unless storage.agfs.backend is \"s3\"");
  const std::string main = ov_main_provider_section(conf);
  const std::string provider = ov_provider_name(conf, main);
  // Named instances also serve parts of OpenViking that do not concern the storage.
  warn_if(main.empty() && !has_ov_instances(conf), "cache",
          "has no effect unless storage.agfs.cachefs.backend is \"cache\"");
  warn_if(!main.empty() && provider == "memory", main + ".provider", "memory is treated as embedded");
  warn_if(!main.empty() && provider != "redis" && provider != "dynamic", main + ".params",
          "has no effect and is ignored; move it to the file that RAGFS_CONFIG names");
  const nlohmann::json& keeps_texts = conf.at(agfs + "content_cache.enabled");
  warn_if(parse_ov_boolean(keeps_texts.is_string() ? keeps_texts.get<std::string>() : keeps_texts.dump()) == true,
          agfs + "content_cache.enabled",
          "OpenViking then serves texts without asking RAGFS, and misses the changes of other processes; set it to "
          "false unless this server is the only writer");
  warn_if(ov_number(conf.at("server.workers")) > 1 && conf.at(agfs + "pathlock.provider") == "memory",
          agfs + "pathlock.provider",
          "with \"memory\", the server cannot start with several workers; use \"filesystem\" or \"cache\"");
  for (const char* section : {"storage", "cache", "encryption"}) {
    warn_of_unset_variables(conf, section, conf.at(section), report);
  }
  return std::move(report.warnings);
}

}  // namespace ragfs
