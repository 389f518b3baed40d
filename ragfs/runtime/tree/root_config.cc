#include "ragfs/runtime/tree/root_config.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <map>

#include "ragfs/base/features.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/memory_limit.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/size_text.h"
#include "ragfs/clients/s3/aws_profile.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs {
namespace {

constexpr std::string_view kSqliteScheme = "sqlite:";
constexpr uint64_t kMaxSqlFileBytes = 1 << 30;  // the largest value of sql.max_file_bytes
constexpr uint64_t kMinCacheBytes = 1 << 20;
constexpr uint64_t kMaxMemoryCacheBytes = uint64_t{1} << 39;
constexpr uint64_t kMaxDiskCacheBytes = uint64_t{1} << 48;

std::unexpected<Error> invalid_option(std::string message) {
  return fail(ErrorCode::invalid_argument, std::move(message));
}

std::string environment_value(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : value;
}

// Leaves `value` unchanged if `text` is empty.
bool parse_optional_integer(std::string_view text, int64_t min, int64_t max, int64_t& value) {
  if (text.empty()) return true;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size() && value >= min && value <= max;
}

Result<void> use_directory(const std::string& directory, MountConfig& mount) {
  mount.local_dir = resolve_host_path(directory, "./");
  struct stat info{};
  const bool exists = ::stat(mount.local_dir.c_str(), &info) == 0;
  if (exists && S_ISDIR(info.st_mode)) return {};
  return invalid_option(std::strerror(exists ? ENOTDIR : errno));
}

// As in the AWS CLI, the prefix is taken literally.
Result<void> use_bucket(std::string_view location, MountConfig& mount) {
  const size_t slash = std::min(location.find('/'), location.size());
  mount.type = "s3fs";
  mount.s3.writes_plain_keys = true;
  mount.s3.bucket = location.substr(0, slash);
  if (mount.s3.bucket.empty() || mount.s3.bucket.find_first_of(":@?") != std::string::npos || location.contains('?')) {
    return invalid_option(
        "s3://BUCKET/PREFIX is expected, without credentials or a ?query; set keys, region and endpoint in "
        "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, "
        "AWS_REGION and AWS_ENDPOINT_URL, or in an AWS profile");
  }
  const Result<Path> prefix = Path::parse(location.substr(slash));
  if (!prefix) return invalid_option("the prefix is too long or contains \"..\"");
  mount.s3.prefix = prefix->text().substr(1);
  return {};
}

Result<void> use_s3_access(const S3Access& access, Config& config) {
  if (access.key.empty() != access.secret.empty() || (access.key.empty() && !access.token.empty())) {
    return invalid_option("key and secret must be given together, and token needs both");
  }
  if (access.anon && !access.key.empty()) return invalid_option("anon sends no key; remove one of the two options");
  S3Section& s3 = config.mounts.front().s3;
  s3.endpoint = access.endpoint_url;
  s3.access_key_id = access.key;
  s3.given_secret_access_key = access.secret;
  s3.given_session_token = access.token;
  s3.profile = access.profile;
  s3.is_anonymous = access.anon;
  if (access.has_identity()) {
    const uint64_t secrets_hash = hash64(access.secret, hash64(access.token));
    config.cache_group = fmt::format("{} {} {} {}", access.anon, access.profile, access.key, secrets_hash);
  }
  if constexpr (feature::kS3.built) {
    // The URL cannot hold this setting. If the profile is unusable, opening the mount reports that.
    const auto profile = s3::read_aws_profile(access.profile, [](const char* name) { return std::getenv(name); });
    s3.use_path_style = !(profile && profile->wants_virtual_hosts);
  }
  return {};
}

Result<void> use_sqlite(std::string_view file, MountConfig& mount) {
  if (file.starts_with("//")) file.remove_prefix(2);
  if (file.empty() || file == ":memory:" || file == "-" || file.contains('?')) {
    return invalid_option("sqlite:FILE is expected, without parameters");
  }
  mount.type = "sqlfs";
  mount.sql.db_path = resolve_host_path(std::string(file), "./");
  mount.sql.max_file_bytes = kMaxSqlFileBytes;
  return {};
}

// Returns the connection parameters by their names in libpq: those of the URL, else those of the environment.
Result<std::map<std::string, std::string>> connection_parameters(const Url& url, bool is_postgres) {
  struct Parameter {
    const char* name;
    std::string in_url;
    const char* postgres_variable;
  };
  const Parameter known[] = {{"host", url.host, "PGHOST"},        {"port", url.port, "PGPORT"},
                             {"user", url.user, "PGUSER"},        {"password", url.password, "PGPASSWORD"},
                             {"dbname", url.path, "PGDATABASE"},  {"sslmode", "", "PGSSLMODE"},
                             {"sslrootcert", "", "PGSSLROOTCERT"}};
  std::map<std::string, std::string> values = url.parameters;
  for (const Parameter& parameter : known) {
    std::string& value = values[parameter.name];
    if (value.empty()) {
      value = parameter.in_url;
    } else if (!parameter.in_url.empty()) {
      return invalid_option(fmt::format("{} is given twice", parameter.name));
    }
    if (value.empty() && is_postgres) value = environment_value(parameter.postgres_variable);
  }
  if (values.size() > std::size(known)) {
    return invalid_option("unknown parameter; host, port, user, password, dbname, sslmode and sslrootcert are allowed");
  }
  if (values["password"].empty() && !is_postgres) values["password"] = environment_value("MYSQL_PWD");
  return values;
}

Result<void> use_database(std::string_view text, bool is_postgres, MountConfig& mount) {
  RAGFS_ASSIGN_OR_RETURN(const Url url, Url::parse(text));
  RAGFS_ASSIGN_OR_RETURN(auto parameters, connection_parameters(url, is_postgres));
  std::map<std::string, std::string>& values = parameters;
  mount.type = "sqlfs";
  SqlSection& sql = mount.sql;
  sql.backend = is_postgres ? "postgresql" : "mariadb";
  sql.max_file_bytes = kMaxSqlFileBytes;
  if (!values["host"].empty()) sql.host = values["host"];
  if (!parse_optional_integer(values["port"], 1, 65'535, sql.port)) return invalid_option("the port is not valid");
  sql.user = values["user"];
  sql.given_password = values["password"];
  sql.database = values["dbname"];
  if (sql.user.empty() || sql.database.empty()) {
    return invalid_option("the user or the database is missing; USER@HOST/DATABASE is expected after the scheme");
  }
  const std::map<std::string, std::string> modes = {
      {"", "prefer"}, {"disable", "off"}, {"prefer", "prefer"}, {"require", "require"}, {"verify-full", "verify"}};
  const auto mode = modes.find(values["sslmode"]);
  if (mode == modes.end()) return invalid_option("sslmode must be disable, prefer, require or verify-full");
  sql.tls = mode->second;
  if (sql.tls == "verify") {
    sql.ca_file = resolve_host_path(values["sslrootcert"], "./");
  } else if (url.parameters.contains("sslrootcert")) {
    return invalid_option("sslrootcert needs sslmode=verify-full");
  }
  return {};
}

Result<void> use_root(const std::string& root, MountConfig& mount) {
  const std::string_view text = root;
  if (text.starts_with(kSqliteScheme)) return use_sqlite(text.substr(kSqliteScheme.size()), mount);
  const std::string_view scheme = url_scheme(text);
  if (scheme.empty()) return use_directory(root, mount);
  if (scheme == "s3") return use_bucket(text.substr(scheme.size() + 3), mount);
  const bool is_postgres = scheme == "postgres" || scheme == "postgresql";
  if (is_postgres || scheme == "mysql" || scheme == "mariadb") return use_database(text, is_postgres, mount);
  return invalid_option("unknown scheme; use a directory, s3://, postgres://, mysql:// or sqlite:FILE");
}

Result<void> use_redis(const std::string& text, Config& config) {
  RAGFS_ASSIGN_OR_RETURN(const Url url, Url::parse(text));
  RedisSection& redis = config.cache.redis;
  int64_t port = 6379;
  if ((url.scheme != "redis" && url.scheme != "rediss") || url.host.empty() || !url.parameters.empty() ||
      !parse_optional_integer(url.port, 1, 65'535, port) || !parse_optional_integer(url.path, 0, 1023, redis.db)) {
    return invalid_option("redis://[[USER:]PASSWORD@]HOST[:PORT][/DB] is expected, or rediss:// for TLS");
  }
  const std::string host = url.host.contains(':') ? "[" + url.host + "]" : url.host;
  config.cache.provider = "redis";
  redis.endpoints = {fmt::format("{}://{}:{}", url.scheme, host, port)};
  redis.username = url.user;
  redis.given_password = url.password.empty() ? environment_value("REDISCLI_AUTH") : url.password;
  // As in redis-cli, a single word before the '@' is the password.
  if (redis.given_password.empty()) std::swap(redis.username, redis.given_password);
  return {};
}

Result<void> use_embedded(const CacheOptions& options, Config& config) {
  EmbeddedSection& embedded = config.cache.embedded;
  const bool on_disk = !options.directory.empty();
  if (on_disk) {
    const std::string directory = resolve_host_path(options.directory, "./");
    const std::string& tree = config.mounts.front().local_dir;
    if (!tree.empty() && is_host_path_within(directory, tree)) {
      return invalid_option(fmt::format("--cache-dir {} is inside the tree; choose another directory", directory));
    }
    embedded.disk.directories = {directory};
  }
  if (!options.size_bytes) return {};
  const uint64_t size_bytes = *options.size_bytes;
  const uint64_t max_bytes = on_disk ? kMaxDiskCacheBytes : kMaxMemoryCacheBytes;
  if (size_bytes < kMinCacheBytes || size_bytes > max_bytes) {
    return invalid_option(fmt::format("--cache-size {} is not allowed; 1 MiB to {} is expected, such as 512MiB",
                                      format_bytes(size_bytes), format_bytes(max_bytes)));
  }
  embedded.dram_bytes =
      on_disk ? std::min(size_bytes, embedded.effective_dram_bytes(memory_limit_bytes())) : size_bytes;
  if (on_disk) embedded.disk.capacity_bytes = size_bytes;
  return {};
}

}  // namespace

bool is_host_path_within(const std::string& path, const std::string& ancestor) {
  const auto resolved = [](const std::string& text) {
    std::error_code error;
    const std::filesystem::path canonical = std::filesystem::weakly_canonical(text, error);
    return (error ? std::filesystem::path(text) : canonical) / "";
  };
  return resolved(path).string().starts_with(resolved(ancestor).string());
}

Result<Config> root_config(const std::string& root, const CacheOptions& cache, const S3Access& access) {
  Config config = Config::for_root("");
  if (const Result<void> used = use_root(root, config.mounts.front()); !used) {
    return invalid_option(fmt::format("--root {}: {}", describe_root(root), used.error().message));
  }
  if (url_scheme(root) == "s3") RAGFS_RETURN_IF_ERROR(use_s3_access(access, config));
  if (cache.url.empty()) {
    RAGFS_RETURN_IF_ERROR(use_embedded(cache, config));
  } else if (cache.size_bytes || !cache.directory.empty()) {
    return invalid_option("--cache-size and --cache-dir do not apply to Redis; remove them, or remove --cache");
  } else if (const Result<void> used = use_redis(cache.url, config); !used) {
    return invalid_option("--cache: " + used.error().message);
  }
  RAGFS_RETURN_IF_ERROR(config.validate());
  config.places["storage.agfs.mounts[0]"].shown = "--root";  // the user has written no such key
  return config;
}

std::string describe_root(const std::string& root) {
  MountConfig mount;
  if (use_root(root, mount)) {
    const bool is_server = mount.type == "sqlfs" && mount.sql.backend != "sqlite";
    return is_server ? Url::parse(root)->without_password() : root;
  }
  // Any part of a malformed URL may belong to the password.
  const std::string_view scheme = url_scheme(root);
  return scheme.empty() ? hide_passwords(root) : std::string(scheme) + "://...";
}

}  // namespace ragfs
