#include "ragfs/config/ov_conf.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/config/limits.h"
#include "ragfs/path.h"

namespace ragfs {
namespace {

// Resolves `path` as OpenViking does: relative to the working directory, not to the configuration file.
std::string workspace_path(const std::string& path) {
  std::error_code error;
  const std::string anchor_file = (std::filesystem::current_path(error) / "ov.conf").string();
  return resolve_host_path(path, anchor_file);
}

Node scalar(std::string text, int line, std::string origin) {
  Node node;
  node.kind = Node::Kind::scalar;
  node.text = std::move(text);
  node.line = line;
  node.origin = std::move(origin);
  return node;
}

Node empty_section(int line) {
  Node node;
  node.kind = Node::Kind::map;
  node.line = line;
  return node;
}

void put(Node& section, const std::string& key, Node value) {
  const int line = value.line;
  section.entries.push_back({key, line, std::move(value)});
}

const Node* find_key(const Node* section, std::string_view key) {
  return section == nullptr ? nullptr : section->find(key);
}

const Node* find_non_null(const Node* section, std::string_view key) {
  const Node* node = find_key(section, key);
  return node != nullptr && node->kind != Node::Kind::null ? node : nullptr;
}

bool has_text(const Node* section, std::string_view key, std::string_view text) {
  const Node* node = find_key(section, key);
  return node != nullptr && node->text == text;
}

// Each translate_*() method returns one section of the RAGFS document.
class Translator {
 public:
  Translator(const Node& root, ParseReport& report) : root_(root), report_(report) {}

  Node run() {
    const Node* storage = root_.find("storage");
    agfs_ = find_key(storage, "agfs");
    if (const Node* service = root_.find("service_name"); service != nullptr && !is_string(*service)) {
      error(*service, "service_name", fmt::format("{} is not allowed; a string is expected", service->describe()));
    }
    if (const Node* mounts = find_key(agfs_, "mounts"); mounts != nullptr) {
      error(*mounts, "storage.agfs.mounts",
            "is valid only in a RAGFS configuration file, which is YAML and must not begin with '{'");
    }
    report_unused();
    Node agfs = empty_section(agfs_ == nullptr ? root_.line : agfs_->line);
    Node mounts;
    mounts.kind = Node::Kind::sequence;
    mounts.line = agfs.line;
    mounts.items.push_back(translate_mount(storage));
    put(agfs, "mounts", std::move(mounts));
    Node cache_out = translate_cache();
    put(agfs, "encryption", translate_encryption());
    put(agfs, "pathlock", translate_pathlock(cache_out));
    put(agfs, "cache", std::move(cache_out));
    Node storage_out = empty_section(root_.line);
    put(storage_out, "agfs", std::move(agfs));
    Node out = empty_section(root_.line);
    put(out, "storage", std::move(storage_out));
    put(out, "log", translate_log());
    return out;
  }

 private:
  static bool is_string(const Node& node) { return node.kind == Node::Kind::scalar && node.quoted; }

  void error(const Node& node, const std::string& field, std::string_view message) {
    report_.add_error(node.line, field, message);
  }

  // For a setting that the Python module honours, but the ragfs command does not.
  void warn_for_command(int line, const std::string& field, std::string_view message) {
    report_.add_warning(line, field, message);
    report_.command_warnings.push_back(report_.warnings.back());
  }

  // Reports the keys in storage.agfs that are not translated. A timeout of 10, the default, is not reported.
  void report_unused() {
    if (const Node* backups = find_non_null(agfs_, "backups")) {
      error(*backups, "storage.agfs.backups", "multi-write is not supported, so writes would miss the backups");
    }
    for (const std::string key : {"timeout", "path", "port", "log_level", "url", "mode", "impl", "retry_times",
                                  "use_ssl", "lib_path", "redirects"}) {
      const Node* node = find_non_null(agfs_, key);
      if (node == nullptr || (key == "timeout" && node->text == "10")) continue;
      report_.add_warning(node->line, "storage.agfs." + key, "has no effect and is ignored; remove it");
    }
    const Node* bucket = find_key(find_key(agfs_, "s3"), "bucket");
    const Node* backend = find_key(agfs_, "backend");
    if (bucket != nullptr && is_string(*bucket) && (backend == nullptr || backend->text != "s3")) {
      report_.add_warning(bucket->line, "storage.agfs.s3", "has no effect unless storage.agfs.backend is \"s3\"");
    }
  }

