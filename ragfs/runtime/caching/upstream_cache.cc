#include "ragfs/runtime/caching/upstream_cache.h"

#include <fmt/format.h>

#include <array>
#include <bit>
#include <cerrno>
#include <utility>
#include <vector>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/features.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/clients/dynamic/provider_library.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {
namespace {

constexpr const char* kRootGenerationKey = ":ov:cache:v1:subtree:af63a24c860189fe";  // ends in the FNV-1a hash of "/"

constexpr int64_t kUpstreamTimeoutMs = 2'000;
constexpr int64_t kUpstreamMutationTimeoutMs = 500;
constexpr int64_t kUpstreamFailingTimeoutMs = 20;  // upstream's own default
constexpr int64_t kUpstreamRetryMs = 200;
// Upstream reads a file first and the generation afterwards. If our mutation happens between these two reads, upstream
// stores the previous content under our new generation. A second invalidation, this long after the last mutation, makes
// such an entry invalid.
constexpr int64_t kUpstreamRepeatMs = 1'000;

// An invalidation sets a random generation. Deleting the key would not be enough, because a running upstream restores
// the value that it last saw.
std::string random_generation() {
  const auto bytes = std::bit_cast<std::array<char, sizeof(uint64_t)>>(random_u64());
  return {bytes.begin(), bytes.end()};
}

Result<void> set_redis_generation([[maybe_unused]] redis::RedisClient& client, [[maybe_unused]] const std::string& key,
                                  [[maybe_unused]] Deadline deadline) {
  if constexpr (feature::kRedis.built) {
    // Never resend a value; each attempt uses a new one. A resent value could arrive after another mutation has
    // replaced it, and would make the entries of that generation valid again.
    Result<void> set = drop_value(client.call({"SET", key, random_generation()}, redis::Repeat::no, deadline));
    if (set || deadline.expired()) return set;
    // Try again with a script. Unlike a plain SET, a script that starts with a delete also works when the server has
    // reached `maxmemory`.
    const redis::RedisScript replace("redis.call('DEL', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])");
    if (client.run(replace, std::array{key}, std::array{random_generation()}, redis::Repeat::no, deadline)) return {};
    return set;
  }
  return feature::kRedis.missing();
}

// KEYS: the indexes. Deletes a bounded number of the entries that they name, and returns how many remain. The index and
// its entries have the same hash tag, so they are in one slot of a cluster.
constexpr std::string_view kDeleteIndexedScript = R"(
local remaining = 0
for _, index in ipairs(KEYS) do
  local entries = redis.call('ZRANGE', index, 0, 999)
  if #entries > 0 then
    redis.call('UNLINK', unpack(entries))
    redis.call('ZREM', index, unpack(entries))
    remaining = remaining + redis.call('ZCARD', index)
  end
end
return remaining)";

// Calls `run_script`, which runs kDeleteIndexedScript, until the indexes are empty.
Result<void> delete_indexed_entries(Deadline deadline, const auto& run_script) {
  do {
    RAGFS_ASSIGN_OR_RETURN(const redis::RespValue remaining, run_script());
    if (remaining.integer == 0) return {};
  } while (!deadline.expired());
  return fail(ErrorCode::timeout, "the cache of OpenViking's own module still has entries to delete");
}

Result<void> delete_redis_entries([[maybe_unused]] redis::RedisClient& client,
                                  [[maybe_unused]] const std::vector<std::string>& indexes,
                                  [[maybe_unused]] Deadline deadline) {
  if constexpr (feature::kRedis.built) {
    redis::Words exists = {"EXISTS"};
    exists.insert(exists.end(), indexes.begin(), indexes.end());
    const Result<redis::RespValue> found = client.call(exists, redis::Repeat::yes, deadline);
    // Upstream connects as the same user, so it has no such cache if the ACL denies these keys.
    if (!found && found.error().sys_errno == EACCES) return {};
    if (!found || found->integer == 0) return drop_value(found);
    const redis::RedisScript script(kDeleteIndexedScript);
    return delete_indexed_entries(deadline,
                                  [&] { return client.run(script, indexes, {}, redis::Repeat::yes, deadline); });
  }
  return feature::kRedis.missing();
}

class UpstreamInvalidatingFileSystem final : public ForwardingFileSystem<UpstreamInvalidatingFileSystem> {
 public:
  UpstreamInvalidatingFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<UpstreamCache> upstream)
      : ForwardingFileSystem(std::move(inner)), upstream_(std::move(upstream)) {}

  // Skips the invalidation if the directory already exists, because OpenViking calls mkdir() for existing directories
  // very often.
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    FlaggedResult<void> made = inner_->mkdir(ctx, path, mode, hints);
    if (made || made.error().code != ErrorCode::already_exists) upstream_->invalidate_after_mutation();
    return made;
  }

 private:
  friend ForwardingFileSystem;

  auto forward(Operation operation, const Context&, const auto& call) {
    auto result = call(*inner_);
    if (is_mutation(operation)) upstream_->invalidate_after_mutation();
    return result;
  }

  const std::shared_ptr<UpstreamCache> upstream_;
};

}  // namespace

Result<std::shared_ptr<UpstreamCache>> UpstreamCache::create(const CacheConfig& provider, std::shared_ptr<Log> log) {
  Result<std::shared_ptr<redis::RedisClient>> client;
  if (provider_descriptor(provider.provider).uses_redis_server) client = open_shared_redis_client(provider);
  RAGFS_RETURN_IF_ERROR(client);
  return std::unique_ptr<UpstreamCache>(new UpstreamCache(provider, *std::move(client), std::move(log)));
}

