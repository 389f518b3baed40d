#include "ragfs/config/ov_conf.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>

namespace ragfs {
namespace {

// As OpenViking does it: relative to the working directory, not to the file.
std::string workspace_path(const std::string& path) {
  std::error_code error;
  const std::string here = (std::filesystem::current_path(error) / "ov.conf").string();
  return resolve_host_path(path, here);
}

Node scalar(std::string text, int line, std::string origin) {
  Node node;
  node.kind = Node::Kind::scalar;
  node.text = std::move(text);
  node.line = line;
  node.origin = std::move(origin);
  return node;
}

Node section_at(int line) {
  Node node;
  node.kind = Node::Kind::map;
  node.line = line;
  return node;
}

void put(Node& section, const std::string& key, Node value) {
  const int line = value.line;
  section.entries.push_back({key, line, std::move(value)});
}

class Translator {
 public:
  Translator(const Node& root, ParseReport& report) : root_(root), report_(report) {}

  Node run() {
    const Node* storage = root_.find("storage");
    agfs_ = storage == nullptr ? nullptr : storage->find("agfs");
    if (const Node* service = root_.find("service_name"); service != nullptr && !is_text(*service)) {
      error(*service, "service_name", fmt::format("{} is not allowed; a text is expected", service->described()));
    }
    if (const Node* ours = in_agfs("mounts"); ours != nullptr) {
      error(*ours, "storage.agfs.mounts",
            "belongs to a configuration of RAGFS itself, which is YAML and must not begin with '{'");
    }
    report_unused();
    Node agfs = section_at(agfs_ == nullptr ? root_.line : agfs_->line);
    Node mounts;
    mounts.kind = Node::Kind::sequence;
    mounts.line = agfs.line;
    mounts.items.push_back(mount(storage));
    put(agfs, "mounts", std::move(mounts));
    Node cache_out = cache();
    put(agfs, "encryption", encryption());
    put(agfs, "pathlock", pathlock(cache_out));
    put(agfs, "cache", std::move(cache_out));
    Node storage_out = section_at(root_.line);
    put(storage_out, "agfs", std::move(agfs));
    Node out = section_at(root_.line);
    put(out, "storage", std::move(storage_out));
    put(out, "log", log());
    return out;
  }

 private:
  static bool is_text(const Node& node) { return node.kind == Node::Kind::scalar && node.quoted; }

  void error(const Node& node, const std::string& field, std::string_view what) {
    if (report_.errors.size() < kMaxReported) {
      report_.errors.push_back(fmt::format("{}:{}: {}: {}", report_.file, node.line, field, what));
    }
  }
  void warning(int line, const std::string& field, std::string_view what) {
    if (report_.warnings.size() < kMaxReported) {
      report_.warnings.push_back(fmt::format("{}:{}: {}: {}", report_.file, line, field, what));
    }
  }

  const Node* in_agfs(std::string_view key) const { return agfs_ == nullptr ? nullptr : agfs_->find(key); }

  // Reports the keys of the file system that the translation leaves out.
  void report_unused() {
    const auto given = [&](std::string_view key) {
      const Node* node = in_agfs(key);
      return node != nullptr && node->kind != Node::Kind::null ? node : nullptr;
    };
    if (const Node* backups = given("backups")) {
      error(*backups, "storage.agfs.backups", "multi-write is not supported, so writes would miss the backups");
    }
    for (const std::string key :
         {"timeout", "port", "log_level", "url", "mode", "impl", "retry_times", "use_ssl", "lib_path", "redirects"}) {
      const Node* node = given(key);
      if (node == nullptr || (key == "timeout" && node->text == "10")) continue;
      warning(node->line, "storage.agfs." + key, "has no effect and is ignored; remove it");
    }
    const Node* bucket = given("s3") == nullptr ? nullptr : given("s3")->find("bucket");
    if (bucket != nullptr && is_text(*bucket) && (given("backend") == nullptr || given("backend")->text != "s3")) {
      warning(bucket->line, "storage.agfs.s3", "has no effect unless storage.agfs.backend is \"s3\"");
    }
  }

