#include "ragfs/config/ov_conf.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <map>
#include <utility>

#include "ragfs/base/secret_text.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/snapshot_directory.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/path.h"

namespace ragfs {
namespace {

using KeyNames = std::vector<std::string>;

// OpenViking's defaults.
constexpr const char* kOvServiceName = "openviking-server";
constexpr int64_t kOvTtlSeconds = 3600;

// Resolves `path` as OpenViking does: relative to the working directory, not to the configuration file.
std::string workspace_path(const std::string& path) {
  std::error_code error;
  return resolve_host_path(path, (std::filesystem::current_path(error) / "ov.conf").string());
}

std::string without_outer_spaces(std::string text) {
  constexpr const char* kSpaces = " \t\n\v\f\r";
  text.erase(text.find_last_not_of(kSpaces) + 1);
  text.erase(0, text.find_first_not_of(kSpaces));
  return text;
}

// The entries of a section are omitted, because no single field accepts one.
Node node_of(const nlohmann::json& value, int line) {
  Node node;
  node.line = line;
  if (value.is_object()) {
    node.kind = Node::Kind::map;
  } else if (value.is_array()) {
    node.kind = Node::Kind::sequence;
    for (const nlohmann::json& item : value) node.items.push_back(node_of(item, line));
  } else if (!value.is_null()) {
    node.kind = Node::Kind::scalar;
    node.quoted = value.is_string();
    node.text = value.is_string() ? value.get<std::string>() : value.dump();
  }
  return node;
}

// Returns the full keys of the entries of `section` that are not in `known`.
KeyNames other_keys(const JsonDocument& conf, const std::string& section, const KeyNames& known) {
  KeyNames keys;
  if (!conf.at(section).is_object()) return keys;
  for (const auto& entry : conf.at(section).items()) {
    if (std::ranges::count(known, entry.key()) == 0) keys.push_back(key_path_in(section, entry.key()));
  }
  return keys;
}

bool uses_ov_provider(const JsonDocument& conf) {
  return conf.at("storage.agfs.cachefs.backend") == "cache" || conf.at("storage.agfs.queuefs.backend") == "cache" ||
         conf.at("storage.agfs.pathlock.provider") == "cache" || conf.at("storage.agfs.backups.provider") == "cache";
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

// Reads single values with OpenViking's conversions. An invalid value is reported, and then treated as absent.
class OvValues {
 public:
  // `config` must already have its final number of mounts and backups.
  OvValues(const JsonDocument& conf, Config& config, ParseReport& report) : conf_(conf), report_(report) {
    visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
      members_[path] = {&field, field.address(const_cast<void*>(owner))};
    });
  }

  void error(const std::string& key, std::string_view message) { report_.add_error(conf_.line(key), key, message); }
  void unknown_key(const std::string& key, std::string_view valid_keys) {
    if (report_.errors.empty()) report_.is_first_key_unknown = true;
    error(key, fmt::format("unknown key; valid keys: {}", valid_keys));
  }
  void reject(const std::string& key, std::string_view expected) {
    error(key, fmt::format("{} is not allowed; {} is expected", node(key).describe(), expected));
  }
  // Makes later messages about the RAGFS key `path` name `key` instead.
  void record_place(const std::string& key, const std::string& path) {
    if (!conf_.file().empty()) report_.places[path] = {conf_.line(key), key};
  }

  std::string text(const std::string& key, const std::string& fallback = "") {
    if (conf_.at(key).is_string()) return conf_.at(key).get<std::string>();
    if (conf_.has(key)) reject(key, "a string");
    return fallback;
  }

  // Unlike text(), never quotes the value.
  std::string secret(const std::string& key) {
    if (conf_.at(key).is_string() || !conf_.has(key)) return text(key);
    error(key, "must be a string");
    return "";
  }

  bool boolean(const std::string& key, bool fallback) {
    const std::optional<bool> value = parse_ov_boolean(node(key).text);
    if (!value && conf_.has(key)) reject(key, "true or false");
    return value.value_or(fallback);
  }

  // The first of `allowed` is the default.
  std::string choice(const std::string& key, const KeyNames& allowed) {
    std::string value = allowed.front();
    if (conf_.has(key)) parse_field(Field().one_of(allowed), node(key), key, &value, report_);
    return value;
  }