  // Returns the node's value if it is in `allowed`, or `default_value` if it is absent. Otherwise reports an error and
  // returns "".
  std::string read_choice(const Node* node, const std::string& field, const std::vector<std::string>& allowed,
                          const std::string& default_value) {
    if (node == nullptr || node->kind == Node::Kind::null) return default_value;
    if (is_string(*node) && std::ranges::count(allowed, node->text) > 0) return node->text;
    const std::string suggestion = nearest_word(node->text, allowed);
    error(*node, field,
          fmt::format("{} is not allowed; one of {} is expected{}", node->describe(), fmt::join(allowed, ", "),
                      suggestion.empty() ? "" : fmt::format("; did you mean \"{}\"?", suggestion)));
    return "";
  }

  // Reports an error and returns false if the value is not a boolean for OpenViking.
  bool read_boolean(const Node& node, const std::string& field) {
    const std::optional<bool> value = parse_ov_boolean(node.text);
    if (!value) error(node, field, fmt::format("{} is not allowed; true or false is expected", node.describe()));
    return value.value_or(false);
  }

  // Builds OpenViking's storage mount, "/local". With the local backend, its files are in `<workspace>/viking`.
  Node translate_mount(const Node* storage) {
    Node out = empty_section(agfs_ == nullptr ? root_.line : agfs_->line);
    put(out, "path", scalar("/local", out.line, ""));
    const Node* cachefs = find_key(agfs_, "cachefs");
    if (has_text(cachefs, "backend", "cache") && has_text(cachefs, "traversal_mode", "cached_traversal")) {
      put(out, "cached_grep", scalar("true", cachefs->line, "storage.agfs.cachefs.traversal_mode"));
    }
    const std::string backend =
        read_choice(find_key(agfs_, "backend"), "storage.agfs.backend", {"local", "memory", "s3"}, "local");
    if (backend == "s3") {
      put(out, "type", scalar("s3fs", out.line, "storage.agfs.backend"));
      put(out, "s3", translate_s3());
      return out;
    }
    put(out, "type", scalar(backend == "memory" ? "memfs" : "localfs", out.line, "storage.agfs.backend"));
    if (backend == "memory") return out;
    const Node* path = find_key(storage, "workspace");
    const std::string origin = "storage.workspace";
    if (path != nullptr && path->kind != Node::Kind::null && !is_string(*path)) {
      error(*path, origin, fmt::format("{} is not allowed; a directory is expected", path->describe()));
      path = nullptr;
    }
    const std::string workspace = path != nullptr && is_string(*path) ? path->text : "./data";
    put(out, "local_dir",
        scalar(workspace_path(workspace) + "/viking", path == nullptr ? out.line : path->line, origin));
    return out;
  }

  // Maps OpenViking's S3 keys to those of an s3fs mount. The secret is left to add_ov_conf_secrets().
  Node translate_s3() {
    const Node* source = find_key(agfs_, "s3");
    Node out = empty_section(source == nullptr ? agfs_->line : source->line);
    // Without a source section, the loop runs over `out`, which is still empty.
    for (const NodeEntry& entry : source == nullptr ? out.entries : source->entries) {
      const std::string origin = "storage.agfs.s3." + entry.key;
      if (entry.value.kind == Node::Kind::null || entry.key == "secret_key") continue;
      Node value = entry.value;
      value.origin = origin;
      if (entry.key == "access_key") {
        put(out, "access_key_id", std::move(value));
        // Validation requires a source for the secret. The variable is read only if ov.conf has no secret_key.
        put(out, "secret_access_key_env", scalar("AWS_SECRET_ACCESS_KEY", entry.line, "storage.agfs.s3.secret_key"));
      } else if (entry.key == "use_ssl") {
        put(out, "disable_ssl", scalar(read_boolean(value, origin) ? "false" : "true", entry.line, origin));
      } else if (entry.key == "use_path_style" || entry.key == "disable_batch_delete" ||
                 entry.key == "auto_detect_content_type") {
        put(out, entry.key, scalar(read_boolean(value, origin) ? "true" : "false", entry.line, origin));
      } else {
        put(out, entry.key, std::move(value));
      }
    }
    return out;
  }

