// Config: all settings of a RAGFS process, with their defaults.
//
// Fields mirror the keys of the configuration file; docs/reference/config.md gives the meaning and the valid range of
// each. A name ends in its unit. A file never contains secrets: a field *_env names an environment variable that holds
// the secret, and *_file names a file. Set at most one of the two.
// Thread safety: value types.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

class Backend;
class CacheProvider;

// The bucket of an s3fs mount (docs/guides/s3.md). Names and defaults match upstream RAGFS.
struct S3Section {
  std::string bucket;
  std::string region;    // "" = from the environment or the profile, else us-east-1
  std::string endpoint;  // "" = AWS
  std::string prefix;
  std::string profile;
  std::string access_key_id;
  std::string secret_access_key_env;
  std::string secret_access_key_file;
  std::string session_token_env;
  std::string ca_file;  // "" = the system's CA certificates
  bool disable_ssl = false;
  bool use_path_style = true;
  std::string directory_marker_mode = "empty";
  std::string normalize_encoding_chars = "?#%+@";
  bool disable_batch_delete = false;
  bool auto_detect_content_type = false;
  int64_t connect_timeout_ms = 3'000;
  int64_t stall_timeout_ms = 20'000;
  int64_t attempts = 5;
  int64_t max_parallel = 16;  // concurrent requests of one operation
  int64_t max_calls = 128;    // concurrent operations
  uint64_t part_bytes = 16ULL << 20;
  std::string server_side_encryption;  // "AES256", "aws:kms" or "aws:kms:dsse"; "" = the bucket's default
  std::string sse_kms_key_id;          // "" = the store's default key
  bool is_anonymous = false;           // not in the file; requests are not signed, as for a public bucket
  // Not in the file: secrets that a program passes directly. They override the fields above and are never printed.
  std::string given_secret_access_key;
  std::string given_session_token;
  // Not in the file: ov.conf has `"prefix": null`, which OpenViking's own module turns into the prefix "None".
  bool prefix_is_null = false;
  // Not in the file: set for an s3:// URL. Outside OpenViking's storage, new keys keep normalize_encoding_chars as they
  // are, so that other programs find the files under their names.
  bool writes_plain_keys = false;
  friend bool operator==(const S3Section&, const S3Section&) = default;
};

// The database of a sqlfs mount (docs/guides/sql.md). Names match upstream RAGFS.
struct SqlSection {
  std::string backend = "sqlite";
  std::string db_path;  // sqlite: the file, or ":memory:"
  std::string host = "127.0.0.1";
  int64_t port = 0;  // 0 = the database's default port
  std::string user;
  std::string password_env;
  std::string password_file;
  std::string database;
  std::string tls = "prefer";
  std::string ca_file;
  int64_t connect_timeout_ms = 5'000;
  int64_t stall_timeout_ms = 20'000;
  int64_t pool_size = 8;
  int64_t busy_timeout_ms = 5'000;
  uint64_t max_file_bytes = 5ULL << 20;
  std::string given_password;  // not in the file; see S3Section::given_secret_access_key
  bool temporary = false;      // not in the file; with an empty db_path, use a temporary file instead of memory
  friend bool operator==(const SqlSection&, const SqlSection&) = default;
};

// The message store of a queuefs mount (docs/guides/sql.md).
struct QueueSection {
  bool in_redis = false;  // use the server CacheConfig::redis and the namespace CacheConfig::name_space
  std::string db_path;    // "" = in memory
  // The next two fields set the time after which a dequeued but unacknowledged message is delivered again.
  int64_t recover_stale_sec = 0;       // at startup; 0 = all unacknowledged messages
  int64_t visibility_timeout_sec = 0;  // while running; 0 = off
  int64_t busy_timeout_ms = 5'000;
  std::optional<std::string> service_name;  // not in the file; replaces CacheConfig::name_space in Redis keys
  bool through_library = false;  // not in the file; with in_redis, send the commands through CacheConfig::dynamic
  friend bool operator==(const QueueSection&, const QueueSection&) = default;
};

