#include "ragfs/providers/redis/redis_provider.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/cluster_router.h"
#include "ragfs/clients/redis/eviction_policy.h"
#include "ragfs/clients/redis/key_slot.h"
#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

constexpr size_t kTrailerBytes = 8;           // the key hash at the end of each stored value
constexpr size_t kArgumentOverheadBytes = 8;  // "$123\r\n" and "\r\n"
constexpr uint32_t kMaxAtomicItems = 8;
constexpr size_t kMaxValueBytes = (512U << 20) - 1024;  // just below the Redis limit for a string
constexpr size_t kSmallLimitBytes = 8U << 20;           // `ragfs doctor` warns about a lower limit for values

constexpr const char* kUnidentifiedEffect =
    "the cache works, but RAGFS uses one connection and cannot check the server's memory limit";

using Trailer = std::array<char, kTrailerBytes>;

// Returns the key's hash in little-endian byte order. This is a stored format (docs/internals/formats.md).
Trailer trailer_of(const CacheKey& key) {
  Trailer out;
  const uint64_t hash = hash64(key.text());
  for (size_t i = 0; i < kTrailerBytes; ++i) out[i] = static_cast<char>(hash >> (8 * i));
  return out;
}

// Returns the text in front of every key: the hash tag and the key prefix.
std::string base_of(const RedisConfig& config) {
  std::string out;
  if (!config.hash_tag.empty()) out = fmt::format("{{{}}}:", config.hash_tag);
  if (!config.key_prefix.empty()) out += config.key_prefix + ":";
  return out;
}

ProviderCapabilities redis_capabilities(const RedisConfig& config) {
  const bool one_slot = config.mode != Mode::cluster || !config.hash_tag.empty();
  return {.native_ttl = true,
          .batch_get = true,
          .batch_put = true,
          .atomic_put = one_slot ? kMaxAtomicItems : 0,
          .max_value_bytes = kMaxValueBytes,
          .max_batch_keys = static_cast<size_t>(config.max_batch_keys)};
}

ProviderCapabilities without_transactions(ProviderCapabilities capabilities) {
  capabilities.atomic_put = 0;
  return capabilities;
}

// Escapes glob characters, which the configured key prefix may contain.
std::string scan_pattern_for_prefix(std::string_view prefix) {
  std::string pattern;
  for (const char c : prefix) {
    if (std::string_view("*?[]\\").contains(c)) pattern += '\\';
    pattern += c;
  }
  pattern += '*';
  return pattern;
}

// Reads the memory and persistence settings of one server, and reports those that do not suit a cache.
void add_setting_warnings(NodePool& pool, ServerUse use, Deadline deadline, std::vector<std::string>& out) {
  const std::string commands = encode_command({"INFO", "memory"}) + encode_command({"INFO", "persistence"}) +
                               encode_command({"CONFIG", "GET", "save"}) + encode_command({"ROLE"});
  auto replies = pool.run(commands, 4, deadline, /*repeatable=*/true);
  if (!replies) return;
  const RespValue& memory = (*replies)[0];
  const RespValue& persistence = (*replies)[1];
  const RespValue& save = (*replies)[2];
  const RespValue& role = (*replies)[3];

  const std::string server = "redis " + pool.name();
  const bool holds_only_cache = use == ServerUse::cache_only;
  if (memory.is_error()) {
    out.push_back(server + " denies INFO: " + kUnidentifiedEffect + "; if you can, allow +info and +role");
    return;
  }
  if (role.is_error()) out.push_back(server + " denies ROLE: RAGFS uses one connection; if you can, allow +role");
  if (info_field(memory.text.view(), "maxmemory") == "0") {
    out.push_back(server + " has no maxmemory: the cache will grow until the host runs out of memory");
  } else if (holds_only_cache && info_field(memory.text.view(), "maxmemory_policy") == "noeviction") {
    out.push_back(server +
                  " has maxmemory-policy noeviction: a full server accepts no new cache entries; use "
                  "allkeys-lfu or allkeys-lru, unless it also holds queues or path locks");
  }

  if (!holds_only_cache) return;  // queues need persistence
  if (info_field(persistence.text.view(), "aof_enabled") == "1") {
    out.push_back(server + " writes an append-only file, which a cache does not need");
  }
  if (save.is_array() && save.items.size() >= 2 && !save.items[1].text.empty()) {
    out.push_back(server + " saves snapshots (save \"" + save.items[1].text.str() + "\"), which a cache does not need");
  }
}