UpstreamCache::UpstreamCache(CacheConfig provider, std::shared_ptr<redis::RedisClient> redis, std::shared_ptr<Log> log)
    : provider_(std::move(provider)),
      key_(provider_.name_space + kRootGenerationKey),
      // OpenViking 0.5.4 to 0.5.8 use the first index, and later releases the second.
      indexes_{fmt::format("{{{}}}:ov:cacheidx:v1", provider_.name_space),
               fmt::format("{{{}}}:ov:cacheidx:v2", provider_.name_space)},
      redis_(std::move(redis)),
      log_(std::move(log)),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS { abandon(&library_, &state_, &repeat_at_); }) {}

UpstreamCache::State UpstreamCache::state() const {
  const ForkSafeLock lock(mutex_);
  return state_;
}

std::shared_ptr<dynamic::ProviderLibrary> UpstreamCache::library() const {
  const ForkSafeLock lock(mutex_);
  return library_;
}

Result<void> UpstreamCache::open_library() {
  if (redis_ != nullptr || library() != nullptr) return {};
  RAGFS_ASSIGN_OR_RETURN(auto opened,
                         dynamic::ProviderLibrary::open(provider_.dynamic.library, provider_.dynamic.given_params));
  const ForkSafeLock lock(mutex_);
  if (library_ == nullptr) library_ = std::move(opened);
  return {};
}

Result<void> UpstreamCache::invalidate_entries(Deadline deadline) {
  if (redis_ != nullptr) {
    RAGFS_RETURN_IF_ERROR(set_redis_generation(*redis_, key_, deadline));
    return delete_redis_entries(*redis_, indexes_, deadline);
  }
  const std::shared_ptr<dynamic::ProviderLibrary> opened = library();
  if (opened == nullptr) return fail(ErrorCode::unavailable, provider_.dynamic.library + " has not been opened");
  // Upstream's older cache needs values and its newer one needs scripts, so a library without them holds no entries.
  if (opened->supports_values()) RAGFS_RETURN_IF_ERROR(opened->set(key_, random_generation(), deadline));
  if (!opened->supports_scripts()) return {};
  const Result<void> deleted = delete_indexed_entries(deadline, [&] {
    return opened->run_script("ragfs.delete_indexed", std::string(kDeleteIndexedScript), indexes_, {}, deadline);
  });
  return !deleted && deleted.error().code == ErrorCode::not_supported ? Result<void>() : deleted;
}

void UpstreamCache::record_result(const Result<void>& result) {
  {
    const ForkSafeLock lock(mutex_);
    if (result.has_value() == (state_ == State::healthy)) return;
    state_ = result ? State::healthy : State::failing;
  }
  if (result) return log_->write_rate_limited(LogLevel::info, "action=upstream_invalidation_resumed");
  (void)task_.wake_at(Deadline::in_ms(kUpstreamRetryMs));
  log_->write_rate_limited(
      LogLevel::warn,
      fmt::format("action=upstream_invalidation_failed error={} reason=\"OpenViking's own module may serve stale files "
                  "from its cache; retrying in the background. Repair the cache provider before that module runs\"",
                  log_value(result.error().text())));
}

Result<void> UpstreamCache::invalidate() {
  Result<void> done = open_library();
  if (done) done = invalidate_entries(Deadline::in_ms(with_slack(kUpstreamTimeoutMs)));
  if (!task_.stopping()) record_result(done);
  return done;
}

Result<void> UpstreamCache::invalidate_within(int64_t timeout_ms) {
  const Deadline deadline = Deadline::in_ms(timeout_ms);
  // This scope limits the time that open_library() may take.
  const InterruptScope limit([deadline] { return deadline.expired(); });
  Result<void> done = open_library();
  if (done) done = invalidate_entries(deadline);
  record_result(done);
  return done;
}

void UpstreamCache::invalidate_after_mutation() {
  if (state() == State::healthy) {
    (void)invalidate_within(with_slack(kUpstreamMutationTimeoutMs));
  } else {
    // Ignore a failure, because the invalidation is repeated in the background.
    (void)invalidate_entries(Deadline::in_ms(kUpstreamFailingTimeoutMs));
  }
  const Deadline repeat_at = Deadline::in_ms(kUpstreamRepeatMs);
  {
    const ForkSafeLock lock(mutex_);
    repeat_at_ = repeat_at;
  }
  (void)task_.wake_at(repeat_at);
}

Deadline UpstreamCache::run_in_background() {
  const Deadline start = Deadline::in_ms(0);
  {
    const ForkSafeLock lock(mutex_);
    if (state_ == State::healthy && !repeat_at_.expired()) return repeat_at_;
  }
  if (!invalidate()) return Deadline::in_ms(kUpstreamRetryMs);
  const ForkSafeLock lock(mutex_);
  if (repeat_at_.at_monotonic_ns() <= start.at_monotonic_ns()) repeat_at_ = Deadline::never();
  return repeat_at_;
}

void UpstreamCache::finish() {
  {
    const ForkSafeLock lock(mutex_);
    if (repeat_at_.is_never() || state_ == State::reported) return;
    repeat_at_ = Deadline::never();
  }
  if (invalidate_within(with_slack(kUpstreamMutationTimeoutMs))) return;
  log_->write(LogLevel::error,
              "action=upstream_invalidation_abandoned reason=\"the cache of OpenViking's own module may hold stale "
              "files. Run `ragfs --config ov.conf cache flush` before that module runs\"");
  const ForkSafeLock lock(mutex_);
  state_ = State::reported;
}

std::shared_ptr<FileSystem> with_upstream_invalidation(std::shared_ptr<FileSystem> files,
                                                       std::shared_ptr<UpstreamCache> upstream) {
  return std::make_shared<UpstreamInvalidatingFileSystem>(std::move(files), std::move(upstream));
}

}  // namespace ragfs
