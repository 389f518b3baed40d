// Tests every configuration key: a valid value is parsed, and an invalid value is rejected with the file, line, key,
// value and allowed values. CoversEveryKey fails if a key has no row.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <set>

#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/section_parser.h"

namespace ragfs {
namespace {

struct Row {
  std::string path;            // "storage.agfs.cache.enabled"
  std::string valid_value;     // YAML
  std::string parsed_value;    // expected result of field_value_text()
  std::string invalid_value;   // YAML
  std::string expected_error;  // substring of the error for `invalid_value`
  std::string sibling_lines;   // other keys of the same section that `valid_value` requires
};

const std::vector<Row>& rows() {
  static const std::string cache = "storage.agfs.cache.";
  static const std::string disk = cache + "embedded.disk.";
  static const std::string redis = cache + "redis.";
  static const std::string mooncake = cache + "mooncake.";
  static const std::string yuanrong = cache + "yuanrong.";
  static const std::string lock = "storage.agfs.pathlock.";
  static const std::string server = "server.";
  static const std::string s3 = "storage.agfs.mounts[0].s3.";
  static const std::string sql = "storage.agfs.mounts[0].sql.";
  static const std::string queue = "storage.agfs.mounts[0].queue.";
  static const std::string indent = "\n          ";
  static const std::string mariadb = "backend: mariadb" + indent;
  static const std::vector<Row> table = {
      {cache + "enabled", "false", "false", "maybe", "maybe is not allowed; true or false is expected", ""},
      {cache + "provider", "disabled", "disabled", "memcached",
       "\"memcached\" is not allowed; one of embedded, redis, mooncake, yuanrong, dynamic, disabled is expected", ""},
      {cache + "failure_mode", "strict", "strict", "strickt", "did you mean \"strict\"?", ""},
      {cache + "operation_timeout_ms", "75", "75", "0", "0 is not allowed; an integer from 1 to 60000 (ms) is expected",
       ""},
      {cache + "sdk_concurrency", "\"4\"", "4", "\"four\"", "\"four\" is not allowed; an integer from 1 to 1024", ""},
      {cache + "namespace", "team-a", "\"team-a\"", "\"\"", "\"\" is not allowed; a non-empty string", ""},
      {cache + "max_file_size_bytes", "64KiB", "65536", "-1",
       "-1 is not allowed; a size from 1 to 1073741824 bytes, such as 1048576 or 64MiB is expected", ""},
      {cache + "max_listing_bytes", "2 MiB", "2097152", "2Mbit", "2Mbit is not allowed; a size", ""},
      {cache + "cacheable_prefixes", "[/local/docs]", "[\"/local/docs\"]", "[docs]",
       "docs is not allowed in this list; a list of absolute paths", ""},
      {cache + "bypass_prefixes", "[/local/tmp, /queue]", "[\"/local/tmp\", \"/queue\"]", "[tmp]",
       "tmp is not allowed in this list; a list of absolute paths", ""},
      {cache + "bypass_globs", "['/local/**/*.tmp']", "[\"/local/**/*.tmp\"]", "text",
       "a string is not allowed; a list", ""},
      {cache + "permission_dependent_prefixes", "[/local/secret]", "[\"/local/secret\"]", "[/a/../b]", "\"/a/../b\"",
       ""},
      {cache + "negative_only_prefixes", "[/local/new]", "[\"/local/new\"]", "[/a/../b]", "\"/a/../b\"",
       "negative: {ttl_ms: 100}"},
      {cache + "no_prefetch_prefixes", "[/local/busy]", "[\"/local/busy\"]", "{a: b}", "a section is not allowed", ""},
      {cache + "preferred_names", "[index.md]", "[\"index.md\"]", "[a/b]", "\"a/b\" is not allowed in this list", ""},
      {cache + "negative.names", "[x.md]", "[\"x.md\"]", "[a/b]", "a file name without '/' is expected", ""},
      {cache + "negative.ttl_ms", "500", "500", "50", "50 is not allowed; 0 (off) or 100 to 1000 ms", ""},
      {cache + "hot_keys", "false", "false", "2", "true or false is expected", ""},
      {cache + "scan_requests_per_minute", "90", "90", "-1", "an integer from 0 to 100000", ""},
      {cache + "warm_on_start", "true", "true", "2", "true or false is expected", ""},
      {cache + "prefetch.enabled", "true", "true", "2", "true or false is expected", ""},
      {cache + "prefetch.concurrency", "4", "4", "0", "an integer from 1 to 64", ""},
      {cache + "prefetch.max_objects", "8", "8", "257", "an integer from 4 to 256", ""},
      {cache + "prefetch.cooldown_ms", "5000", "5000", "500", "an integer from 1000 to 10000 (ms)", ""},
      {cache + "prefetch.bytes_per_second", "8MiB", "8388608", "1", "a size from 4096", ""},
      {cache + "near_cache_bytes", "0", "0", "many", "many is not allowed; a size", ""},
      {cache + "near_cache_bytes", "1MiB", "1048576", "1KiB", "1024 is not allowed; 0 (off) or at least 1MiB", ""},
      {cache + "default_ttl_seconds", "3600", "3600", "1.5", "1.5 is not allowed; an integer", ""},
      {cache + "embedded.dram_bytes", "8MiB", "8388608", "1KiB",
       "1024 is not allowed; 0 (automatic) or at least 1048576", ""},
      {cache + "embedded.account_share_percent", "50", "50", "0", "an integer from 1 to 100", ""},
      {disk + "directories", "[/d]", "[\"/d\"]", "/d", "a string is not allowed; a list", ""},
      {disk + "capacity_bytes", "1GiB", "1073741824", "1", "a size from 1048576", ""},
      {disk + "min_free_bytes", "0", "0", "-1", "-1 is not allowed; a size", ""},
      {disk + "hang_timeout_ms", "100", "100", "1", "an integer from 10 to 600000", ""},
      {disk + "direct_io", "false", "false", "2", "true or false is expected", ""},
      {redis + "mode", "cluster", "cluster", "singleton", "one of standalone, sentinel, cluster", ""},
      {redis + "endpoints", "[\"rediss://h:1\"]", "[\"rediss://h:1\"]", "[\"h:1\"]",
       "\"h:1\" is not a valid endpoint: unknown scheme; use redis://HOST:PORT", ""},
      {redis + "username", "app", "\"app\"", "[]", "a list is not allowed; a string", ""},
      {redis + "password_env", "PW", "\"PW\"", "{}", "a section is not allowed", ""},
      {redis + "password_file", "/run/pw", "\"/run/pw\"", "[/x]", "a list is not allowed", ""},
      {redis + "master_name", "main", "\"main\"", "[]", "a list is not allowed", ""},
      {redis + "sentinel_username", "app", "\"app\"", "[]", "a list is not allowed", ""},
      {redis + "sentinel_password_env", "PW", "\"PW\"", "[]", "a list is not allowed", ""},
      {redis + "sentinel_password_file", "/run/pw", "\"/run/pw\"", "[]", "a list is not allowed", ""},
      {redis + "db", "3", "3", "-1", "an integer from 0 to 1023", ""},
      {redis + "pool_size", "8", "8", "0", "an integer from 1 to 1024", ""},
      {redis + "connect_timeout_ms", "100", "100", "fast", "fast is not allowed", ""},
      {redis + "command_timeout_ms", "30", "30", "0", "an integer from 1 to 60000", ""},
      {redis + "default_ttl_seconds", "0", "0", "-1", "an integer from 0 to 315360000", ""},
      {cache + "dynamic.library", "/p.so", "\"/p.so\"", "[]", "a list is not allowed", ""},
      {cache + "dynamic.params_file", "/p.json", "\"/p.json\"", "[]", "a list is not allowed", ""},
      {redis + "key_prefix", "other", "\"other\"", "[]", "a list is not allowed", ""},
      {redis + "hash_tag", "t", "\"t\"", "[]", "a list is not allowed", ""},
      {redis + "read_from_replica", "false", "false", "2", "true or false", ""},
      {redis + "wait_replicas", "1", "1", "-1", "an integer from 0 to 100", ""},
      {redis + "wait_aof", "true", "true", "2", "true or false", ""},
      {redis + "wait_timeout_ms", "5", "5", "0", "an integer from 1 to 60000", ""},
      {redis + "tls_ca_file", "/ca", "\"/ca\"", "[]", "a list is not allowed", ""},
      {redis + "tls_cert_file", "/c", "\"/c\"", "[]", "a list is not allowed", "tls_key_file: /k"},
      {redis + "tls_key_file", "/k", "\"/k\"", "[]", "a list is not allowed", "tls_cert_file: /c"},
      {redis + "tls_server_name", "h", "\"h\"", "[]", "a list is not allowed", ""},
      {redis + "tls_insecure_skip_verify", "true", "true", "2", "true or false", "endpoints: [\"rediss://h:1\"]"},
      {mooncake + "local_hostname", "node1", "\"node1\"", "[]", "a list is not allowed", ""},
      {mooncake + "metadata_server", "http://m/x", "\"http://m/x\"", "\"\"", "non-empty", ""},
      {mooncake + "master_server_addr", "m:1", "\"m:1\"", "\"\"", "non-empty", ""},
      {mooncake + "protocol", "rdma", "rdma", "udp", "one of tcp, rdma, ub", "device_name: mlx5_0"},
      {mooncake + "device_name", "mlx5_0", "\"mlx5_0\"", "[]", "a list is not allowed", ""},
      {mooncake + "global_segment_size", "1GiB", "1073741824", "-5", "-5 is not allowed", ""},
      {mooncake + "local_buffer_size", "16MiB", "16777216", "1", "1 is not allowed", ""},
      {mooncake + "replica_num", "2", "2", "0", "an integer from 1 to 16", ""},
      {mooncake + "client", "library", "library", "rust", "one of wheel, library", ""},
      {mooncake + "isolation", "in_process", "in_process", "thread", "one of process, in_process", "client: library"},
      {mooncake + "python", "/usr/bin/python3", "\"/usr/bin/python3\"", "[]", "a list is not allowed", ""},
      {mooncake + "preferred_segment", "h:1", "\"h:1\"", "[]", "a list is not allowed", ""},
      {mooncake + "pin", "hard", "hard", "tight", "one of none, soft, hard", ""},
      {mooncake + "ssd_dir", "\"\"", "\"\"", "[]", "a list is not allowed", ""},
      {mooncake + "ssd_capacity_bytes", "1GiB", "1073741824", "1", "1 is not allowed", ""},
      {mooncake + "environment", "[\"A=1\"]", "[\"A=1\"]", "[\"A\"]", "\"A\" is not allowed in this list; NAME=VALUE",
       ""},
      {yuanrong + "sdk_dir", "/sdk", "\"/sdk\"", "[]", "a list is not allowed", ""},
      {yuanrong + "host", "10.0.0.1", "\"10.0.0.1\"", "\"\"", "non-empty", ""},
      {yuanrong + "port", "1234", "1234", "70000", "70000 is not allowed; an integer from 1 to 65535", ""},
      {yuanrong + "other_workers", "[\"h:1\"]", "[\"h:1\"]", "[\"h\"]", "\"h\" is not allowed in this list; HOST:PORT",
       ""},
      {yuanrong + "etcd_address", "h:1", "\"h:1\"", "[]", "a list is not allowed", ""},
      {yuanrong + "cluster_name", "c", "\"c\"", "[]", "a list is not allowed", ""},
      {yuanrong + "isolation", "in_process", "in_process", "thread", "one of process, in_process", ""},
      {yuanrong + "token_env", "T", "\"T\"", "[]", "a list is not allowed", ""},
      {yuanrong + "token_file", "/t", "\"/t\"", "[]", "a list is not allowed", ""},
      {yuanrong + "access_key", "ak", "\"ak\"", "[]", "a list is not allowed", ""},
      {yuanrong + "secret_key_env", "S", "\"S\"", "[]", "a list is not allowed", ""},
      {yuanrong + "secret_key_file", "/s", "\"/s\"", "[]", "a list is not allowed", ""},
      {yuanrong + "tenant_id", "t", "\"t\"", "[]", "a list is not allowed", ""},
      {yuanrong + "cross_node", "true", "true", "2", "true or false", ""},
      {yuanrong + "log_dir", "/log", "\"/log\"", "[]", "a list is not allowed", ""},
      {yuanrong + "environment", "[\"A=1\"]", "[\"A=1\"]", "[\"=1\"]", "\"=1\" is not allowed in this list; NAME=VALUE",
       ""},
      {yuanrong + "connect_timeout_ms", "1000", "1000", "10", "an integer from 500 to 60000", ""},
      {yuanrong + "request_timeout_ms", "10", "10", "0", "an integer from 1 to 60000", ""},
      {lock + "provider", "filesystem", "filesystem", "etcd", "one of memory, filesystem, cache is expected", ""},
      {lock + "lock_expire_secs", "5", "5", "0", "0 is not allowed; a number from 1 to 1000000000", ""},
      {lock + "service_name", "prod", "\"prod\"", "[a]", "a list is not allowed", ""},
      {lock + "lock_timeout_secs", "2", "2", ".inf", ".inf is not allowed", ""},
      {"log.level", "debug", "debug", "loud", "one of debug, info, warn, error, off", ""},
      {"log.file", "/var/log/x", "\"/var/log/x\"", "[]", "a list is not allowed", ""},
      {"log.format", "json", "json", "xml", "one of text, json", ""},
      {"log.slow_operation_ms", "100", "100", "-1", "an integer from 0 to 86400000 (ms)", ""},
      {server + "address", "\"[::1]:0\"", "\"[::1]:0\"", "\"localhost\"", "HOST:PORT is expected", ""},
      {server + "insecure", "true", "true", "2", "true or false", ""},
      {server + "read_only", "true", "true", "2", "true or false", ""},
      {server + "tokens_env", "TOKENS", "\"TOKENS\"", "[]", "a list is not allowed", ""},
      {server + "tokens_file", "/run/tokens", "\"/run/tokens\"", "[]", "a list is not allowed", ""},
      {server + "tls_certificate_file", "/c.pem", "\"/c.pem\"", "[]", "a list is not allowed", "tls_key_file: /k.pem"},
      {server + "tls_key_file", "/k.pem", "\"/k.pem\"", "[]", "a list is not allowed", "tls_certificate_file: /c.pem"},
      {server + "access_log", "\"-\"", "\"-\"", "[]", "a list is not allowed", ""},
      {server + "allow_local_mounts", "true", "true", "2", "true or false", ""},
      {server + "io_threads", "2", "2", "65", "an integer from 0 to 64", ""},
      {server + "worker_threads", "4", "4", "0", "an integer from 1 to 256", ""},
      {server + "queue_limit", "10", "10", "0", "an integer from 1 to 100000", ""},
      {server + "max_connections", "10", "10", "0", "an integer from 1 to 100000", ""},
      {server + "max_handles", "10", "10", "0", "an integer from 1 to 1000000", ""},
      {server + "max_request_body_bytes", "1MiB", "1048576", "1", "a size from 1024", ""},
      {server + "max_buffered_bytes", "64MiB", "67108864", "1KiB", "a size from 1048576", ""},
      {server + "max_spooled_bytes", "64MiB", "67108864", "1KiB", "a size from 1048576", ""},
      {server + "idle_timeout_ms", "100", "100", "1", "an integer from 10", ""},
      {server + "stall_timeout_ms", "100", "100", "1", "an integer from 10", ""},
      {server + "request_timeout_ms", "100", "100", "1", "an integer from 10", ""},
      {server + "drain_timeout_ms", "0", "0", "-1", "an integer from 0", ""},
      {"storage.agfs.mounts[0].path", "/x", "\"/x\"", "x", "an absolute path", ""},
      {"storage.agfs.mounts[0].type", "memfs", "memfs", "s3", "one of localfs, memfs, s3fs, sqlfs,", ""},
      {"storage.agfs.mounts[0].local_dir", "/srv", "\"/srv\"", "[]", "a list is not allowed", ""},
      {"storage.agfs.mounts[0].durability", "atomic", "atomic", "true", "one of sync, atomic, none", ""},
      {"python.durability", "atomic", "atomic", "true", "one of sync, atomic, none", ""},
      {"storage.agfs.mounts[0].capacity_bytes", "1MiB", "1048576", "12", "a size from 4096", ""},
      {"storage.agfs.mounts[0].max_entries", "10", "10", "0", "an integer from 1", ""},
      {"storage.agfs.mounts[0].cache", "false", "false", "maybe", "true or false", ""},
      {"storage.agfs.mounts[0].encrypted", "false", "false", "maybe", "true or false", ""},
      {"storage.agfs.encryption.root_key_env", "KEY", "\"KEY\"", "[]", "a list is not allowed", ""},
      {"storage.agfs.encryption.root_key_file", "/key", "\"/key\"", "[]", "a list is not allowed", ""},
      {"python.revalidate_ms", "1000", "1000", "0", "an integer from 1 to 86400000 (ms)", ""},
      {"python.content_revalidate_ms", "1000", "1000", "-1", "an integer from 0 to 86400000 (ms)", ""},
      {"storage.agfs.mounts[0].content_revalidate_ms", "1000", "1000", "-1", "an integer from 0 to 86400000 (ms)", ""},
      {"python.exclusive", "false", "false", "2", "true or false", ""},
      {"storage.agfs.mounts[0].exclusive", "true", "true", "2", "true or false", ""},
      {"python.metrics_listen", "127.0.0.1:9464", "\"127.0.0.1:9464\"", "[]", "a list is not allowed", ""},
      {"storage.agfs.mounts[0].cached_grep", "true", "true", "2", "true or false", ""},
      {"storage.agfs.mounts[0].revalidate_ms", "1000", "1000", "0", "an integer from 1 to 86400000 (ms)", ""},
      {"storage.agfs.mounts[0].backup_trash_days", "0", "0", "-1", "an integer from 0 to 3650 (days)", ""},
      {"storage.agfs.mounts[0].backup_compare_ms", "1000", "1000", "-1", "an integer from 0 to 86400000 (ms)", ""},
      {s3 + "bucket", "other", "\"other\"", "[]", "a list is not allowed", ""},
      {s3 + "region", "eu-west-1", "\"eu-west-1\"", "[]", "a list is not allowed", ""},
      {s3 + "endpoint", "h:1", "\"h:1\"", "[]", "a list is not allowed", ""},
      {s3 + "prefix", "team", "\"team\"", "[]", "a list is not allowed", ""},
      {s3 + "profile", "work", "\"work\"", "[]", "a list is not allowed", ""},
      {s3 + "access_key_id", "AK", "\"AK\"", "[]", "a list is not allowed", "secret_access_key_env: SK"},
      {s3 + "secret_access_key_env", "SK", "\"SK\"", "[]", "a list is not allowed", "access_key_id: AK"},
      {s3 + "secret_access_key_file", "/run/sk", "\"/run/sk\"", "[]", "a list is not allowed", "access_key_id: AK"},
      {s3 + "session_token_env", "ST", "\"ST\"", "[]", "a list is not allowed", ""},
      {s3 + "ca_file", "/ca", "\"/ca\"", "[]", "a list is not allowed", ""},
      {s3 + "disable_ssl", "true", "true", "2", "true or false", ""},
      {s3 + "use_path_style", "false", "false", "2", "true or false", ""},
      {s3 + "directory_marker_mode", "none", "none", "full", "one of none, empty, nonempty", ""},
      {s3 + "normalize_encoding_chars", "\"\"", "\"\"", "[]", "a list is not allowed", ""},
      {s3 + "disable_batch_delete", "true", "true", "2", "true or false", ""},
      {s3 + "auto_detect_content_type", "true", "true", "2", "true or false", ""},
      {s3 + "server_side_encryption", "AES256", "\"AES256\"", "[]", "a list is not allowed", ""},
      {s3 + "sse_kms_key_id", "k", "\"k\"", "[]", "a list is not allowed", ""},
      {s3 + "connect_timeout_ms", "10", "10", "0", "an integer from 1", ""},
      {s3 + "stall_timeout_ms", "10", "10", "0", "an integer from 1", ""},
      {s3 + "attempts", "1", "1", "0", "an integer from 1 to 20", ""},
      {s3 + "max_parallel", "1", "1", "0", "an integer from 1 to 256", ""},
      {s3 + "max_calls", "1", "1", "0", "an integer from 1 to 4096", ""},
      {s3 + "part_bytes", "8MiB", "8388608", "1MiB", "a size from 5242880", ""},
      {sql + "backend", "postgresql", "postgresql", "oracle", "one of sqlite, postgresql, mariadb is expected",
       "user: u" + indent + "database: d"},
      {sql + "db_path", "/t.db", "\"/t.db\"", "[]", "a list is not allowed", ""},
      {sql + "host", "db.lan", "\"db.lan\"", "\"\"", "\"\" is not allowed",
       mariadb + "user: u" + indent + "database: d"},
      {sql + "port", "5433", "5433", "-1", "an integer from 0 to 65535", ""},
      {sql + "user", "u", "\"u\"", "[]", "a list is not allowed", mariadb + "database: d"},
      {sql + "password_env", "PW", "\"PW\"", "[]", "a list is not allowed", ""},
      {sql + "password_file", "/run/pw", "\"/run/pw\"", "[]", "a list is not allowed", ""},
      {sql + "database", "d", "\"d\"", "[]", "a list is not allowed", mariadb + "user: u"},
      {sql + "tls", "verify", "verify", "on", "one of off, prefer, require, verify", ""},
      {sql + "ca_file", "/ca", "\"/ca\"", "[]", "a list is not allowed", ""},
      {sql + "connect_timeout_ms", "10", "10", "0", "an integer from 1", ""},
      {sql + "stall_timeout_ms", "10", "10", "0", "an integer from 1", ""},
      {sql + "pool_size", "2", "2", "0", "an integer from 1 to 1024", ""},
      {sql + "busy_timeout_ms", "0", "0", "-1", "an integer from 0", ""},
      {sql + "max_file_bytes", "64MiB", "67108864", "2GiB", "a size from 1 to 1073741824", ""},
      {queue + "in_redis", "true", "true", "2", "true or false", ""},
      {queue + "db_path", "/q.db", "\"/q.db\"", "[]", "a list is not allowed", ""},
      {queue + "recover_stale_sec", "60", "60", "-1", "an integer from 0", ""},
      {queue + "visibility_timeout_sec", "60", "60", "-1", "an integer from 0", ""},
      {queue + "busy_timeout_ms", "0", "0", "-1", "an integer from 0", ""},
      {"storage.agfs.cache.state_dir", "/var/x", "\"/var/x\"", "[]", "a list is not allowed", ""},
      {"storage.agfs.cache.shared", "true", "true", "2", "true or false", ""},
      {cache + "coordination.read_lease_ms", "50", "50", "0", "an integer from 1 to 1000 (ms)", ""},
      {cache + "coordination.single_host", "true", "true", "2", "true or false", ""},
      {cache + "coordination.redis.endpoints", "[\"redis://log:1\"]", "[\"redis://log:1\"]", "7", "a list", ""},
  };
  return table;
}

// Returns a minimal configuration that sets the row's key to `value`.
std::string make_document(const Row& row, const std::string& value) {
  const std::string key = row.path.substr(row.path.rfind('.') + 1);
  const std::string mounts_prefix = "storage.agfs.mounts[0].";
  if (const size_t dot = row.path.find('.', mounts_prefix.size());
      row.path.starts_with(mounts_prefix) && dot != std::string::npos) {  // a backend section, such as `sql` of sqlfs
    const std::string kind = row.path.substr(mounts_prefix.size(), dot - mounts_prefix.size());
    std::string out =
        fmt::format("storage:\n  agfs:\n    mounts:\n      - path: /m\n        type: {0}fs\n        {0}:\n", kind);
    out += fmt::format("          {}: {}\n", key, value);
    if (kind == "s3" && key != "bucket") out += "          bucket: b\n";
    const bool is_sqlite = kind != "s3" && key != "backend" && !row.sibling_lines.contains("backend");
    if (is_sqlite && key != "db_path") out += "          db_path: d\n";
    return row.sibling_lines.empty() ? out : out + "          " + row.sibling_lines + "\n";
  }
  if (row.path.starts_with(mounts_prefix)) {
    std::string out = "storage:\n  agfs:\n    mounts:\n      - ";
    const bool local = key == "local_dir" || key == "durability";
    out += fmt::format("{}: {}\n", key, value);
    if (key != "path") out += "        path: /m\n";
    if (key != "type") out += local ? "        type: localfs\n" : "        type: memfs\n";
    if (key == "durability") out += "        local_dir: /srv\n";
    return out;
  }
  std::string out;
  size_t indent = 0;
  size_t from = 0;
  for (size_t dot = row.path.find('.'); dot != std::string::npos; from = dot + 1, dot = row.path.find('.', from)) {
    const std::string part = row.path.substr(from, dot - from);
    out += fmt::format("{}{}:\n", std::string(indent, ' '), part);
    indent += 2;
    if (part == "agfs") out += "    mounts: [{path: /m, type: memfs}]\n";
  }
  out += fmt::format("{}{}: {}\n", std::string(indent, ' '), key, value);
  if (!row.sibling_lines.empty()) out += fmt::format("{}{}\n", std::string(indent, ' '), row.sibling_lines);
  if (!row.path.starts_with("storage.")) out += "storage: {agfs: {mounts: [{path: /m, type: memfs}]}}\n";
  return out;
}

int line_of(const std::string& text, const std::string& needle) {
  const size_t at = text.find(needle);
  return static_cast<int>(std::count(text.begin(), text.begin() + static_cast<long>(at), '\n')) + 1;
}

TEST(ConfigKeys, CoversEveryKey) {
  Config config;
  config.mounts.emplace_back();
  std::set<std::string> known;
  visit_fields(config_section(), &config, "",
               [&](const std::string& path, const Field&, const void*) { known.insert(path); });
  for (const Row& row : rows()) known.erase(row.path);
  // They are copies of the fields of cache.redis.
  std::erase_if(known, [](const std::string& path) { return path.contains(".coordination.redis."); });
  EXPECT_TRUE(known.empty()) << "no row for " << *known.begin();
}

TEST(ConfigKeys, ParsesValidValue) {
  for (const Row& row : rows()) {
    // Not parse_config(): most keys have no effect without further keys, which tests/safety covers.
    Config config;
    ParseReport report{.file = "t.yaml"};
    parse_section(config_section(), parse_document(make_document(row, row.valid_value), report.file).value(), "",
                  &config, report);
    ASSERT_TRUE(report.errors.empty()) << report.errors.front();
    const Result<void> valid = config.validate();
    ASSERT_TRUE(valid) << row.path << ": " << valid.error().message;
    std::string value;
    visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
      if (path == row.path) value = field_value_text(field, owner);
    });
    EXPECT_EQ(value, row.parsed_value) << row.path;
  }
}

