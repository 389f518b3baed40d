// Lists the locks in Redis, without changing any.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/locks/redis/redis_lock_store.h"

namespace ragfs {
namespace {

// Returns one page of SCAN. It is a script so that a cluster routes it to the node of KEYS[1], which has all hashes.
// ARGV: cursor, pattern.
constexpr std::string_view kScanHashesScript = "return redis.call('SCAN', ARGV[1], 'MATCH', ARGV[2], 'COUNT', 1000)";
// Returns the server's time in milliseconds, and the paths and tokens of the hash KEYS[1].
constexpr std::string_view kReadHashScript = R"lua(
local time = redis.call('TIME')
return {time[1] * 1000 + math.floor(time[2] / 1000), redis.call('HGETALL', KEYS[1])}
)lua";

Result<void> check_listing_reply(const redis::RespValue& reply) {
  if (reply.items.size() == 2 && reply.items[1].is_array()) return {};
  return fail(ErrorCode::internal, "lock I/O error: unexpected reply from Redis");
}

std::string literal_key_pattern(std::string_view text) {
  std::string pattern;
  for (const char c : text) {
    if (std::string_view("\\*?[]").contains(c)) pattern += '\\';
    pattern += c;
  }
  return pattern;
}

}  // namespace

Result<std::vector<ListedLock>> RedisLockStore::list(const Context& ctx, PathView path,
                                                     const LockListingProgress& on_progress) {
  const auto call = [&](const redis::RedisScript& script, const std::string& key,
                        const std::vector<std::string>& arguments) -> Result<redis::RespValue> {
    constexpr int64_t kCallTimeoutMs = 10'000;
    if (ctx.should_stop()) return fail(ErrorCode::timeout, "the search for locks in Redis did not finish");
    const Deadline deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kCallTimeoutMs));
    RAGFS_ASSIGN_OR_RETURN(auto reply, redis_->run(script, {&key, 1}, arguments, redis::Repeat::yes, deadline));
    RAGFS_RETURN_IF_ERROR(check_listing_reply(reply));
    on_progress();
    return reply;
  };

  std::set<std::string> keys = {key_of("/"), key_of(path.text())};
  if (path.is_root() || path.text() == "/local") {  // each account has its own hash
    const redis::RedisScript scan(kScanHashesScript);
    const std::string pattern = fmt::format("{{{}}}:ov:pathlock:scope:*:tokens", literal_key_pattern(service_name_));
    std::string cursor = "0";
    do {
      RAGFS_ASSIGN_OR_RETURN(const redis::RespValue page, call(scan, key_of("/"), {cursor, pattern}));
      for (const redis::RespValue& key : page.items[1].items) keys.insert(key.text.str());
      cursor = page.items[0].text.str();
    } while (cursor != "0");
  }

  std::vector<ListedLock> locks;
  const redis::RedisScript read(kReadHashScript);
  for (const std::string& key : keys) {
    RAGFS_ASSIGN_OR_RETURN(const redis::RespValue reply, call(read, key, {}));
    const std::vector<redis::RespValue>& fields = reply.items[1].items;
    for (size_t i = 0; i + 1 < fields.size(); i += 2) {
      // A malformed token conflicts like a tree lock, and never becomes stale.
      ListedLock lock{.path = fields[i].text.str(), .tree = true};
      if (const Result<LockTokens> tokens = parse_lock_tokens(fields[i + 1].text.view())) {
        const int64_t now_ms = reply.items[0].integer;
        const LockToken token = combined_token(*tokens, (now_ms - expire_ms_) * kNsPerMs);
        lock.tree = token.tree;
        lock.owner = token.owner_id();
        lock.holders = holder_ids(*tokens);
        lock.since_renewal_ms = std::max<int64_t>(now_ms - token.time_ns / kNsPerMs, 0);
        lock.is_stale = *lock.since_renewal_ms > expire_ms_;
      }
      if (lock.concerns(path)) locks.push_back(std::move(lock));
    }
  }
  return locks;
}

}  // namespace ragfs