inline constexpr int64_t kDefaultRevalidateMs = 60'000;

struct MountConfig {
  std::string path;                      // absolute mount point
  std::string type;                      // localfs, memfs, s3fs, sqlfs, kvfs, queuefs, serverinfofs, custom
  std::string local_dir;                 // localfs: an existing directory
  std::string durability;                // sync, atomic, none; "" = sync if is_persistent()
  uint64_t capacity_bytes = 4ULL << 30;  // memfs
  int64_t max_entries = 4'000'000;       // memfs
  S3Section s3;                          // s3fs
  SqlSection sql;                        // sqlfs
  QueueSection queue;                    // queuefs
  bool cache = true;                     // cache this mount
  bool encrypted = true;                 // applies only if EncryptionConfig has a root key
  // Revalidate entries of this age, for changes made outside RAGFS.
  int64_t revalidate_ms = kDefaultRevalidateMs;
  // How long a file's cached content may be served without asking the storage; see checks_content().
  int64_t content_revalidate_ms = 0;
  std::optional<bool> exclusive;    // no other program writes the storage; unset = false
  std::optional<bool> cached_grep;  // grep reads through the cache; unset = only for s3fs

  // Storage that receives a copy of this mount in the background. Each element sets `name`, `type`, the section of that
  // type and `encrypted`.
  std::vector<MountConfig> backups;
  std::string name;               // of a backup
  int64_t backup_compare_ms = 0;  // pause between two comparisons of the whole tree with a backup; 0 = by its size
  int64_t backup_trash_days = 7;  // how long a backup keeps the copies that were removed; 0 erases them at once

  // Not in the file: more subtrees that are never cached, relative to the mount point.
  std::vector<std::string> bypass_prefixes;
  // Not in the file: the Python module's grep obeys .gitignore and similar files in a local directory.
  bool grep_obeys_ignore_files = true;
  // Not in the file: this is the storage of OpenViking.
  bool is_openviking_storage = false;
  // Not in the file: calls wait for the end of a short outage of an s3fs. A backup is repeated later instead.
  bool waits_for_outages = true;
  // Not in the file: the storage of a mount with the type "custom" (backend.h).
  std::shared_ptr<Backend> custom_backend;

  // Returns whether the data is in a local directory, a database or a bucket.
  bool is_persistent() const;
  // Returns whether the files are also visible on this host, in `local_dir`.
  bool has_local_dir() const { return type == "localfs"; }
  // Returns whether `exclusive` has an effect on this type of mount.
  bool supports_exclusive() const { return type == "s3fs" || type == "sqlfs" || type == "custom"; }
  // Returns whether the user has set `exclusive` and it has an effect. CacheConfig::shared overrides the result.
  bool is_exclusive() const { return supports_exclusive() && exclusive.value_or(false); }
  // Returns whether `content_revalidate_ms` limits the reads of this mount, in addition to `revalidate_ms`.
  bool checks_content() const {
    return supports_exclusive() && !is_exclusive() && content_revalidate_ms < revalidate_ms;
  }
};

// Caches the absence of files with these names, in this process only.
struct NegativeConfig {
  std::vector<std::string> names = {".abstract.md", ".overview.md"};
  int64_t ttl_ms = 0;  // 0 = off
};

// Background reads of objects that are likely to be requested next.
struct PrefetchSection {
  std::optional<bool> enabled;
  int64_t concurrency = 32;
  int64_t max_objects = 64;
  int64_t cooldown_ms = 2000;
  uint64_t bytes_per_second = 32ULL << 20;
};

// The disk tier of the embedded provider (docs/guides/disk-cache.md).
struct DiskSection {
  std::vector<std::string> directories;  // one per disk; empty = no disk tier
  uint64_t capacity_bytes = 8ULL << 30;  // per directory
  uint64_t min_free_bytes = 256ULL << 20;
  int64_t hang_timeout_ms = 5000;
  bool direct_io = true;
};

// The provider that caches in this process.
struct EmbeddedSection {
  // While all cached mounts are local, the default is at most this, because the kernel caches their files too.
  static constexpr uint64_t kLocalDramBytes = 64ULL << 20;