TEST(ConfigKeys, RejectsInvalidValueWithLocationAndAllowedValues) {
  for (const Row& row : rows()) {
    const std::string text = make_document(row, row.invalid_value);
    const auto config = parse_config(text, "t.yaml");
    ASSERT_FALSE(config) << row.path;
    EXPECT_EQ(config.error().code, ErrorCode::config);
    const std::string key = row.path.substr(row.path.rfind('.') + 1) + ": ";
    const std::string start = fmt::format("t.yaml:{}: {}: ", line_of(text, key + row.invalid_value), row.path);
    EXPECT_TRUE(config.error().message.starts_with(start)) << config.error().message << "\nexpected " << start;
    EXPECT_NE(config.error().message.find(row.expected_error), std::string::npos)
        << config.error().message << "\nexpected " << row.expected_error;
  }
}

TEST(ConfigKeys, RejectsMisspelledKeyWithSuggestion) {
  for (const Row& row : rows()) {
    Row misspelled = row;
    const std::string key = row.path.substr(row.path.rfind('.') + 1);
    misspelled.path += "x";
    const auto config = parse_config(make_document(misspelled, row.valid_value), "t.yaml");
    ASSERT_FALSE(config) << misspelled.path;
    const std::string start = fmt::format("{}: unknown key", misspelled.path);
    EXPECT_NE(config.error().message.find(start), std::string::npos) << config.error().message;
    if (key.size() > 2) {
      EXPECT_NE(config.error().message.find("did you mean \"" + key + "\"?"), std::string::npos)
          << config.error().message;
    }
  }
}

}  // namespace
}  // namespace ragfs