  // Stores the value of `key`, if it has one, in the field with the RAGFS key `path`.
  void copy(const std::string& key, const std::string& path) {
    if (!conf_.has(key)) return;
    const auto [field, member] = members_.at(path);
    record_place(key, path);
    Node value = node(key);
    if (field->kind == FieldKind::boolean) value.text = boolean(key, false) ? "true" : "false";
    value.quoted = false;  // a number may be a string, such as "${PORT}"
    // OpenViking has no upper limits, so a larger size or time is no error. A database number must not change.
    const double number = conf_.at(key).is_number() ? conf_.at(key).get<double>() : 0;
    if (number > field->max && std::isfinite(number) && field->name != "db") {
      const std::string limit = fmt::format("{:.0f}", field->max);
      report_.add_warning(value.line, key, fmt::format("is reduced from {} to the limit of {}", value.text, limit));
      value.text = limit;
    }
    parse_field(*field, value, key, member, report_);
  }

 private:
  Node node(const std::string& key) const { return node_of(conf_.at(key), conf_.line(key)); }

  const JsonDocument& conf_;
  ParseReport& report_;
  std::map<std::string, std::pair<const Field*, void*>> members_;  // by RAGFS key
};

// Each read_*() method translates one section of ov.conf.
class Translator {
 public:
  Translator(const JsonDocument& conf, OvSettings& out, ParseReport& report)
      : conf_(conf), out_(out), cache_(out.config.cache), values_(conf, out.config, report) {}

  void run(OvScope scope) {
    for (const char* key : {"cache", "cache.params", "storage.agfs.cachefs", "storage.agfs.pathlock", "encryption"}) {
      if (conf_.has(key) && !conf_.at(key).is_object()) return values_.error(key, "must be a section");
    }
    read_cachefs();
    read_pathlock();
    read_provider();
    read_encryption();
    if (scope == OvScope::module) return;
    read_storage(out_.config.mounts.at(0));
    read_log();
  }