  // The text of a choice; "" after an error.
  std::string choice(const Node* node, const std::string& field, const std::vector<std::string>& allowed,
                     const std::string& absent) {
    if (node == nullptr || node->kind == Node::Kind::null) return absent;
    if (is_text(*node) && std::find(allowed.begin(), allowed.end(), node->text) != allowed.end()) return node->text;
    const std::string near = nearest_word(node->text, allowed);
    error(*node, field,
          fmt::format("{} is not allowed; one of {} is expected{}", node->described(), fmt::join(allowed, ", "),
                      near.empty() ? "" : fmt::format("; did you mean \"{}\"?", near)));
    return "";
  }

  Node mount(const Node* storage) {
    Node out = section_at(agfs_ == nullptr ? root_.line : agfs_->line);
    put(out, "path", scalar("/local", out.line, ""));
    const std::string backend = choice(in_agfs("backend"), "storage.agfs.backend", {"local", "memory", "s3"}, "local");
    if (backend == "s3") {
      put(out, "type", scalar("s3fs", out.line, "storage.agfs.backend"));
      put(out, "s3", s3());
      return out;
    }
    put(out, "type", scalar(backend == "memory" ? "memfs" : "localfs", out.line, "storage.agfs.backend"));
    if (backend == "memory") return out;
    const Node* path = in_agfs("path");
    std::string origin = "storage.agfs.path";
    if (path == nullptr || path->kind == Node::Kind::null) {
      path = storage == nullptr ? nullptr : storage->find("workspace");
      origin = "storage.workspace";
    }
    if (path != nullptr && path->kind != Node::Kind::null && !is_text(*path)) {
      error(*path, origin, fmt::format("{} is not allowed; a directory is expected", path->described()));
      path = nullptr;
    }
    const std::string workspace = path != nullptr && is_text(*path) ? path->text : "./data";
    put(out, "local_dir",
        scalar(workspace_path(workspace) + "/viking", path == nullptr ? out.line : path->line, origin));
    return out;
  }

  // OpenViking's names for what an s3fs mount takes. Its secret is not read: a configuration of ours holds none.
  Node s3() {
    const Node* theirs = in_agfs("s3");
    Node out = section_at(theirs == nullptr ? agfs_->line : theirs->line);
    for (const NodeEntry& entry : theirs == nullptr ? out.entries : theirs->entries) {
      const std::string origin = "storage.agfs.s3." + entry.key;
      if (entry.value.kind == Node::Kind::null) continue;
      Node value = entry.value;
      value.origin = origin;
      if (entry.key == "access_key") {
        put(out, "access_key_id", std::move(value));
        put(out, "secret_access_key_env", scalar("AWS_SECRET_ACCESS_KEY", entry.line, "storage.agfs.s3.secret_key"));
      } else if (entry.key == "secret_key") {
        warning(entry.line, origin, "is not read from this file: AWS_SECRET_ACCESS_KEY must hold it");
      } else if (entry.key == "use_ssl") {
        put(out, "disable_ssl", scalar(value.text == "true" ? "false" : "true", entry.line, origin));
      } else {
        put(out, entry.key, std::move(value));
      }
    }
    return out;
  }

  Node cache() {
    if (const Node* old = in_agfs("cache"); old != nullptr) {
      error(*old, "storage.agfs.cache",
            "was replaced in OpenViking 0.5: use cache.provider, cache.params and storage.agfs.cachefs.backend "
            "\"cache\"");
    }
    const Node* cachefs = in_agfs("cachefs");
    const Node* backend = cachefs == nullptr ? nullptr : cachefs->find("backend");
    const bool enabled = choice(backend, "storage.agfs.cachefs.backend", {"local", "cache"}, "local") == "cache";
    Node out = section_at(cachefs == nullptr ? root_.line : cachefs->line);
    put(out, "enabled", scalar(enabled ? "true" : "false", out.line, "storage.agfs.cachefs.backend"));
    const Node* space = cachefs == nullptr ? nullptr : cachefs->find("namespace");
    std::string space_origin = "storage.agfs.cachefs.namespace";
    if (space == nullptr) {
      space = root_.find("service_name");
      space_origin = "service_name";
    }
    if (space != nullptr && is_text(*space) && !space->text.empty()) {
      put(out, "namespace", scalar(space->text, space->line, space_origin));
    }
    if (cachefs != nullptr) cachefs_keys(*cachefs, out);
    if (enabled) provider(out);
    if (const Node* unused = root_.find("cache"); !enabled && unused != nullptr && !unused->entries.empty()) {
      warning(unused->line, "cache", "files are not cached unless storage.agfs.cachefs.backend is \"cache\"");
    }
    return out;
  }