// Records the latency and outcome of one provider call.
class CallTimer {
 public:
  CallTimer(RedisStats& stats, Command command) : stats_(stats), command_(command) {}
  CallTimer(const CallTimer&) = delete;
  CallTimer& operator=(const CallTimer&) = delete;
  template <typename T>
  Result<T> end(Result<T> result) {
    record(result ? nullptr : &result.error());
    return result;
  }
  template <typename T>
  std::vector<Result<T>> end(std::vector<Result<T>> results) {
    const auto failed = std::ranges::find_if(results, [](const Result<T>& entry) { return !entry; });
    record(failed == results.end() ? nullptr : &failed->error());
    return results;
  }

 private:
  void record(const Error* error) { stats_.record_call(command_, Clock::system().monotonic_ns() - start_ns_, error); }
  RedisStats& stats_;
  const Command command_;
  const int64_t start_ns_ = Clock::system().monotonic_ns();
};

}  // namespace

Result<std::unique_ptr<RedisProvider>> RedisProvider::create(RedisConfig config, ServerUse use) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  RAGFS_ASSIGN_OR_RETURN(auto tls, TlsContext::for_endpoints(config));
  return std::unique_ptr<RedisProvider>(new RedisProvider(std::move(config), use, std::move(tls)));
}

RedisProvider::RedisProvider(RedisConfig config, ServerUse use, std::shared_ptr<const TlsContext> tls)
    : context_{.config = std::move(config), .tls = std::move(tls), .stats = {}},
      router_(make_router(context_)),
      executor_(context_, *router_),
      key_base_(base_of(context_.config)),
      capabilities_(redis_capabilities(context_.config)),
      proxy_capabilities_(without_transactions(capabilities_)),
      memory_(context_, *router_, key_base_, use),
      tokens_(random_u64() & ~uint64_t{0xffffffff}) {}  // random high bits keep the tokens of clients distinct

RedisProvider::~RedisProvider() { router_->close(); }

std::string RedisProvider::redis_key(const CacheKey& key) const {
  std::string out;
  out.reserve(key_base_.size() + key.text().size());
  out.append(key_base_).append(key.text());
  return out;
}

uint16_t RedisProvider::slot_of(const CacheKey& key) const {
  if (!router_->clustered()) return 0;
  // With a hash tag, the base alone determines the slot.
  if (!context_.config.hash_tag.empty()) return key_slot(key_base_);
  return key_slot(redis_key(key));
}

void RedisProvider::append_get(std::string& out, const CacheKey& key) const {
  append_command(out, {"GET", redis_key(key)});
}

void RedisProvider::append_set(std::string& out, const CacheKey& key, const ValueParts& value,
                               const PutOptions& options) const {
  const Trailer trailer = trailer_of(key);
  out.reserve(out.size() + value.size() + 256);
  // The "" is a placeholder for the value, which fill_empty_argument() inserts with a single copy.
  if (options.expires()) {
    append_command(out, {"SET", redis_key(key), "", "PX", std::to_string(options.ttl_ms)});
  } else {
    append_command(out, {"SET", redis_key(key), ""});
  }
  fill_empty_argument(out, {value.header, value.payload, {trailer.data(), trailer.size()}});
}

void RedisProvider::append_del(std::string& out, const CacheKey& key) const {
  append_command(out, {"DEL", redis_key(key)});
}