  Node translate_cache() {
    if (const Node* legacy = find_key(agfs_, "cache"); legacy != nullptr) {
      error(*legacy, "storage.agfs.cache",
            "was replaced in OpenViking 0.5: use cache.provider, cache.params and storage.agfs.cachefs.backend "
            "\"cache\"");
    }
    const Node* cachefs = find_key(agfs_, "cachefs");
    const Node* backend = find_key(cachefs, "backend");
    const bool enabled = read_choice(backend, "storage.agfs.cachefs.backend", {"local", "cache"}, "local") == "cache";
    // Without OpenViking's provider, files are cached in the embedded one.
    Node out = empty_section(cachefs == nullptr ? root_.line : cachefs->line);
    const Node* name_space = find_key(cachefs, "namespace");
    std::string name_space_origin = "storage.agfs.cachefs.namespace";
    if (name_space == nullptr) {
      name_space = root_.find("service_name");
      name_space_origin = "service_name";
    }
    if (name_space != nullptr && is_string(*name_space) && !name_space->text.empty()) {
      put(out, "namespace", scalar(name_space->text, name_space->line, name_space_origin));
    } else {
      put(out, "namespace", scalar(kOpenVikingServiceName, out.line, name_space_origin));
    }
    if (cachefs != nullptr) add_cachefs_keys(*cachefs, out);
    if (enabled) add_provider(out);
    // Warn about a `cache` section that neither files, queues nor locks use.
    if (const Node* unused = root_.find("cache"); !enabled && unused != nullptr && !unused->entries.empty()) {
      if (!has_text(find_key(agfs_, "queuefs"), "backend", "cache") &&
          !has_text(find_key(agfs_, "pathlock"), "provider", "cache")) {
        report_.add_warning(unused->line, "cache", "has no effect unless storage.agfs.cachefs.backend is \"cache\"");
      }
    }
    return out;
  }

  // Replaces each bypass prefix "/p" in `list` with "/p" and "/local/p". OpenViking matches a prefix relative to the
  // mount, while RAGFS matches absolute paths. The Python module accepts both forms, so the ragfs command does too.
  static void add_mount_point(Node& list) {
    std::vector<std::string> prefixes;
    for (const Node& item : std::exchange(list.items, {})) prefixes.push_back(item.text);
    for (const std::string& prefix : normalize_bypass_prefixes(prefixes)) {
      list.items.push_back(scalar(prefix, list.line, ""));
      if (prefix != "/") list.items.push_back(scalar("/local" + prefix, list.line, ""));
    }
  }

  // OpenViking has no upper limits. The Python module reduces a larger value, so it is no error here either.
  void reduce_to_limit(Node& value, int64_t limit) {
    int64_t number = 0;
    const char* const end = value.text.data() + value.text.size();
    if (std::from_chars(value.text.data(), end, number).ptr != end || number <= limit) return;
    report_.add_warning(value.line, value.origin, fmt::format("is reduced from {} to the limit of {}", number, limit));
    value.text = std::to_string(limit);
  }

  void add_cachefs_keys(const Node& cachefs, Node& out) {
    for (const NodeEntry& entry : cachefs.entries) {
      const std::string origin = "storage.agfs.cachefs." + entry.key;
      if (entry.key == "max_file_size_bytes" || entry.key == "bypass_prefixes") {
        Node value = entry.value;
        value.origin = origin;
        if (entry.key == "max_file_size_bytes") reduce_to_limit(value, kMaxCachedFileBytes);
        if (entry.key == "bypass_prefixes" && std::ranges::all_of(value.items, is_string)) add_mount_point(value);
        put(out, entry.key, std::move(value));
      } else if (entry.key == "traversal_mode") {
        read_choice(&entry.value, origin, {"backend", "cached_traversal"}, "backend");
      } else if (entry.key != "backend" && entry.key != "namespace") {
        report_.add_warning(entry.line, origin, "is unknown and is ignored");
      }
    }
  }

