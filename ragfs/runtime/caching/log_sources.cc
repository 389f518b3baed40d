#include "ragfs/runtime/caching/log_sources.h"

#include <fmt/format.h>

#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/backends/local/local_identity.h"
#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/base/features.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/coordination/epoch/record_log_source.h"
#include "ragfs/coordination/redis/redis_log.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

constexpr int64_t kLogConnections = 4;

// The log has its own connections, so that its requests never wait behind cached values.
Result<void> add_redis_log([[maybe_unused]] const RedisSection& server, [[maybe_unused]] RecordLogOptions& options) {
  if constexpr (feature::kRedis.built) {
    CacheConfig settings;
    settings.redis = server;
    settings.redis.pool_size = kLogConnections;
    settings.redis.read_from_replica = false;
    auto client = open_shared_redis_client(settings);
    RAGFS_RETURN_IF_ERROR(client);
    options.open_redis = [client = *std::move(client), prefix = server.key_prefix, tree_hash = options.tree.tree_hash](
                             std::string_view id, Deadline deadline) {
      return open_redis_log(client, prefix, tree_hash, id, deadline, with_slack(kRedisLogTimeoutMs));
    };
  }
  return {};
}

}  // namespace

// Another process may mount a parent directory or a shorter S3 prefix, and reach the same files under another identity.
// `enclosing` therefore lists the identities of those larger trees, so that the presence locks detect such a process.
HostTree host_tree_of(const MountConfig& config, const Backend& backend) {
  const std::string& identity = backend.traits().identity;
  // The hash omits the cache's namespace, so that all processes that use a tree share one log, even if their namespaces
  // differ.
  HostTree tree{.tree_hash = hash64(identity), .identity_hash = hash64(identity)};
  std::error_code error;
  if (backend.services().local_root != nullptr) {
    const std::string resolved = std::filesystem::canonical(config.local_dir, error);
    const std::string& directory = tree.directories[tree.identity_hash] = error ? config.local_dir : resolved;
    for (const EnclosingDirectory& outer : enclosing_directories(directory)) {
      tree.enclosing.push_back(hash64(outer.identity));
      if (!outer.path.empty()) tree.directories[tree.enclosing.back()] = outer.path;
    }
    // A process without statx(2) cannot read the directory's birth time, and so computes another identity for the same
    // directory. Add that identity to `enclosing`, so that such a process is detected too.
    if (const std::string alias = identity_without_birth_time(identity); alias != identity) {
      tree.enclosing.push_back(hash64(alias));
      tree.directories[tree.enclosing.back()] = directory;
    }
  }
  // Put the presence locks on the database's directory, not on its file. Closing any descriptor of that file would
  // release SQLite's own POSIX locks.
  if (config.type == "sqlfs" && config.sql.backend == "sqlite") {
    tree.directories[tree.identity_hash] = std::filesystem::canonical(config.sql.db_path, error).parent_path();
  }
  if constexpr (feature::kS3.built) {
    if (!identity.starts_with("s3:")) return tree;
    // Mounts of one S3 prefix with different key encodings have different identities, but must see each other's
    // presence locks. The locks therefore use the hash of the prefix, which is the last one that this loop adds.
    for (const std::string& prefix : s3::storage_prefixes(identity)) tree.enclosing.push_back(hash64(prefix));
    tree.identity_hash = tree.enclosing.back();
    tree.enclosing.pop_back();
  }
  return tree;
}

Result<std::unique_ptr<LogSource>> make_log_source(const MountedTree& tree, const Config& config,
                                                   std::shared_ptr<Log> log) {
  const FileSystemTraits& traits = tree.backend->traits();
  if (traits.process_local || traits.identity.empty()) return nullptr;
  const CacheConfig& cache = config.cache;
  RecordLogOptions options{.store = std::shared_ptr<EpochStore>(tree.backend, tree.backend->services().epoch_store),
                           .tree = host_tree_of(tree.config, *tree.backend),
                           .read_lease_ms = cache.coordination.read_lease_ms,
                           .single_host = cache.coordination.single_host,
                           .is_short_lived = !config.is_long_running};
  options.warn = [log = std::move(log), mount = tree.config.path](std::string_view reason) {
    log->write(LogLevel::warn, fmt::format("action=unannounced_writes mount={} reason={}", log_value(mount),
                                           dump(Json(std::string(reason)))));
  };
  if (options.store == nullptr) {
    return make_host_log_source(std::move(options.tree));
  }
  if (const RedisSection* const server = cache.coordination_redis()) {
    RAGFS_RETURN_IF_ERROR(add_redis_log(*server, options));
  }
  return make_record_log_source(std::move(options));
}

}  // namespace ragfs