Error RedisProvider::reply_mismatch(std::string_view reason) {
  context_.stats.add(Event::mismatched_replies);
  // Other replies may be out of order too, so no existing connection can be trusted.
  if (auto pools = router_->primaries(Deadline::in_ms(0))) {
    for (const auto& pool : *pools) pool->drop_connections("a reply did not match its request");
  }
  return {ErrorCode::invalid_data, fmt::format("redis: {}", reason)};
}

GetResult RedisProvider::extract_value(const CacheKey& key, const RespValue& reply) {
  if (reply.is_null()) return std::nullopt;
  const Trailer trailer = trailer_of(key);
  const size_t size = reply.text.size();
  if (reply.type != RespType::text || size < kTrailerBytes ||
      std::memcmp(reply.text.data() + size - kTrailerBytes, trailer.data(), kTrailerBytes) != 0) {
    return std::unexpected(reply_mismatch(
        fmt::format("the value returned for {} belongs to another key or was not written by RAGFS", key.text())));
  }
  return reply.text.slice(0, size - kTrailerBytes);
}

GetResult RedisProvider::get(const CacheKey& key, Deadline deadline) {
  CallTimer timer(context_.stats, Command::get);
  if (closed_) return timer.end<std::optional<Bytes>>(closed_error());
  std::string commands;
  commands.reserve(64 + key_base_.size() + key.text().size());
  append_get(commands, key);
  auto replies =
      executor_.run({.slot = slot_of(key), .commands = commands, .repeatable = true, .allow_replica = true}, deadline);
  if (!replies) return timer.end<std::optional<Bytes>>(std::unexpected(std::move(replies.error())));
  return timer.end(extract_value(key, replies->front()));
}

std::string RedisProvider::next_token() {
  return is_behind_proxy() ? "" : fmt::format("ragfs-{:x}", tokens_.fetch_add(1) + 1);
}

Result<void> RedisProvider::validate_put(const CacheKey& key, size_t bytes, Deadline deadline) {
  if (key.text().empty()) return fail(ErrorCode::invalid_argument, "a cache key must not be empty");
  if (bytes > kMaxValueBytes) {
    return fail(ErrorCode::too_large, fmt::format("a value of {} bytes exceeds the Redis size limit", bytes));
  }
  if (bytes + kTrailerBytes <= ValueLimit::kAlwaysAcceptedBytes) return {};  // saves building the key
  return executor_.value_limit().check(redis_key(key), slot_of(key), bytes + kTrailerBytes, deadline);
}

Result<MemoryGuard::Reservation> RedisProvider::admit_put(const CacheKey& key, size_t bytes, Deadline deadline) {
  if (closed_) return closed_error();
  RAGFS_RETURN_IF_ERROR(validate_put(key, bytes, deadline));
  return memory_.reserve(key.text(), slot_of(key), bytes, deadline);
}

size_t RedisProvider::write_suffix_replies() const {
  return context_.config.wait_replicas > 0 || context_.config.wait_aof ? 2 : 1;
}

std::string RedisProvider::write_suffix(std::string_view token) const {
  std::string out;
  const RedisConfig& config = context_.config;
  const std::string replicas = fmt::format("{}", config.wait_replicas);
  const std::string timeout_ms = fmt::format("{}", config.wait_timeout_ms);
  if (config.wait_aof) {
    append_command(out, {"WAITAOF", "1", replicas, timeout_ms});
  } else if (config.wait_replicas > 0) {
    append_command(out, {"WAIT", replicas, timeout_ms});
  }
  out += token.empty() ? encode_command({"PING"}) : encode_command({"PING", token});
  return out;
}