  void add_provider(Node& out) {
    const Node* cache = root_.find("cache");
    if (cache == nullptr || cache->kind != Node::Kind::map) {
      return error(cache == nullptr ? root_ : *cache, "cache",
                   "is missing; storage.agfs.cachefs.backend \"cache\" needs cache.provider");
    }
    for (const NodeEntry& entry : cache->entries) {
      if (entry.key != "provider" && entry.key != "params") {
        report_.add_warning(entry.line, "cache." + entry.key, "is unknown and is ignored");
      }
    }
    const Node* name = cache->find("provider");
    if (name == nullptr) return error(*cache, "cache.provider", "is missing; embedded or redis is expected");
    const std::string provider = read_choice(
        name, "cache.provider", {"embedded", "redis", "mooncake", "yuanrong", "dynamic", "memory"}, "embedded");
    if (provider.empty()) return;
    if (provider == "memory") report_.add_warning(name->line, "cache.provider", "memory is treated as embedded");
    const std::string provider_name = provider == "memory" ? "embedded" : provider;
    put(out, "provider", scalar(provider_name, name->line, "cache.provider"));
    const Node* params = cache->find("params");
    Node section = empty_section(params == nullptr ? cache->line : params->line);
    bool ttl_given = false;
    for (const NodeEntry& entry : params == nullptr ? section.entries : params->entries) {
      // add_ov_conf_secrets() reads these.
      if (provider == "dynamic" && entry.key != "library") continue;
      if (provider == "redis" && (entry.key == "password" || entry.key == "sentinel_password")) continue;
      if (entry.value.kind == Node::Kind::null) continue;
      Node value = entry.value;
      value.origin = "cache.params." + entry.key;
      if (provider == "dynamic" && !value.text.starts_with('/')) error(value, value.origin, "must be an absolute path");
      if (provider == "redis") {
        if (entry.key == "pool_size") reduce_to_limit(value, kMaxRedisPoolSize);
        if (entry.key == "connect_timeout_ms" || entry.key == "command_timeout_ms") {
          reduce_to_limit(value, kMaxProviderTimeoutMs);
        }
        if (entry.key == "default_ttl_seconds") reduce_to_limit(value, kMaxCacheTtlSeconds);
      }
      ttl_given = ttl_given || entry.key == "default_ttl_seconds";
      // In RAGFS, the TTL, the concurrency and the timeout belong to the `cache` section, not to the provider's.
      if (entry.key == "default_ttl_seconds" || entry.key == "sdk_concurrency") {
        put(out, entry.key, std::move(value));
      } else if (entry.key == "command_timeout_ms" || entry.key == "operation_timeout_ms") {
        put(out, "operation_timeout_ms", std::move(value));
      } else {
        put(section, entry.key, std::move(value));
      }
    }
    if ((provider == "redis" || provider == "dynamic") && !ttl_given) {
      put(out, "default_ttl_seconds",
          scalar(std::to_string(kOpenVikingTtlSeconds), section.line, "cache.params.default_ttl_seconds"));
    }
    put(out, provider_name, std::move(section));
  }

  Node translate_encryption() {
    const Node* source = root_.find("encryption");
    Node out = empty_section(source == nullptr ? root_.line : source->line);
    const Node* enabled = find_non_null(source, "enabled");
    if (enabled == nullptr || !read_boolean(*enabled, "encryption.enabled")) return out;
    const std::string provider =
        read_choice(find_key(source, "provider"), "encryption.provider", {"local", "vault", "volcengine_kms"}, "local");
    if (provider != "local") return out;  // add_ov_conf_secrets() sets the key service
    const Node* local = find_key(source, "local");
    const Node* file = find_key(local, "key_file");
    const std::string origin = "encryption.local.key_file";
    if (file != nullptr && !is_string(*file)) {
      error(*file, origin, fmt::format("{} is not allowed; a file is expected", file->describe()));
    }
    put(out, "root_key_file",
        file == nullptr ? scalar("~/.openviking/master.key", out.line, origin)
                        : scalar(workspace_path(file->text), file->line, origin));
    return out;
  }

  // If ov.conf names no lock provider, OpenViking uses lock files but the ragfs command keeps its default, `memory`.
  // Locks in Redis may add a `redis` section to `cache_out`.
  Node translate_pathlock(Node& cache_out) {
    const Node* source = find_key(agfs_, "pathlock");
    const std::string prefix = "storage.agfs.pathlock.";
    Node out = empty_section(source == nullptr ? root_.line : source->line);
    const Node* provider_node = find_non_null(source, "provider");
    const std::string chosen =
        read_choice(provider_node, prefix + "provider", {"filesystem", "memory", "cache"}, "memory");
    const Node* backend = find_key(agfs_, "backend");
    if (provider_node == nullptr && (backend == nullptr || backend->text != "memory")) {
      warn_for_command(
          root_.line, prefix + "provider",
          "is not set, so this program does not wait for OpenViking's locks. Set it to \"filesystem\", which is "
          "OpenViking's default");
    }
    const bool is_shared = provider_node != nullptr && (chosen == "filesystem" || chosen == "cache");
    if (is_shared) put(out, "provider", scalar(chosen, provider_node->line, prefix + "provider"));
    for (const std::string key : {"lock_expire_secs", "lock_timeout_secs"}) {
      const Node* node = find_non_null(source, key);
      if (node == nullptr && key == "lock_expire_secs") {  // its former name
        node = find_non_null(find_key(root_.find("storage"), "transaction"), "lock_expire");
      }
      if (node == nullptr) continue;
      if (is_shared && key == "lock_expire_secs") {
        put(out, key, *node);
      } else {
        warn_for_command(node->line, prefix + key, "applies only to OpenViking's locks");
      }
    }
    if (is_shared && chosen == "cache") add_redis_locks(*provider_node, out, cache_out);
    return out;
  }