  void cachefs_keys(const Node& cachefs, Node& out) {
    for (const NodeEntry& entry : cachefs.entries) {
      const std::string origin = "storage.agfs.cachefs." + entry.key;
      if (entry.key == "max_file_size_bytes" || entry.key == "bypass_prefixes") {
        Node value = entry.value;
        value.origin = origin;
        put(out, entry.key, std::move(value));
      } else if (entry.key == "traversal_mode") {
        choice(&entry.value, origin, {"backend", "cached_traversal"}, "backend");
      } else if (entry.key != "backend" && entry.key != "namespace") {
        warning(entry.line, origin, "is not known here and ignored");
      }
    }
  }

  void provider(Node& out) {
    const Node* cache = root_.find("cache");
    if (cache == nullptr || cache->kind != Node::Kind::map) {
      return error(cache == nullptr ? root_ : *cache, "cache",
                   "is missing; storage.agfs.cachefs.backend \"cache\" needs cache.provider");
    }
    for (const NodeEntry& entry : cache->entries) {
      if (entry.key != "provider" && entry.key != "params") {
        warning(entry.line, "cache." + entry.key, "is not known here and ignored");
      }
    }
    const Node* name = cache->find("provider");
    if (name == nullptr) return error(*cache, "cache.provider", "is missing; embedded or redis is expected");
    if (name->text == "dynamic") {
      return error(*name, "cache.provider",
                   "dynamic loads a library into OpenViking itself; here one of embedded, redis, mooncake, yuanrong "
                   "is expected");
    }
    const std::string provider =
        choice(name, "cache.provider", {"embedded", "redis", "mooncake", "yuanrong", "memory"}, "embedded");
    if (provider.empty()) return;
    if (provider == "memory") warning(name->line, "cache.provider", "memory is called embedded here");
    const std::string ours = provider == "memory" ? "embedded" : provider;
    put(out, "provider", scalar(ours, name->line, "cache.provider"));
    const Node* params = cache->find("params");
    Node section = section_at(params == nullptr ? cache->line : params->line);
    bool ttl_given = false;
    for (const NodeEntry& entry : params == nullptr ? section.entries : params->entries) {
      Node value = entry.value;
      value.origin = "cache.params." + entry.key;
      ttl_given = ttl_given || entry.key == "default_ttl_seconds";
      if (entry.key == "default_ttl_seconds" || entry.key == "sdk_concurrency") {
        put(out, entry.key, std::move(value));
      } else if (entry.key == "command_timeout_ms" || entry.key == "operation_timeout_ms") {
        put(out, "operation_timeout_ms", std::move(value));
      } else {
        put(section, entry.key, std::move(value));
      }
    }
    if (ours == "redis" && !ttl_given) {
      put(out, "default_ttl_seconds", scalar("3600", section.line, "cache.params.default_ttl_seconds"));
    }
    put(out, ours, std::move(section));
  }