Result<void> RedisProvider::check_write_suffix(std::string_view token, std::span<const RespValue> replies) {
  const RespValue& last = replies.back();
  if (last.is_error()) return std::unexpected(error_of_reply(last.text.view(), "server"));
  if (last.text.view() != (token.empty() ? "PONG" : token)) {
    return std::unexpected(reply_mismatch("the replies to a write belong to another request"));
  }
  return write_suffix_replies() == 1 ? Result<void>{} : check_wait(replies.front());
}

Result<void> RedisProvider::check_wait(const RespValue& wait_reply) const {
  const RedisConfig& config = context_.config;
  if (wait_reply.is_error()) return std::unexpected(error_of_reply(wait_reply.text.view(), "server"));
  int64_t replicas = wait_reply.integer;
  if (config.wait_aof) {
    if (!wait_reply.is_array() || wait_reply.items.size() != 2) {
      return fail(ErrorCode::internal, "redis: unexpected reply to WAITAOF");
    }
    replicas = wait_reply.items[1].integer;
    if (wait_reply.items[0].integer < 1) {
      return fail(
          ErrorCode::unavailable,
          fmt::format("redis: the write did not reach the append-only file within {} ms", config.wait_timeout_ms));
    }
  }
  if (replicas >= config.wait_replicas) return {};
  return fail(ErrorCode::unavailable, fmt::format("redis: {} of {} replicas acknowledged the write within {} ms",
                                                  replicas, config.wait_replicas, config.wait_timeout_ms));
}

Result<std::vector<RespValue>> RedisProvider::write(uint16_t slot, std::string commands, size_t reply_count,
                                                    bool repeatable, Deadline deadline) {
  if (closed_) return closed_error();
  const std::string token = next_token();
  commands += write_suffix(token);
  auto replies = executor_.run({.slot = slot,
                                .commands = commands,
                                .reply_count = reply_count + write_suffix_replies(),
                                .repeatable = repeatable},
                               deadline);
  if (!replies) return replies;
  RAGFS_RETURN_IF_ERROR(check_write_suffix(token, std::span<const RespValue>(*replies).subspan(reply_count)));
  return replies;
}

std::vector<Result<RespValue>> RedisProvider::write_many(Executor::Batch batch, Deadline deadline) {
  const std::string token = next_token();
  const std::string suffix = write_suffix(token);
  batch.suffix = suffix;
  batch.suffix_replies = write_suffix_replies();
  batch.check_suffix = [&](std::span<const RespValue> replies) { return check_write_suffix(token, replies); };
  return executor_.run_many(batch, deadline);
}

Result<void> RedisProvider::check_set_reply(const RespValue& reply) {
  if (reply.is_status("OK")) return {};
  return std::unexpected(reply_mismatch("unexpected reply to SET"));
}

Result<void> RedisProvider::check_del_reply(const RespValue& reply) {
  if (reply.type == RespType::integer) return {};
  return std::unexpected(reply_mismatch("unexpected reply to DEL"));
}

Result<void> RedisProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                Deadline deadline) {
  CallTimer timer(context_.stats, Command::put);
  const auto reservation = admit_put(key, value.size(), deadline);
  if (!reservation) return timer.end(drop_value(reservation));
  std::string commands;
  append_set(commands, key, value, options);
  auto replies = write(slot_of(key), std::move(commands), 1, false, deadline);
  if (!replies) return timer.end<void>(std::unexpected(std::move(replies.error())));
  return timer.end(check_set_reply(replies->front()));
}

Result<void> RedisProvider::erase(const CacheKey& key, Deadline deadline) {
  CallTimer timer(context_.stats, Command::erase);
  std::string commands;
  append_del(commands, key);
  auto replies = write(slot_of(key), std::move(commands), 1, true, deadline);
  if (!replies) return timer.end<void>(std::unexpected(std::move(replies.error())));
  return timer.end(check_del_reply(replies->front()));
}