  uint64_t dram_bytes = 0;  // 0 = see effective_dram_bytes()
  int64_t account_share_percent = 80;
  DiskSection disk;

  // Returns dram_bytes if set. Otherwise returns a quarter of the memory limit, clamped to 8 to 256 MiB.
  uint64_t effective_dram_bytes(uint64_t limit_bytes) const;
};

// The Redis provider (docs/guides/redis.md).
struct RedisSection {
  std::string mode = "standalone";
  std::vector<std::string> endpoints = {"redis://127.0.0.1:6379"};
  std::string username;
  std::string password_env;
  std::string password_file;
  std::string master_name;
  std::string sentinel_username;
  std::string sentinel_password_env;
  std::string sentinel_password_file;
  // Set by programs only. These passwords override the fields above and are never printed.
  std::string given_password;
  std::string given_sentinel_password;
  int64_t db = 0;
  std::string key_prefix = "ragfs-cache";
  std::string hash_tag;  // cluster: "" = keys are spread over all slots
  int64_t pool_size = 32;
  int64_t connect_timeout_ms = 1000;
  std::optional<int64_t> command_timeout_ms;   // overrides CacheConfig::operation_timeout_ms
  std::optional<int64_t> default_ttl_seconds;  // overrides CacheConfig::default_ttl_seconds
  bool read_from_replica = false;
  int64_t wait_replicas = 0;
  bool wait_aof = false;
  int64_t wait_timeout_ms = 10;
  std::string tls_ca_file;  // "" = the system's CA certificates
  std::string tls_cert_file;
  std::string tls_key_file;
  std::string tls_server_name;  // "" = the endpoint's host
  bool tls_insecure_skip_verify = false;
};

// How processes on several hosts announce their mutations to each other (docs/internals/consistency.md).
struct CoordinationSection {
  // The server of the invalidation log. Only the fields that describe a connection are used. Without endpoints,
  // CacheConfig::redis is used if the provider is redis.
  RedisSection redis = [] {  // a designated initializer would warn in programs that use -Wextra
    RedisSection section;
    section.endpoints.clear();
    return section;
  }();
  int64_t read_lease_ms = 10;
  bool single_host = false;  // cache fully even if the backend cannot store the epoch record
};

// The Mooncake provider (docs/guides/engines.md).
struct MooncakeSection {
  std::string client = "wheel";       // wheel (the Python package), library (libmooncake_store)
  std::string isolation = "process";  // where the client runs: process (a separate host process), in_process
  std::string python;                 // "" = $MOONCAKE_PYTHON, or that of RAGFS's own environment
  std::string local_hostname;         // "" = the address of the route to the master
  std::string metadata_server = "P2PHANDSHAKE";
  std::string master_server_addr = "127.0.0.1:50051";
  std::string protocol = "tcp";
  std::string device_name;
  uint64_t global_segment_size = 0;           // bytes; 0 = storage nodes hold all objects
  uint64_t local_buffer_size = 128ULL << 20;  // bytes
  int64_t replica_num = 1;
  std::string preferred_segment;
  std::string pin = "soft";  // preferred objects: none, soft, hard
  std::string ssd_dir;       // "" = this process's segment does not offload to an SSD
  uint64_t ssd_capacity_bytes = 16ULL << 30;
  std::vector<std::string> environment;  // NAME=VALUE
};

// The openYuanrong provider (docs/guides/engines.md).
struct YuanrongSection {
  std::string sdk_dir;  // the SDK, or a Python environment that has it; "" = search
  std::string host = "127.0.0.1";
  int64_t port = 31501;
  std::vector<std::string> other_workers;  // HOST:PORT
  std::string etcd_address;                // "" = use host, port and other_workers
  std::string cluster_name;
  int64_t connect_timeout_ms = 5000;
  int64_t request_timeout_ms = 1000;
  std::string isolation = "process";  // see MooncakeSection::isolation
  std::string token_env;
  std::string token_file;
  std::string access_key;
  std::string secret_key_env;
  std::string secret_key_file;
  std::string tenant_id;
  bool cross_node = false;               // the SDK may fail over to another worker
  std::string log_dir;                   // "" = $XDG_STATE_HOME/ragfs/yuanrong-log
  std::vector<std::string> environment;  // NAME=VALUE
};

