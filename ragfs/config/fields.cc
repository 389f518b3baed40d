// Each Section is written as {description, fields, rejected keys}. A rejected key is unsupported and has its own error
// message. section() describes a nested struct. group() adds a level to the file only: its keys are members of the
// enclosing struct.
#include "ragfs/config/fields.h"

#include "ragfs/config.h"
#include "ragfs/config/backup_rules.h"
#include "ragfs/config/provider_settings.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxCacheTtlSeconds = 315'360'000;  // ten years
constexpr int64_t kMaxProviderTimeoutMs = 60'000;
constexpr double kMaxLockSecs = 1e9;  // about 30 years; much longer times would overflow the nanosecond clock

const Section& backup_fields() {
  static const Section spec{
      "Storage that receives a copy of the mount in the background. Deletions are copied too.",
      {
          field("name", &MountConfig::name).help("Unique name, for reports and metrics.").is_required().not_empty(),
          field("type", &MountConfig::type)
              .help("Backend that stores the copy.")
              .is_required()
              .one_of({"localfs", "memfs", "s3fs", "sqlfs"}),
          field("local_dir", &MountConfig::local_dir)
              .help("localfs: the directory. While it does not exist, the backup counts as down.")
              .is_host_path(),
          section("s3", &MountConfig::s3, s3_fields()),
          section("sql", &MountConfig::sql, sql_fields()),
          field("encrypted", &MountConfig::encrypted).help("Encrypt the copy if the mount is encrypted."),
      },
      {}};
  return spec;
}