size_t RedisProvider::mget_batch_size(std::span<const CacheKey> keys) const {
  const auto max_keys = static_cast<size_t>(context_.config.max_batch_keys);
  const auto max_bytes = static_cast<size_t>(context_.config.max_batch_bytes);
  size_t bytes = 0;
  size_t count = 0;
  while (count < keys.size() && count < max_keys && (count == 0 || bytes < max_bytes)) {
    bytes += key_base_.size() + keys[count++].text().size() + kArgumentOverheadBytes;
  }
  return count;
}

std::vector<GetResult> RedisProvider::mget(std::span<const CacheKey> keys, Deadline deadline) {
  std::vector<std::string> names;
  names.reserve(keys.size());
  for (const CacheKey& key : keys) names.push_back(redis_key(key));
  std::vector<std::string_view> argv = {"MGET"};
  argv.insert(argv.end(), names.begin(), names.end());
  std::string commands;
  append_command(commands, argv);
  auto replies = executor_.run({.commands = commands, .repeatable = true, .allow_replica = true}, deadline);
  if (!replies) return std::vector<GetResult>(keys.size(), std::unexpected(replies.error()));
  const std::vector<RespValue>& values = replies->front().items;
  if (values.size() != keys.size()) {
    return std::vector<GetResult>(keys.size(),
                                  std::unexpected(reply_mismatch("MGET returned the wrong number of values")));
  }
  std::vector<GetResult> out;
  out.reserve(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) out.push_back(extract_value(keys[i], values[i]));
  return out;
}

std::vector<GetResult> RedisProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  CallTimer timer(context_.stats, Command::get_many);
  std::vector<GetResult> results;
  if (closed_) return timer.end(std::vector<GetResult>(keys.size(), closed_error()));
  results.reserve(keys.size());
  if (!router_->clustered()) {
    while (results.size() < keys.size()) {
      const auto rest = keys.subspan(results.size());
      for (GetResult& entry : mget(rest.first(mget_batch_size(rest)), deadline)) results.push_back(std::move(entry));
    }
    return timer.end(std::move(results));
  }
  // In a cluster, the keys of an MGET must share a slot, so send one GET per key instead.
  const auto replies = executor_.run_many({.count = keys.size(),
                                           .slot = [&](size_t i) { return slot_of(keys[i]); },
                                           .append = [&](size_t i, std::string& out) { append_get(out, keys[i]); },
                                           .repeatable = true},
                                          deadline);
  for (size_t i = 0; i < keys.size(); ++i) {
    results.push_back(replies[i] ? extract_value(keys[i], *replies[i]) : std::unexpected(replies[i].error()));
  }
  return timer.end(std::move(results));
}

std::vector<Result<void>> RedisProvider::put_many(std::span<const PutItem> items, Deadline deadline) {
  CallTimer timer(context_.stats, Command::put_many);
  if (closed_) return timer.end(std::vector<Result<void>>(items.size(), closed_error()));
  std::vector<Result<void>> results(items.size());
  std::vector<size_t> sent;
  std::vector<Result<MemoryGuard::Reservation>> reservations;
  for (size_t i = 0; i < items.size(); ++i) {
    reservations.push_back(admit_put(items[i].key, items[i].value.size(), deadline));
    results[i] = drop_value(reservations.back());
    if (results[i]) sent.push_back(i);
  }
  const auto item = [&](size_t i) -> const PutItem& { return items[sent[i]]; };
  const auto replies = write_many(
      {.count = sent.size(),
       .slot = [&](size_t i) { return slot_of(item(i).key); },
       .append = [&](size_t i, std::string& out) { append_set(out, item(i).key, item(i).value, item(i).options); }},
      deadline);
  for (size_t i = 0; i < sent.size(); ++i) {
    results[sent[i]] = replies[i] ? check_set_reply(*replies[i]) : std::unexpected(replies[i].error());
  }
  return timer.end(std::move(results));
}