 private:
  void read_cachefs() {
    if (conf_.has("storage.agfs.cache")) {
      values_.error("storage.agfs.cache",
                    "was replaced in OpenViking 0.5: use cache.provider, cache.params and "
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

  void read_pathlock() {
    const std::string section = "storage.agfs.pathlock.";
    PathLockConfig& pathlock = out_.config.pathlock;
    pathlock.provider = values_.choice(section + "provider", {"filesystem", "memory", "cache"});
    pathlock.refuses_second_writer = pathlock.provider == "memory";
    const std::string expire = section + "lock_expire_secs";
    values_.copy(conf_.has(expire) ? expire : "storage.transaction.lock_expire", expire);  // its former name
    values_.copy(section + "lock_timeout_secs", section + "lock_timeout_secs");
    values_.record_place(section + "provider", section + "provider");
    if (pathlock.provider != "cache") return;
    pathlock.service_name = cache_.name_space;
    if (conf_.at("cache.provider") != "redis") {
      values_.error(section + "provider", "\"cache\" requires cache.provider \"redis\"");
    }
  }

  void read_provider() {
    if (conf_.at("cache.provider") == "redis") read_redis();
    if (!uses_ov_provider(conf_)) return;
    if (!conf_.has("cache.provider")) {
      return values_.error(conf_.has("cache") ? "cache.provider" : "cache",
                           "is missing; the backend \"cache\" needs a cache.provider, such as redis");
    }
    cache_.provider =
        values_.choice("cache.provider", {"embedded", "redis", "mooncake", "yuanrong", "dynamic", "memory"});
    if (cache_.provider == "memory") cache_.provider = "embedded";
    values_.record_place("cache.provider", "storage.agfs.cache.provider");
    if (cache_.provider == "dynamic") read_dynamic();
  }

  void read_redis() {
    KeyNames names = {"mode",
                      "endpoints",
                      "username",
                      "password_env",
                      "master_name",
                      "sentinel_username",
                      "sentinel_password_env",
                      "db",
                      "pool_size",
                      "connect_timeout_ms",
                      "tls_insecure_skip_verify"};
    if (uses_ov_provider(conf_)) {
      values_.record_place("cache.params", "storage.agfs.cache.redis");
      for (const std::string& name : names) values_.copy("cache.params." + name, "storage.agfs.cache.redis." + name);
      cache_.redis.given_password = values_.secret("cache.params.password");
      cache_.redis.given_sentinel_password = values_.secret("cache.params.sentinel_password");
      cache_.default_ttl_seconds = kOvTtlSeconds;
      values_.copy("cache.params.default_ttl_seconds", "storage.agfs.cache.default_ttl_seconds");
      values_.copy("cache.params.command_timeout_ms", "storage.agfs.cache.operation_timeout_ms");
    }
    // OpenViking passes no other key to the module, even if RAGFS has one with that name.
    names.insert(names.end(), {"password", "sentinel_password", "default_ttl_seconds", "command_timeout_ms"});
    for (const std::string& key : other_keys(conf_, "cache.params", names)) {
      values_.unknown_key(key, fmt::to_string(fmt::join(names, ", ")));
    }
  }

  void read_dynamic() {
    const std::string key = "cache.params.library";
    cache_.dynamic.library = values_.text(key);
    if (cache_.dynamic.library.empty()) return values_.error(key, "is missing; provider dynamic needs its path");
    if (!cache_.dynamic.library.starts_with('/')) return values_.error(key, "must be an absolute path");
    nlohmann::json params = conf_.at("cache.params");
    params.erase("library");
    cache_.dynamic.given_params = params.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    cache_.default_ttl_seconds = kOvTtlSeconds;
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
    encryption.root_key_file = workspace_path(values_.text(key, "~/.openviking/master.key"));
    values_.record_place(key, "storage.agfs.encryption.root_key_file");
    if (encryption.root_key_file.empty()) values_.reject(key, "a file");  // no key would mean plaintext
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
    const std::string backend = values_.choice("storage.agfs.backend", {"local", "memory", "s3"});
    values_.record_place("storage.agfs.backend", "storage.agfs.mounts[0].type");
    mount.type = backend == "memory" ? "memfs" : backend + "fs";
    if (backend == "s3") {
      read_s3("storage.agfs.s3", "storage.agfs.mounts[0].s3", mount.s3);
      bypass_snapshots(mount);
    }
    if (backend != "local") return;
    mount.local_dir = workspace_path(values_.text("storage.workspace", "./data")) + "/viking";
    values_.record_place("storage.workspace", "storage.agfs.mounts[0].local_dir");
  }

  void bypass_snapshots(MountConfig& mount) {
    if (!values_.boolean("git.enabled", true) || values_.text("git.backend") == "local") return;
    std::string bucket = values_.text("git.s3.bucket");
    if (bucket.empty()) bucket = mount.s3.bucket;
    const auto snapshots = snapshot_directory(mount, bucket, values_.text("git.s3.prefix", ".ovgit"));
    if (snapshots) mount.bypass_prefixes.push_back(*snapshots);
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
    const std::string backend =
        values_.choice(item + ".backend", {"local", "memory", "s3", "localfs", "memfs", "s3fs", "sqlfs"});
    backup.type = backend == "memory" ? "memfs" : backend;
    if (!backup.type.ends_with("fs")) backup.type += "fs";
    std::string params = item + ".params";
    if (!conf_.has(params)) params = item + ".backend_params";
    if (!conf_.has(params)) params = key_path_in(item, backend);
    if (backend == "s3") read_s3(params, path + ".s3", backup.s3);
    if (backend == "local") {
      const std::string fallback = values_.text("storage.workspace", "./data") + "/_backups/" + backup.name;
      backup.local_dir = workspace_path(values_.text(params + ".workspace", fallback));
    }
    // With the name of a plugin, the parameters are those of the module's mount().
    if (backend == "localfs") backup.local_dir = workspace_path(values_.text(params + ".local_dir"));
    if (backend == "s3fs") {
      for (const Field& field : s3_fields().fields) {
        values_.copy(key_path_in(params, field.name), path + ".s3." + field.name);
      }
      backup.s3.given_secret_access_key = values_.secret(params + ".secret_access_key");
      if (!backup.s3.access_key_id.empty()) backup.s3.secret_access_key_env = "AWS_SECRET_ACCESS_KEY";  // see read_s3()
    }
    if (backend == "sqlfs") {
      for (const Field& field : sql_fields().fields) {
        values_.copy(key_path_in(params, field.name), path + ".sql." + field.name);
      }
      backup.sql.db_path = workspace_path(values_.text(params + ".db_path"));
      backup.sql.given_password = values_.secret(params + ".password");
    }
  }

  // `section` is the key in ov.conf, and `path` the RAGFS key of `s3`.
  void read_s3(const std::string& section, const std::string& path, S3Section& s3) {
    values_.record_place(section, path);
    KeyNames names = {"bucket",
                      "region",
                      "endpoint",
                      "prefix",
                      "use_path_style",
                      "directory_marker_mode",
                      "disable_batch_delete",
                      "normalize_encoding_chars",
                      "auto_detect_content_type"};
    for (const std::string& name : names) values_.copy(key_path_in(section, name), key_path_in(path, name));
    s3.disable_ssl = !values_.boolean(section + ".use_ssl", true);
    values_.record_place(section + ".use_ssl", path + ".disable_ssl");
    s3.access_key_id = values_.text(section + ".access_key");
    s3.given_secret_access_key = values_.secret(section + ".secret_key");
    // Validation requires a source for the secret. The variable is read only if ov.conf has no secret_key.
    if (!s3.access_key_id.empty()) s3.secret_access_key_env = "AWS_SECRET_ACCESS_KEY";
    names.insert(names.end(), {"use_ssl", "access_key", "secret_key"});
    for (const std::string& key : other_keys(conf_, section, names)) {
      values_.unknown_key(key, fmt::to_string(fmt::join(names, ", ")));
    }
  }

  void read_log() {
    std::string& level = out_.config.log.level;
    level = values_.text("log.level", level);
    for (char& c : level) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (level == "warning") level = "warn";
    if (level == "trace") level = "debug";
    if (level == "critical") level = "error";
    const KeyNames levels = {"debug", "info", "warn", "error", "off"};
    if (std::ranges::count(levels, level) == 0) values_.reject("log.level", "one of DEBUG, INFO, WARNING, ERROR");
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
    return std::unexpected(OvConfError{report.first_error_key, fmt::format("{}", fmt::join(report.errors, "\n")),
                                       report.is_first_key_unknown});
  }
  config.places = std::move(report.places);
  config.warnings = std::move(report.warnings);
  if (const auto valid = config.validate(); !valid) return std::unexpected(OvConfError{"", valid.error().message});
  // OpenViking accepts keys that other keys make ineffective. Its leases expire with every lock provider.
  for (UnusedKey& key : find_unused_keys(config)) {
    if (!key.path.ends_with(".lock_expire_secs")) config.warnings.push_back(std::move(key.message));
  }
  assign_provider(settings);
  return settings;
}

std::vector<std::string> ov_conf_warnings(const JsonDocument& conf) {
  ParseReport report;
  report.file = conf.file();
  const auto warn_if = [&](bool condition, const std::string& key, std::string_view message) {
    if (condition && !conf.at(key).empty()) report.add_warning(conf.line(key), key, message);
  };
  const auto warn_unless_known = [&](const std::string& section, const KeyNames& known) {
    for (const std::string& key : other_keys(conf, section, known)) warn_if(true, key, "is unknown and is ignored");
  };
  const std::string agfs = "storage.agfs.";
  warn_unless_known(agfs + "cachefs", {"backend", "max_file_size_bytes", "traversal_mode", "bypass_prefixes"});
  warn_unless_known(agfs + "pathlock", {"provider", "lock_expire_secs", "lock_timeout_secs"});
  for (const std::string& key : other_keys(conf, agfs + "backups", {"items", "trash_days", "compare_ms"})) {
    warn_if(true, key, "has no effect, because RAGFS keeps no log for its backups");
  }
  for (size_t i = 0; i < conf.at(agfs + "backups.items").size(); ++i) {
    warn_unless_known(fmt::format("{}backups.items.{}", agfs, i),
                      {"name", "backend", "params", "backend_params", "local", "s3", "encryption"});
  }
  warn_unless_known("cache", {"provider", "params"});
  for (const std::string name : {"timeout", "path", "port", "log_level", "url", "mode", "impl", "retry_times",
                                 "use_ssl", "lib_path", "redirects"}) {
    const bool is_default = name == "timeout" && conf.at(agfs + name) == 10;
    warn_if(!is_default, agfs + name, "has no effect and is ignored; remove it");
  }
  warn_if(conf.has(agfs + "s3.bucket") && conf.at(agfs + "backend") != "s3", agfs + "s3",
          "has no effect unless storage.agfs.backend is \"s3\"");
  const nlohmann::json& provider = conf.at("cache.provider");
  const bool is_used = uses_ov_provider(conf);
  warn_if(!is_used, "cache", "has no effect unless storage.agfs.cachefs.backend is \"cache\"");
  warn_if(is_used && provider == "memory", "cache.provider", "memory is treated as embedded");
  warn_if(is_used && provider != "redis" && provider != "dynamic", "cache.params",
          "has no effect and is ignored; move it to the file that RAGFS_CONFIG names");
  const nlohmann::json& workers = conf.at("server.workers");
  warn_if(workers.is_number() && workers > 1 && conf.at(agfs + "pathlock.provider") == "memory",
          agfs + "pathlock.provider",
          "with \"memory\", the server cannot start with several workers; use \"filesystem\" or \"cache\"");
  for (const char* section : {"storage", "cache", "encryption"}) {
    warn_of_unset_variables(conf, section, conf.at(section), report);
  }
  return std::move(report.warnings);
}

std::optional<bool> parse_ov_boolean(std::string_view text) {
  std::string word(text);
  for (char& c : word) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  for (const char* yes : {"true", "1", "1.0", "yes", "on", "t", "y"}) {
    if (word == yes) return true;
  }
  for (const char* no : {"false", "0", "0.0", "no", "off", "f", "n"}) {
    if (word == no) return false;
  }
  return std::nullopt;
}

}  // namespace ragfs