const Section& mount_fields() {
  static const Section spec{
      "The mounts that make up the tree.",
      {
          field("path", &MountConfig::path)
              .help("Mount point; \"/\" for the whole tree.")
              .is_required()
              .are_tree_paths(),
          field("type", &MountConfig::type)
              .help("Backend that stores the files.")
              .is_required()
              .one_of({"localfs", "memfs", "s3fs", "sqlfs", "kvfs", "queuefs", "serverinfofs"}),
          field("local_dir", &MountConfig::local_dir)
              .help("localfs: the local directory to mount. It must exist.")
              .is_host_path(),
          field("durability", &MountConfig::durability)
              .help("Guarantee after a power failure. `sync`: every acknowledged mutation survives. `atomic`: a "
                    "replaced file has its old or its new contents. `none`: no guarantee. Default: `sync`, except for "
                    "in-memory mounts.")
              .one_of({"sync", "atomic", "none"}),
          field("capacity_bytes", &MountConfig::capacity_bytes)
              .help("memfs: limit on contents and names. The default value is capped at 1/4 of the memory limit.")
              .range(4096, kTiB),
          field("max_entries", &MountConfig::max_entries)
              .help("memfs: maximum number of files and directories.")
              .range(1, 1'000'000'000),
          section("s3", &MountConfig::s3, s3_fields()),
          section("sql", &MountConfig::sql, sql_fields()),
          section("queue", &MountConfig::queue, queue_fields()),
          field("cache", &MountConfig::cache).help("Cache this mount."),
          field("encrypted", &MountConfig::encrypted)
              .help("Encrypt the files of this mount if `storage.agfs.encryption` names a root key."),
          field("revalidate_ms", &MountConfig::revalidate_ms)
              .help("Revalidate cached objects of this age against the backend. This is how long a change made outside "
                    "RAGFS may stay unnoticed, unless the mount is `exclusive`. In a local directory, inotify normally "
                    "reports it at once.")
              .range(1, kDayMs, "ms"),
          field("content_revalidate_ms", &MountConfig::content_revalidate_ms)
              .help("s3fs and sqlfs: how long a file's cached content may be served without asking the storage, up to "
                    "`revalidate_ms`. With 0, each read checks the content with one request, but the reads of one "
                    "OpenViking request share their checks. It does not apply to listed abstracts, `grep`, or an "
                    "`exclusive` mount.")
              .range(0, kDayMs, "ms"),
          field("exclusive", &MountConfig::exclusive)
              .help("s3fs and sqlfs: no other program writes this storage. Cached objects older than `revalidate_ms` "
                    "are then served at once and revalidated afterwards, which saves the scans of a very "
                    "large tree. A change by another program can stay unnoticed for a day. Default: false."),
          field("cached_grep", &MountConfig::cached_grep)
              .help(
                  "Run `grep` on cached listings and read its files through the cache. If false, it reads the backend "
                  "and nothing is added to the cache; localfs still uses files that are cached in memory. The results "
                  "are the same. Default: true for s3fs, and for sqlfs except in a single command or with `shared`. "
                  "If unset, localfs adds only small files to the memory."),
          section_list("backups", &MountConfig::backups, backup_fields()),
          field("backup_compare_ms", &MountConfig::backup_compare_ms)
              .help("Pause between two comparisons of the whole mount with each backup. They find outside changes, and "
                    "those of a process that was killed. With 0, it is 10 ms for each file and directory, from 5 "
                    "minutes to a day.")
              .range(0, kDayMs, "ms"),
          field("backup_trash_days", &MountConfig::backup_trash_days)
              .help("How long each backup keeps removed and replaced copies in its trash. 0 erases them at once.")
              .range(0, kMaxTrashDays, "days"),
      },
      {}};
  return spec;
}

const Section& negative_fields() {
  static const Section spec{
      "Negative cache: briefly records, in this process only, that a file does not exist.",
      {
          field("names", &NegativeConfig::names).help("File names whose absence is cached."),
          field("ttl_ms", &NegativeConfig::ttl_ms)
              .help("Lifetime of a negative entry: 100 to 1000, or 0 to disable the negative cache.")
              .range(0, 1000, "ms"),
      },
      {}};
  return spec;
}

const Section& prefetch_fields() {
  static const Section spec{
      "Background reads of objects that are likely to be requested next: the abstracts below a listed directory or "
      "tree, the other files of an S3 directory that is read in turn, the files after two sequential reads, the files "
      "named in an overview, and the hot keys of a subtree that "
      "comes into use.",
      {
          field("enabled", &PrefetchSection::enabled)
              .help("`true`: all of these reads, but only abstracts and listings where `content_revalidate_ms` is 0. "
                    "`false`: none. Unset: only the abstracts on S3 and "
                    "database servers and the files of S3 directories, and not in a single CLI command."),
          field("concurrency", &PrefetchSection::concurrency)
              .help("Maximum number of concurrent prefetch reads.")
              .range(1, 64),
          field("max_objects", &PrefetchSection::max_objects)
              .help("Maximum number of objects per task. A listing creates up to two tasks; any other trigger one.")
              .range(4, 256),
          field("cooldown_ms", &PrefetchSection::cooldown_ms)
              .help("How long a repeated trigger for the same path is ignored.")
              .range(1000, 10'000, "ms"),
          field("bytes_per_second", &PrefetchSection::bytes_per_second)
              .help("Maximum number of bytes prefetched per second.")
              .range(4096, kTiB),
      },
      {}};
  return spec;
}

const Section& disk_fields() {
  static const Section spec{
      "Disk tier: stores objects evicted from memory, and keeps the whole cache across a clean restart.",
      {
          field("directories", &DiskSection::directories)
              .help("Existing, initially empty directories, one per disk. One process uses a directory at a time. An "
                    "unusable directory is skipped with a warning. Empty: no disk tier.")
              .is_host_path(),
          field("capacity_bytes", &DiskSection::capacity_bytes)
              .help("Disk space per directory. An object must be smaller than an eighth of it, and than 32 MiB.")
              .range(1 << 20, 256 * kTiB),
          field("min_free_bytes", &DiskSection::min_free_bytes)
              .help("Free space to leave on the file system.")
              .range(0, 256 * kTiB),
          field("hang_timeout_ms", &DiskSection::hang_timeout_ms)
              .help("A disk operation that takes longer suspends the directory until the operation returns.")
              .range(10, 600'000, "ms"),
          field("direct_io", &DiskSection::direct_io)
              .help("Bypass the page cache if the file system supports direct I/O."),
      },
      {}};
  return spec;
}

const Section& embedded_fields() {
  static const Section spec{
      "Provider `embedded`: an in-process cache.",
      {
          field("dram_bytes", &EmbeddedSection::dram_bytes)
              .help("Memory for cached objects, at least 1 MiB. 0: a quarter of the machine's memory or of the cgroup "
                    "limit, clamped to 8 to 256 MiB; at most 64 MiB while all cached mounts are local directories.")
              .range(0, kTiB / 2),
          field("account_share_percent", &EmbeddedSection::account_share_percent)
              .help("Share of memory that one account (the first directory below its mount) may use when memory is "
                    "full. Above it, the account's new objects evict its own. 100: no limit.")
              .range(1, 100),
          section("disk", &EmbeddedSection::disk, disk_fields()),
      },
      {}};
  return spec;
}

std::vector<Field> redis_tls_fields() {
  return {
      field("tls_ca_file", &RedisSection::tls_ca_file)
          .help("rediss://: trusted CA certificates; empty: the system's.")
          .is_host_path(),
      field("tls_cert_file", &RedisSection::tls_cert_file)
          .help("rediss://: client certificate, if the server requires one.")
          .is_host_path(),
      field("tls_key_file", &RedisSection::tls_key_file)
          .help("rediss://: private key of the client certificate.")
          .is_host_path(),
      field("tls_server_name", &RedisSection::tls_server_name)
          .help("rediss://: name expected in the server's certificate; empty: the endpoint's host."),
      field("tls_insecure_skip_verify", &RedisSection::tls_insecure_skip_verify)
          .help("Do not verify the server's certificate. For tests only."),
  };
}

std::vector<Field> redis_main_fields() {
  return {
      field("mode", &RedisSection::mode).help("Deployment topology.").one_of({"standalone", "sentinel", "cluster"}),
      field("endpoints", &RedisSection::endpoints)
          .help("Servers, as redis://HOST:PORT, rediss://HOST:PORT for TLS, or unix:///PATH. In mode sentinel, the "
                "Sentinels; in mode cluster, the seed nodes."),
      field("username", &RedisSection::username).help("ACL user; empty for none."),
      field("password_env", &RedisSection::password_env)
          .help("Name of the environment variable that holds the password."),
      field("password_file", &RedisSection::password_file).help("File that holds the password.").is_host_path(),
      field("master_name", &RedisSection::master_name).help("sentinel: name of the primary."),
      field("sentinel_username", &RedisSection::sentinel_username).help("ACL user for the Sentinels."),
      field("sentinel_password_env", &RedisSection::sentinel_password_env)
          .help("Environment variable with the Sentinels' password."),
      field("sentinel_password_file", &RedisSection::sentinel_password_file)
          .help("File with the Sentinels' password.")
          .is_host_path(),
      field("db", &RedisSection::db).help("Database number; 0 in a cluster.").range(0, 1023),
      field("key_prefix", &RedisSection::key_prefix).help("Prefix of every key; a colon follows it."),
      field("hash_tag", &RedisSection::hash_tag)
          .help("cluster: hash tag that puts all keys into one slot, which atomic puts require; empty: spread keys "
                "over all slots."),
      field("pool_size", &RedisSection::pool_size)
          .help("Maximum number of connections per server. Connections are opened on demand and shared.")
          .range(1, 1024),
      field("connect_timeout_ms", &RedisSection::connect_timeout_ms)
          .help("Time limit for opening a connection, including name resolution, TLS and authentication. A call "
                "never waits beyond its own deadline.")
          .range(1, kMaxProviderTimeoutMs, "ms"),
      field("command_timeout_ms", &RedisSection::command_timeout_ms)
          .help("Overrides the cache's `operation_timeout_ms`.")
          .range(1, kMaxProviderTimeoutMs, "ms"),
      field("default_ttl_seconds", &RedisSection::default_ttl_seconds)
          .help("Overrides the cache's `default_ttl_seconds`.")
          .range(0, kMaxCacheTtlSeconds, "s"),
      field("read_from_replica", &RedisSection::read_from_replica)
          .help("Read from replicas. A lagging replica causes misses, but no stale reads. Not supported in mode "
                "cluster."),
      field("wait_replicas", &RedisSection::wait_replicas)
          .help("Number of replicas that must acknowledge a write (WAIT); 0: none.")
          .range(0, 100),
      field("wait_aof", &RedisSection::wait_aof)
          .help("Wait until a write is in the append-only file of the primary and of wait_replicas replicas "
                "(WAITAOF; requires Valkey or Redis 7.2)."),
      field("wait_timeout_ms", &RedisSection::wait_timeout_ms)
          .help("Time limit for WAIT and WAITAOF.")
          .range(1, kMaxProviderTimeoutMs, "ms"),
  };
}

const Section& redis_fields() {
  static const Section spec = [] {
    Section s{
        "Provider `redis`.", redis_main_fields(), {rejected_secret("password"), rejected_secret("sentinel_password")}};
    for (Field& f : redis_tls_fields()) s.fields.push_back(std::move(f));
    return s;
  }();
  return spec;
}

// The keys of redis_fields() that describe a connection.
const Section& coordination_redis_fields() {
  static const Section spec = [] {
    Section s = redis_fields();
    s.description =
        "The Redis or Valkey server that holds the invalidation log. All hosts must name the same one. Without "
        "`endpoints`, the server of `cache.redis` is used if the cache or the path locks are kept there.";
    std::erase_if(s.fields, [](const Field& f) {
      return f.name.starts_with("wait_") || f.name == "hash_tag" || f.name == "pool_size" ||
             f.name == "command_timeout_ms" || f.name == "default_ttl_seconds" || f.name == "read_from_replica";
    });
    return s;
  }();
  return spec;
}

const Section& coordination_fields() {
  static const Section spec{
      "How processes on several hosts announce their mutations of an S3, PostgreSQL or MariaDB tree to each other "
      "(docs/internals/consistency.md). It also applies while the cache is off. One host needs no settings.",
      {
          field("read_lease_ms", &CoordinationSection::read_lease_ms)
              .help("How long one poll of the log in Redis covers reads. Every write lasts at least this long. It "
                    "should exceed twice the round trip to Redis.")
              .range(1, 1000, "ms"),
          field("single_host", &CoordinationSection::single_host)
              .help("Declares that only this host writes the tree. Hits then need no revalidation even if the backend "
                    "cannot store the epoch record."),
          section("redis", &CoordinationSection::redis, coordination_redis_fields()),
      },
      {}};
  return spec;
}

std::vector<Field> cache_limit_fields() {
  return {
      field("max_file_size_bytes", &CacheConfig::max_file_size_bytes)
          .help("Larger files in S3 or SQL are cached in blocks, unless this is below 1 MiB. Other larger files are "
                "not cached. A cache in memory also rejects whole files above an eighth of its size.")
          .range(1, 1 << 30),
      field("max_listing_bytes", &CacheConfig::max_listing_bytes)
          .help("Larger directory listings are not cached. An encoded entry takes about 64 bytes.")
          .range(1, 1ULL << 30),
      field("near_cache_bytes", &CacheConfig::near_cache_bytes)
          .help("Size of the in-process cache in front of a remote provider. A hit there needs no round trip. 0: "
                "disabled.")
          .range(0, kTiB / 2),
      field("default_ttl_seconds", &CacheConfig::default_ttl_seconds)
          .help("Time to live of cached objects; 0: no expiry.")
          .range(0, kMaxCacheTtlSeconds, "s"),
  };
}

std::vector<Field> cache_policy_fields() {
  return {
      field("cacheable_prefixes", &CacheConfig::cacheable_prefixes)
          .help("Cache only these subtrees; empty: everything that no other key excludes.")
          .are_tree_paths(),
      field("bypass_prefixes", &CacheConfig::bypass_prefixes).help("Subtrees that are never cached.").are_tree_paths(),
      field("bypass_globs", &CacheConfig::bypass_globs)
          .help("Glob patterns of absolute paths that are never cached (* matches within a name, ** across "
                "directories)."),
      field("permission_dependent_prefixes", &CacheConfig::permission_dependent_prefixes)
          .help("Subtrees whose content depends on the caller's permissions. They are never cached.")
          .are_tree_paths(),
      field("negative_only_prefixes", &CacheConfig::negative_only_prefixes)
          .help("Subtrees in which only the absence of files is cached, for any file name, for negative.ttl_ms.")
          .are_tree_paths(),
      field("no_prefetch_prefixes", &CacheConfig::no_prefetch_prefixes)
          .help("Subtrees that are never prefetched, such as sensitive or frequently changing data.")
          .are_tree_paths(),
      field("preferred_names", &CacheConfig::preferred_names)
          .help("Names of files that are evicted last. Listings always have this priority."),
      section("negative", &CacheConfig::negative, negative_fields()),
      section("prefetch", &CacheConfig::prefetch, prefetch_fields()),
      field("hot_keys", &CacheConfig::hot_keys)
          .help("Track the most frequently read files and listings for `ragfs cache top` and `cache warm`, and save "
                "them in state_dir for the next run."),
      field("scan_requests_per_minute", &CacheConfig::scan_requests_per_minute)
          .help("Upper limit on the S3 listings with which a long-running process revalidates cached objects before "
                "they are due. One request covers up to 1,000 keys. 0: no scans.")
          .range(0, 100'000),
      field("warm_on_start", &CacheConfig::warm_on_start)
          .help("After mounting, load the hot keys of the previous run in the background, within the limits of "
                "`prefetch`."),
  };
}

std::vector<std::string> provider_names() {
  std::vector<std::string> names;
  for (const ProviderSettings& provider : kProviderSettings) names.emplace_back(provider.name);
  return names;
}

const Section& cache_fields() {
  static const Section spec = [] {
    Section s;
    s.description = "The cache between the tree and its backends.";
    s.fields = {
        field("enabled", &CacheConfig::enabled).help("Enable the cache."),
        field("provider", &CacheConfig::provider)
            .help("Where cached objects are stored. `disabled` is equivalent to `enabled: false`.")
            .one_of(provider_names()),
        field("failure_mode", &CacheConfig::failure_mode)
            .help("Behavior when the provider fails. `bypass`: use the backend. `strict`: return an error.")
            .one_of({"bypass", "strict"}),
        field("operation_timeout_ms", &CacheConfig::operation_timeout_ms)
            .help("Time limit for one provider call. Default: 20 for redis, 500 for mooncake and yuanrong, else 50.")
            .range(1, kMaxProviderTimeoutMs, "ms"),
        field("sdk_concurrency", &CacheConfig::sdk_concurrency)
            .help("Maximum number of concurrent calls into a provider's SDK.")
            .range(1, 1024),
        field("namespace", &CacheConfig::name_space).help("Separates deployments that share a provider.").not_empty(),
        field("state_dir", &CacheConfig::state_dir)
            .help("Directory for the hot keys and the mount points of cache disks. Processes may share it. It must not "
                  "be inside a mounted directory. Empty: $XDG_STATE_HOME/ragfs/NAMESPACE.")
            .is_host_path(),
        field("shared", &CacheConfig::shared)
            .help("Compare the version of every hit with the backend. Set this if programs other than RAGFS write the "
                  "files, and `revalidate_ms` is not enough."),
    };
    for (Field& f : cache_limit_fields()) s.fields.push_back(std::move(f));
    for (Field& f : cache_policy_fields()) s.fields.push_back(std::move(f));
    s.fields.push_back(section("coordination", &CacheConfig::coordination, coordination_fields()));
    for (const ProviderSettings& provider : kProviderSettings) {
      if (provider.section != nullptr) s.fields.push_back(provider.section());
    }
    return s;
  }();
  return spec;
}

const Section& encryption_fields() {
  static const Section spec{
      "Encryption at rest, compatible with OpenViking. The root key is 64 hexadecimal digits. The files cannot be "
      "recovered without it.",
      {
          field("root_key_env", &EncryptionConfig::root_key_env)
              .help("Name of the environment variable that holds the root key."),
          field("root_key_file", &EncryptionConfig::root_key_file)
              .help("File that holds the root key. After a rotation it lists all keys, one per line, the newest first.")
              .is_host_path(),
      },
      {rejected_secret("root_key")}};
  return spec;
}

const Section& pathlock_fields() {
  static const Section spec{
      "User-visible path locks.",
      {
          field("provider", &PathLockConfig::provider)
              .help("Where locks are kept. memory: in this process only; the backend orders the writes of "
                    "different processes. filesystem: in lock files in the mounts. cache: in the server of "
                    "cache.redis. All processes must use the same provider. The program ragfs defaults to "
                    "filesystem if a mount is on a network volume. With memory, changes in OpenViking's storage "
                    "also take OpenViking's lock files.")
              .one_of({"memory", "filesystem", "cache"}),
          field("lock_timeout_secs", &PathLockConfig::lock_timeout_secs)
              .help("How long an operation waits for a lock; 0: fail immediately.")
              .range(0, kMaxLockSecs, "s"),
          field("lock_expire_secs", &PathLockConfig::lock_expire_secs)
              .help("Other processes may take a lock that was not renewed for this long. All processes must use the "
                    "same value.")
              .range(1, kMaxLockSecs, "s"),
          field("service_name", &PathLockConfig::service_name)
              .help("Provider cache: the service name in the Redis keys; empty: cache.namespace."),
      },
      {}};
  return spec;
}

const Section& log_fields() {
  static const Section spec{
      "Logging.",
      {
          field("level", &LogConfig::level)
              .is_reloadable()
              .help("Minimum severity of logged messages.")
              .one_of({"debug", "info", "warn", "error", "off"}),
          field("file", &LogConfig::file).is_reloadable().help("Log file; empty: standard error.").is_host_path(),
          field("format", &LogConfig::format)
              .is_reloadable()
              .help("Format of the lines in this log and in the server's access log.")
              .one_of({"text", "json"}),
          field("slow_operation_ms", &LogConfig::slow_operation_ms)
              .help("Log backend calls that take at least this long, at most 20 per second; 0: disabled.")
              .range(0, kDayMs, "ms"),
      },
      {}};
  return spec;
}

const Section& python_fields() {
  static const Section spec{
      "Settings of the Python module. They apply if `RAGFS_CONFIG` names this file.",
      {field("durability", &PythonConfig::durability)
           .help("Durability of mounts whose `mount()` call does not set it, such as those of OpenViking.")
           .one_of({"sync", "atomic", "none"}),
       field("revalidate_ms", &PythonConfig::revalidate_ms)
           .help("`revalidate_ms` of the module's mounts: how long a change made outside RAGFS may stay unnoticed.")
           .range(1, kDayMs, "ms"),
       field("content_revalidate_ms", &PythonConfig::content_revalidate_ms)
           .help("`content_revalidate_ms` of the module's s3fs and sqlfs mounts. Default: 0, or `revalidate_ms` if "
                 "`ov.conf` has `cachefs.backend: cache`.")
           .range(0, kDayMs, "ms"),
       field("exclusive", &PythonConfig::exclusive)
           .help("`exclusive` of the module's s3fs and sqlfs mounts. With true, OpenViking's replicas have no upgrade "
                 "period, so OpenViking's own module must not write the bucket."),
       field("metrics_listen", &PythonConfig::metrics_listen)
           .help("IP:PORT on which the module serves `GET /metrics`, without authentication; empty: disabled.")},
      {}};
  return spec;
}

const Section& agfs_fields() {
  static const Section spec{"The file system.",
                            {
                                section_list("mounts", &Config::mounts, mount_fields()),
                                section("cache", &Config::cache, cache_fields()),
                                section("encryption", &Config::encryption, encryption_fields()),
                                section("pathlock", &Config::pathlock, pathlock_fields()),
                            },
                            {}};
  return spec;
}

const Section& storage_fields() {
  static const Section spec{"Storage.", {group("agfs", agfs_fields())}, {}};
  return spec;
}

}  // namespace

Field embedded_section() { return section("embedded", &CacheConfig::embedded, embedded_fields()); }
Field redis_section() { return section("redis", &CacheConfig::redis, redis_fields()); }
Field mooncake_section() { return section("mooncake", &CacheConfig::mooncake, mooncake_fields()); }
Field yuanrong_section() { return section("yuanrong", &CacheConfig::yuanrong, yuanrong_fields()); }
Field dynamic_section() { return section("dynamic", &CacheConfig::dynamic, dynamic_fields()); }

const Section& config_section() {
  static const Section spec{
      "RAGFS configuration.",
      {group("storage", storage_fields()), section("log", &Config::log, log_fields()),
       section("server", &Config::server, server_fields()), section("python", &Config::python, python_fields())},
      {}};
  return spec;
}

}  // namespace ragfs