// A library with OpenViking's provider interface (docs/guides/engines.md).
struct DynamicSection {
  std::string library;
  std::string params_file;   // a JSON object for the library; "" = none
  std::string given_params;  // not in the file; that object as text. It overrides params_file and is never printed.
};

struct CacheConfig {
  bool enabled = true;
  std::string provider = "embedded";  // embedded, redis, mooncake, yuanrong, dynamic, disabled
  // Set by programs only, for Ragfs::open(). Replaces `provider`. RAGFS shares ownership, and closes the provider when
  // the last user of the namespace closes.
  std::shared_ptr<CacheProvider> custom_provider;
  std::string failure_mode = "bypass";  // when the provider fails: bypass (use the backend), strict (return an error)
  std::optional<int64_t> operation_timeout_ms;  // per provider call; unset = 50, or 20 for redis
  int64_t sdk_concurrency = 16;                 // concurrent calls into the provider's SDK
  std::string name_space = "openviking";
  std::string state_dir;  // "" = $XDG_STATE_HOME/ragfs/<namespace>
  bool shared = false;    // revalidate every hit, because other programs write the same files
  uint64_t max_file_size_bytes = 1ULL << 20;
  uint64_t max_listing_bytes = 8ULL << 20;
  std::vector<std::string> cacheable_prefixes;
  std::vector<std::string> bypass_prefixes;
  std::vector<std::string> bypass_globs;
  std::vector<std::string> permission_dependent_prefixes;  // never cached: the content depends on the caller
  std::vector<std::string> negative_only_prefixes;         // only the absence of files is cached, for any file name
  std::vector<std::string> no_prefetch_prefixes;
  std::vector<std::string> preferred_names = {".abstract.md", ".overview.md"};  // files that are evicted last
  NegativeConfig negative;
  PrefetchSection prefetch;
  bool hot_keys = true;  // track the most frequently read objects
  bool warm_on_start = false;
  int64_t scan_requests_per_minute = 600;  // S3 listings that revalidate entries in the background; 0 = off
  uint64_t near_cache_bytes = 64ULL << 20;
  int64_t default_ttl_seconds = 0;
  CoordinationSection coordination;
  EmbeddedSection embedded;
  RedisSection redis;
  MooncakeSection mooncake;
  YuanrongSection yuanrong;
  DynamicSection dynamic;
  // Whether the start waits for an engine's first connection, as it does in strict mode. Not a key of the file.
  bool waits_for_engine = false;

  // These return the provider's override if it is set, else the value above, else the provider's default.
  int64_t effective_operation_timeout_ms() const;
  int64_t effective_ttl_seconds() const;
  // Returns the server of the invalidation log, or nullptr if there is none. The result points into this object.
  const RedisSection* coordination_redis() const;
};

// The source of the root key. If no field is set, files are stored unencrypted.
struct EncryptionConfig {
  std::string root_key_env;
  std::string root_key_file;
  // Not in the file: the key management service (such as Vault) that OpenViking's configuration file, ov.conf, names.
  // Only OpenViking can get the key from it.
  std::string key_service;
  std::string given_root_key =
      {};  // not in the file; the key itself, in hexadecimal, from ov.conf. It is never printed.
  bool given() const {
    return !root_key_env.empty() || !root_key_file.empty() || !key_service.empty() || !given_root_key.empty();
  }
};

struct PathLockConfig {
  std::string provider = "memory";  // memory, filesystem, or cache: the server of CacheConfig::redis
  double lock_timeout_secs = 10.0;  // how long a mutation waits for its lock
  double lock_expire_secs = 30.0;   // other processes may take a lock that was not renewed for this long
  std::string service_name;         // prefix of the keys in Redis; "" = CacheConfig::name_space
  // Not a key. Set if OpenViking's configuration selects `memory`: only one process of a host may then write a mount.
  bool refuses_second_writer = false;
  // Not a key. The server of the provider `cache`, if OpenViking's configuration keeps it apart from that of the files.
  std::optional<RedisSection> redis = {};