  Node encryption() {
    const Node* theirs = root_.find("encryption");
    Node out = section_at(theirs == nullptr ? root_.line : theirs->line);
    const Node* enabled = theirs == nullptr ? nullptr : theirs->find("enabled");
    if (enabled == nullptr || enabled->text != "true") return out;
    const std::string provider =
        choice(theirs->find("provider"), "encryption.provider", {"local", "vault", "volcengine_kms"}, "local");
    if (provider == "vault" || provider == "volcengine_kms") {
      error(*theirs->find("provider"), "encryption.provider",
            fmt::format("{} is not asked from here; local is expected, with the root key in a file", provider));
    }
    const Node* local = theirs->find("local");
    const Node* file = local == nullptr ? nullptr : local->find("key_file");
    const std::string origin = "encryption.local.key_file";
    if (file != nullptr && !is_text(*file)) {
      error(*file, origin, fmt::format("{} is not allowed; a file is expected", file->described()));
    }
    put(out, "root_key_file",
        file == nullptr ? scalar("~/.openviking/master.key", out.line, origin)
                        : scalar(workspace_path(file->text), file->line, origin));
    return out;
  }

  // Without a provider in the file, OpenViking uses lock files but this program keeps its default, `memory`.
  Node pathlock(Node& cache_out) {
    const Node* theirs = in_agfs("pathlock");
    const auto given = [&](std::string_view key) {
      const Node* node = theirs == nullptr ? nullptr : theirs->find(key);
      return node != nullptr && node->kind != Node::Kind::null ? node : nullptr;
    };
    const std::string prefix = "storage.agfs.pathlock.";
    Node out = section_at(theirs == nullptr ? root_.line : theirs->line);
    const Node* named = given("provider");
    const std::string chosen = choice(named, prefix + "provider", {"filesystem", "memory", "cache"}, "memory");
    const Node* backend = in_agfs("backend");
    if (named == nullptr && (backend == nullptr || backend->text != "memory")) {
      warning(root_.line, prefix + "provider",
              "is not set, so this program does not wait for OpenViking's locks. Set it to \"filesystem\", which is "
              "OpenViking's default");
    }
    const bool is_shared = chosen == "filesystem" || chosen == "cache";
    if (is_shared) put(out, "provider", scalar(chosen, named->line, prefix + "provider"));
    for (const std::string key : {"lock_expire_secs", "lock_timeout_secs"}) {
      const Node* node = given(key);
      if (node == nullptr) continue;
      if (is_shared && key == "lock_expire_secs") {
        put(out, key, *node);
      } else {
        warning(node->line, prefix + key, "applies only to OpenViking's locks");
      }
    }
    if (chosen == "cache") redis_locks(*named, out, cache_out);
    return out;
  }

  // Adds the server and the service name under which OpenViking keeps its locks.
  void redis_locks(const Node& named, Node& pathlock_out, Node& cache_out) {
    const Node* cache = root_.find("cache");
    const Node* name = cache == nullptr ? nullptr : cache->find("provider");
    if (name == nullptr || name->text != "redis") {
      return error(named, "storage.agfs.pathlock.provider", "\"cache\" requires cache.provider \"redis\"");
    }
    const Node* service = root_.find("service_name");
    const bool has_service = service != nullptr && is_text(*service) && !service->text.empty();
    put(pathlock_out, "service_name",
        scalar(has_service ? service->text : "openviking-server", named.line, "service_name"));
    if (cache_out.find("redis") != nullptr) return;
    Node translated = section_at(cache->line);
    provider(translated);
    if (const Node* redis = translated.find("redis")) put(cache_out, "redis", *redis);
  }

  Node log() {
    const Node* theirs = root_.find("log");
    Node out = section_at(theirs == nullptr ? root_.line : theirs->line);
    const Node* level = theirs == nullptr ? nullptr : theirs->find("level");
    if (level == nullptr || level->kind != Node::Kind::scalar) return out;
    std::string word = level->text;
    std::transform(word.begin(), word.end(), word.begin(), [](unsigned char c) { return std::tolower(c); });
    if (word == "warning") word = "warn";
    if (word == "trace") word = "debug";
    if (word == "critical") word = "error";
    put(out, "level", scalar(word, level->line, "log.level"));
    return out;
  }

  const Node& root_;
  ParseReport& report_;
  const Node* agfs_ = nullptr;
};

}  // namespace

Node translate_ov_conf(const Node& root, ParseReport& report) { return Translator(root, report).run(); }

}  // namespace ragfs