std::vector<Result<void>> RedisProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  CallTimer timer(context_.stats, Command::erase_many);
  if (closed_) return timer.end(std::vector<Result<void>>(keys.size(), closed_error()));
  const auto replies = write_many({.count = keys.size(),
                                   .slot = [&](size_t i) { return slot_of(keys[i]); },
                                   .append = [&](size_t i, std::string& out) { append_del(out, keys[i]); },
                                   .repeatable = true},
                                  deadline);
  std::vector<Result<void>> results;
  results.reserve(keys.size());
  for (const auto& reply : replies) results.push_back(reply ? check_del_reply(*reply) : std::unexpected(reply.error()));
  return timer.end(std::move(results));
}

Result<void> RedisProvider::put_atomic(std::span<const PutItem> items, Deadline deadline) {
  CallTimer timer(context_.stats, Command::put_atomic);
  if (capabilities_.atomic_put == 0) {
    return timer.end<void>(fail(ErrorCode::not_supported, "in a redis cluster put_atomic needs redis.hash_tag"));
  }
  if (items.size() > capabilities_.atomic_put) {
    return timer.end<void>(
        fail(ErrorCode::too_large, fmt::format("{} items exceed the limit of 8 for put_atomic", items.size())));
  }
  if (items.empty()) return timer.end(Result<void>{});
  if (is_behind_proxy()) return timer.end<void>(fail(ErrorCode::not_supported, "a redis proxy has no transactions"));
  size_t total_bytes = 0;  // the server buffers the whole transaction
  for (const PutItem& item : items) {
    total_bytes += item.value.size();
    if (auto fits = validate_put(item.key, total_bytes, deadline); !fits) return timer.end(std::move(fits));
  }
  const auto reservation = admit_put(items[0].key, total_bytes, deadline);
  if (!reservation) return timer.end(drop_value(reservation));
  std::string commands = encode_command({"MULTI"});
  for (const PutItem& item : items) append_set(commands, item.key, item.value, item.options);
  append_command(commands, {"EXEC"});
  // MULTI, each SET and EXEC have one reply each. The reply to EXEC contains the results of the SET commands.
  auto replies = write(slot_of(items[0].key), std::move(commands), items.size() + 2, false, deadline);
  if (!replies) return timer.end<void>(std::unexpected(std::move(replies.error())));
  const RespValue& executed = (*replies)[items.size() + 1];
  if (!executed.is_array() || executed.items.size() != items.size()) {
    return timer.end<void>(std::unexpected(reply_mismatch("EXEC returned the wrong number of results")));
  }
  for (const RespValue& entry : executed.items) {
    if (entry.is_error()) return timer.end<void>(std::unexpected(error_of_reply(entry.text.view(), "server")));
  }
  return timer.end(Result<void>{});
}

Result<std::vector<RespValue>> RedisProvider::run_repeatable(NodePool& pool, std::string_view commands,
                                                             size_t reply_count, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(std::vector<RespValue> replies,
                         pool.run(commands, reply_count, deadline, /*repeatable=*/true));
  const auto error = std::ranges::find_if(replies, [](const RespValue& entry) { return entry.is_error(); });
  if (error != replies.end()) return std::unexpected(executor_.handle_error_reply(pool, *error));
  return replies;
}

Result<uint64_t> RedisProvider::unlink_keys(NodePool& pool, std::span<const RespValue> keys, Deadline deadline) {
  if (keys.empty()) return 0;  // a page of SCAN may have no match
  std::string commands;
  // One command per key, because the keys may be in different cluster slots.
  for (const RespValue& key : keys) append_command(commands, {"UNLINK", key.text.view()});
  RAGFS_ASSIGN_OR_RETURN(const auto replies, run_repeatable(pool, commands, keys.size(), deadline));
  return static_cast<uint64_t>(
      std::ranges::count_if(replies, [](const RespValue& reply) { return reply.integer > 0; }));
}