  // Adds the server and the service name under which OpenViking keeps its locks.
  void add_redis_locks(const Node& provider_node, Node& pathlock_out, Node& cache_out) {
    const Node* cache = root_.find("cache");
    const Node* name = find_key(cache, "provider");
    if (name == nullptr || name->text != "redis") {
      return error(provider_node, "storage.agfs.pathlock.provider", "\"cache\" requires cache.provider \"redis\"");
    }
    const Node* service = root_.find("service_name");
    const bool has_service = service != nullptr && is_string(*service) && !service->text.empty();
    put(pathlock_out, "service_name",
        scalar(has_service ? service->text : kOpenVikingServiceName, provider_node.line, "service_name"));
    // The locks take their server from cache.redis, which translate_cache() omits if files are not cached.
    if (cache_out.find("redis") != nullptr) return;
    Node translated = empty_section(cache->line);
    add_provider(translated);
    if (const Node* redis = translated.find("redis")) put(cache_out, "redis", *redis);
  }

  Node translate_log() {
    const Node* source = root_.find("log");
    Node out = empty_section(source == nullptr ? root_.line : source->line);
    const Node* level = find_key(source, "level");
    if (level == nullptr || level->kind != Node::Kind::scalar) return out;
    std::string level_name = level->text;
    for (char& c : level_name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (level_name == "warning") level_name = "warn";
    if (level_name == "trace") level_name = "debug";
    if (level_name == "critical") level_name = "error";
    put(out, "level", scalar(level_name, level->line, "log.level"));
    return out;
  }

  const Node& root_;
  ParseReport& report_;
  const Node* agfs_ = nullptr;
};

}  // namespace

std::string expand_variables(std::string_view text) {
  constexpr std::string_view kNameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_";
  std::string out;
  for (size_t dollar = text.find('$'); dollar != std::string_view::npos; dollar = text.find('$')) {
    out += text.substr(0, dollar);
    text.remove_prefix(dollar);
    const bool has_braces = text.starts_with("${");
    const size_t begin = has_braces ? 2 : 1;
    const size_t end = std::min(text.find_first_not_of(kNameCharacters, begin), text.size());
    const char* value = std::getenv(std::string(text.substr(begin, end - begin)).c_str());
    if (has_braces && !text.substr(end).starts_with('}')) value = nullptr;
    out += value == nullptr ? "$" : value;
    text.remove_prefix(value == nullptr ? 1 : end + begin - 1);  // begin - 1 is the length of the closing brace
  }
  return out += text;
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

Node translate_ov_conf(const Node& root, ParseReport& report) { return Translator(root, report).run(); }

void add_ov_conf_secrets(std::string_view text, Config& config) {
  using Pointer = nlohmann::json::json_pointer;
  const auto file = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  const auto value_at = [&](const char* path) {
    return file.contains(Pointer(path)) ? file[Pointer(path)] : nlohmann::json();
  };
  const auto text_at = [&](const char* path) {
    const nlohmann::json value = value_at(path);
    return value.is_string() ? value.get<std::string>() : std::string();
  };
  MountConfig& mount = config.mounts.at(0);
  if (mount.type == "s3fs") mount.s3.given_secret_access_key = text_at("/storage/agfs/s3/secret_key");
  if (text_at("/cache/provider") == "redis") {
    config.cache.redis.given_password = text_at("/cache/params/password");
    config.cache.redis.given_sentinel_password = text_at("/cache/params/sentinel_password");
  }
  if (nlohmann::json params = value_at("/cache/params"); config.cache.provider == "dynamic" && params.is_object()) {
    params.erase("library");
    config.cache.dynamic.given_params = params.dump();
  }
  const std::string key_provider = text_at("/encryption/provider");
  const nlohmann::json enabled = value_at("/encryption/enabled");
  const bool encrypts = parse_ov_boolean(enabled.is_string() ? enabled.get<std::string>() : enabled.dump()) == true;
  if (encrypts && key_provider != "local") config.encryption.key_service = key_provider;
}

std::vector<std::string> normalize_bypass_prefixes(const std::vector<std::string>& prefixes) {
  std::vector<std::string> paths;
  for (const std::string& prefix : prefixes) {
    if (const Result<Path> path = Path::parse("/" + prefix)) paths.push_back(path->text());
  }
  return paths;
}

}  // namespace ragfs