  int64_t timeout_ms() const { return static_cast<int64_t>(lock_timeout_secs * 1000); }
};

struct LogConfig {
  std::string level = "info";
  std::string file;                  // "" = standard error
  std::string format = "text";       // text, json; also of the server's access log
  int64_t slow_operation_ms = 1000;  // log backend calls that take this long; 0 = off
};

// The HTTP server (`ragfs serve`).
struct ServerConfig {
  std::string address = "127.0.0.1:8080";  // HOST:PORT; port 0 = any free port
  bool insecure = false;                   // answer anyone without tokens, and on any address without TLS
  bool read_only = false;                  // reject every request that changes files, mounts or the cache
  std::string tokens_env;
  std::string tokens_file;
  std::string tls_certificate_file;  // PEM, with the chain; "" = no TLS
  std::string tls_key_file;
  std::string access_log;           // "" = none, "-" = standard error
  bool allow_local_mounts = false;  // POST /mount may expose any storage that this machine can reach
  int64_t io_threads = 0;           // 0 = one per CPU, at most 8
  int64_t worker_threads = 16;
  int64_t queue_limit = 1024;
  int64_t max_connections = 4096;
  int64_t max_handles = 10'000;
  uint64_t max_request_body_bytes = 64ULL << 20;
  uint64_t max_buffered_bytes = 256ULL << 20;
  uint64_t max_spooled_bytes = 16ULL << 30;
  int64_t idle_timeout_ms = 75'000;
  int64_t stall_timeout_ms = 30'000;
  int64_t request_timeout_ms = 60'000;
  int64_t drain_timeout_ms = 15'000;

  bool operator==(const ServerConfig&) const = default;
};

// Settings of the Python module.
struct PythonConfig {
  std::string durability = "sync";               // for mounts that do not set it
  int64_t revalidate_ms = kDefaultRevalidateMs;  // MountConfig::revalidate_ms of all mounts
  std::optional<bool> exclusive;                 // MountConfig::exclusive of all mounts
  // MountConfig::content_revalidate_ms of all mounts; unset = 0, or `revalidate_ms` with OpenViking's own cache.
  std::optional<int64_t> content_revalidate_ms;

  std::string metrics_listen;  // HOST:PORT that serves GET /metrics; "" = off
};

// The location of a field in the configuration file, for error messages.
struct FieldPlace {
  int line = 0;
  std::string shown;  // the name of the field in the file
};

struct Config {
  std::vector<MountConfig> mounts;
  CacheConfig cache;
  EncryptionConfig encryption;
  PathLockConfig pathlock;
  LogConfig log;
  ServerConfig server;
  PythonConfig python;

  // These fields are not configuration keys. The parser fills in the first four.
  std::string source;                        // the file name; "" = built by a program
  std::map<std::string, FieldPlace> places;  // by field path, "storage.agfs.mounts[0].path"
  std::vector<std::string> warnings;
  bool is_ov_conf = false;         // the file is OpenViking's
  bool mounts_come_later = false;  // the program mounts at run time, so `mounts` may be empty
  // False for a single command, which would exit before background work is useful. It then does not look for outside
  // changes (inotify, S3 scans), and does not check or repair backups in the background.
  bool is_long_running = true;
  // The instances of one process share a cache only if this text is equal. A shared cache reads and changes the epoch
  // record with the credentials of its first instance, so instances with different rights need different groups.
  std::string cache_group;

  // Returns "FILE:LINE: FIELD" for an error message, or only the field path if there is no file.
  std::string place(const std::string& field_path) const;

  // Checks the rules between fields. Only the parser checks the range of each single field.
  // Errors: config, with one line for each problem.
  Result<void> validate() const;

  // Mounts the local `directory` at "/" with the embedded cache.
  static Config for_root(const std::string& directory);
};

}  // namespace ragfs