Result<uint64_t> RedisProvider::purge(NodePool& pool, std::string_view prefix, Deadline deadline) {
  const std::string pattern = scan_pattern_for_prefix(key_base_ + std::string(prefix));
  uint64_t erased = 0;
  std::string cursor = "0";
  do {
    if (deadline.expired()) return fail(ErrorCode::timeout, pool.name() + ": timed out while scanning keys");
    const std::string scan = encode_command({"SCAN", cursor, "MATCH", pattern, "COUNT", "1000"});
    RAGFS_ASSIGN_OR_RETURN(const auto pages, run_repeatable(pool, scan, 1, deadline));
    const RespValue& page = pages.front();
    if (!page.is_array() || page.items.size() != 2 || !page.items[1].is_array()) {
      return std::unexpected(reply_mismatch("unexpected reply to SCAN"));
    }
    cursor = std::string(page.items[0].text.view());
    RAGFS_ASSIGN_OR_RETURN(const uint64_t unlinked, unlink_keys(pool, page.items[1].items, deadline));
    erased += unlinked;
  } while (cursor != "0");
  return erased;
}

Result<uint64_t> RedisProvider::erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) {
  CallTimer timer(context_.stats, Command::purge);
  if (closed_) return timer.end<uint64_t>(closed_error());
  const auto pools = router_->primaries(deadline);
  if (!pools) return timer.end<uint64_t>(std::unexpected(pools.error()));
  uint64_t erased = 0;
  for (const auto& pool : *pools) {
    for (const std::string& prefix : prefixes) {
      const auto count = purge(*pool, prefix, deadline);
      if (!count && is_behind_proxy()) {
        return timer.end<uint64_t>(fail(
            ErrorCode::not_supported,
            count.error().message + " (a purge needs SCAN, which most proxies lack; connect to the server directly)"));
      }
      if (!count) return timer.end<uint64_t>(std::unexpected(count.error()));
      erased += *count;
    }
  }
  return timer.end(Result<uint64_t>(erased));
}

Result<void> RedisProvider::health(Deadline deadline) {
  CallTimer timer(context_.stats, Command::health);
  if (closed_) return timer.end<void>(closed_error());
  return timer.end(executor_.ping_all(deadline));
}

std::vector<std::string> RedisProvider::warnings(Deadline deadline) {
  std::vector<std::string> out;
  auto pools = router_->primaries(deadline);
  if (!pools) return out;
  for (const auto& pool : *pools) {
    const std::string server = "redis " + pool->name();
    const ServerUse use = memory_.detect_use(*pool, deadline);
    if (use != ServerUse::cache_only) {
      if (auto warning = eviction_warning(context_, *pool, deadline)) out.push_back(*std::move(warning));
    }
    if (is_behind_proxy()) {
      out.push_back(fmt::format("{} lacks INFO or ROLE, as proxies and some managed services do: {}; see {}", server,
                                kUnidentifiedEffect, "docs/guides/redis.md"));
      continue;
    }
    const auto limit = executor_.value_limit().configured_limit(*pool, deadline).value_or(std::nullopt);
    if (limit && limit->max_bytes < kSmallLimitBytes) {
      out.push_back(
          fmt::format("{} has a {}: files over {} bytes are not cached", server, limit->setting, limit->max_bytes));
    }
    add_setting_warnings(*pool, use, deadline, out);
  }
  return out;
}

std::vector<ProviderMetric> RedisProvider::metrics() const {
  std::vector<ProviderMetric> out = context_.stats.snapshot();
  size_t connections = 0;
  size_t in_flight = 0;
  if (auto pools = router_->primaries(Deadline::in_ms(0))) {
    for (const auto& pool : *pools) {
      connections += pool->connections();
      in_flight += pool->load();
    }
  }
  out.push_back({"connections", static_cast<double>(connections)});
  out.push_back({"calls_in_flight", static_cast<double>(in_flight)});
  return out;
}

Result<void> RedisProvider::close(Deadline) {
  if (!closed_.exchange(true)) router_->close();
  return {};
}

}  // namespace ragfs::redis
