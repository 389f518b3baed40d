#include "ragfs/locks/redis/redis_lock_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

using redis::RespValue;

// The timeout of a Redis call for path locks. It is longer than that of a cache lookup, because a failed lookup can
// fall back to the backend, whereas a lock has no fallback.
constexpr int64_t kTimeoutMs = 2'000;
constexpr size_t kMaxRenewalBatch = 512;

// In the Lua scripts below, `holder` is the owner field of a token, including the suffix of a process that has taken
// the token over. A token from before the time `oldest` is stale. Every write extends the lifetime of the Redis hash
// that holds the token to twice a token's lifetime, so Redis deletes only hashes that are no longer used.

// KEYS: the global hash, then one per request. ARGV: owner, expiry in ms, mode, then path and kind of each request.
// Returns the number of stale tokens removed, followed by the path and token of a conflict if there is one, or by the
// time of the new tokens in microseconds.
// The loop after the functions looks for a conflict at each path, above it and, for a tree lock, below it. A malformed
// token is a conflict and is never removed. The last loop writes the tokens; an existing token keeps its suffix and
// kind T.
// renewals_of() reads a token of either format (lock_token.h). It returns the time of the last renewal by any holder,
// and that by a holder of a tree lock.
// tokens_below() reads each hash once for all tree locks, because Redis serves no other client while a script runs.
// Every mode reports conflicts:
// - "acquire" removes the stale tokens that would conflict, and takes the locks if no conflict remains;
// - "check" removes these stale tokens too, but takes no lock;
// - "query" changes nothing and ignores stale tokens;
// - "query_all" changes nothing and reports stale tokens as conflicts.
constexpr std::string_view kAcquireScript = R"lua(
local owner, expire_ms = ARGV[1], tonumber(ARGV[2])
local time = redis.call('TIME')
local oldest = time[1] + time[2] / 1e6 - expire_ms / 1000
local removed = 0
local function renewals_of(token)
  local holders = string.match(token, '^v2|[^|]+|(.+)$')
  if not holders then
    local ns, kind = string.match(token, '^.*:(%d+):([ET])$')
    return ns and ns / 1e9, kind == 'T' and ns / 1e9
  end
  local any, tree
  for holder in string.gmatch(holders .. ',', '([^,]*),') do
    local kind, ns = string.match(holder, '^[^:]+:([ET]):(%d+)$')
    if not kind then return nil end
    any = math.max(any or 0, ns / 1e9)
    if kind == 'T' then tree = math.max(tree or 0, ns / 1e9) end
  end
  return any, tree
end
local function held_by_another(key, path, token, trees_only)
  if not token then return false end
  local any, tree = renewals_of(token)
  if not any then return true end
  local holder = string.match(token, '^(.*):%d+:[ET]$')
  if (holder and string.match(holder, '^[^~]*') == owner) or (trees_only and not tree) then return false end
  if ARGV[3] == 'query_all' then return true end
  if any < oldest and ARGV[3] ~= 'query' then removed = removed + redis.call('HDEL', key, path) end
  return (trees_only and tree or any) >= oldest
end
local below, scanned = {}, {}
for i = 2, #KEYS do
  below[KEYS[i]] = below[KEYS[i]] or {}
  if ARGV[2 * i + 1] == 'T' then below[KEYS[i]][ARGV[2 * i]] = {} end
end
local function tokens_below(key, path)
  if not scanned[key] then
    scanned[key] = true
    local all = redis.call('HGETALL', key)
    for j = 1, #all, 2 do
      for slash in string.gmatch(all[j], '()/') do
        local tokens = below[key][string.sub(all[j], 1, slash - 1)]
        if tokens then tokens[#tokens + 1] = {all[j], all[j + 1]} end
      end
    end
  end
  return below[key][path]
end
for i = 2, #KEYS do
  local key, path, kind = KEYS[i], ARGV[2 * i], ARGV[2 * i + 1]
  local token = redis.call('HGET', key, path)
  if held_by_another(key, path, token, false) then return {removed, path, token} end
  local above = path
  while above ~= '/' do
    above = string.match(above, '^(.+)/[^/]*$') or '/'
    for _, at in ipairs({key, KEYS[1]}) do
      token = redis.call('HGET', at, above)
      if held_by_another(at, above, token, true) then return {removed, above, token} end
    end
  end
  if kind == 'T' then
    for _, entry in ipairs(tokens_below(key, path)) do
      if held_by_another(key, entry[1], entry[2], false) then return {removed, entry[1], entry[2]} end
    end
  end
end
if ARGV[3] ~= 'acquire' then return {removed} end
for i = 2, #KEYS do
  local key, path, kind = KEYS[i], ARGV[2 * i], ARGV[2 * i + 1]
  local own = redis.call('HGET', key, path)
  if own and string.sub(own, -1) == 'T' then kind = 'T' end
  local holder = string.match(own or '', '^(.*):%d+:[ET]$') or owner
  redis.call('HSET', key, path, string.format('%s:%s%06d000:%s', holder, time[1], time[2], kind))
  if redis.call('PTTL', key) < 2 * expire_ms then redis.call('PEXPIRE', key, 2 * expire_ms) end
end
return {removed, time[1] * 1e6 + time[2]}
)lua";

// Removes the owner's tokens, except those that another RedisLockStore has taken over.
// KEYS: one hash per path. ARGV: owner, the suffix with which we mark the tokens that we take over, minimum age in ms,
// the paths, then a time in microseconds.
// Tokens written after that time are kept, because this may be a delayed copy of a request, and the owner may have
// acquired them again. Returns the time of the newest such token, or 0.
constexpr std::string_view kDropScript = R"lua(
local time = redis.call('TIME')
local youngest = time[1] + time[2] / 1e6 - ARGV[3] / 1000
local newest = 0
for i = 1, #KEYS do
  local token = redis.call('HGET', KEYS[i], ARGV[i + 3])
  local holder, ns = string.match(token or '', '^(.*):(%d+):[ET]$')
  local ours = holder == ARGV[1] or holder == ARGV[1] .. ARGV[2]
  if ours and (ARGV[3] == '0' or ns / 1e9 <= youngest) then
    local us = tonumber(string.sub(ns, 1, -4)) or 0
    if us <= tonumber(ARGV[#ARGV]) then redis.call('HDEL', KEYS[i], ARGV[i + 3]) else newest = math.max(newest, us) end
  end
end
return newest
)lua";

// Takes over (adopts) the tokens of a handed-off lock set, by appending our suffix to their owner.
// KEYS: one hash per path. ARGV: owner, owner with our suffix, expiry in ms, the paths, a holder that has exited or "",
// then the mode: "adopt", or "query" to change nothing.
// Returns each token's kind (E for the path alone, T for its subtree), or nothing if a token is missing. If another
// RedisLockStore has adopted a token that is not stale, returns that token's holder as a string.
constexpr std::string_view kAdoptScript = R"lua(
local time = redis.call('TIME')
local oldest = time[1] + time[2] / 1e6 - ARGV[3] / 1000
local kinds = {}
for i = 1, #KEYS do
  local holder, ns, kind = string.match(redis.call('HGET', KEYS[i], ARGV[i + 3]) or '', '^(.*):(%d+):([ET])$')
  if not holder or holder == '' then return {} end
  local is_offered = holder == ARGV[1] or holder == ARGV[2] or holder == ARGV[#ARGV - 1]
  local has_expired = ns / 1e9 < oldest and string.match(holder, '^[^~]*') == ARGV[1]
  if not is_offered and not has_expired then return holder end
  kinds[i] = kind
end
if ARGV[#ARGV] == 'query' then return kinds end
for i = 1, #KEYS do
  redis.call('HSET', KEYS[i], ARGV[i + 3], string.format('%s:%s%06d000:%s', ARGV[2], time[1], time[2], kinds[i]))
  if redis.call('PTTL', KEYS[i]) < 2 * ARGV[3] then redis.call('PEXPIRE', KEYS[i], 2 * ARGV[3]) end
end
return kinds
)lua";

// Renews tokens. The suffix after a token's owner ID names the RedisLockStore that has taken the token over.
// KEYS: one hash per token. ARGV: expiry in ms, our suffix, mode, then for each token its path, its owner and its
// expected value ("" = any token of the owner). Mode "park" removes our suffix, which offers the token to other
// processes. "resume" adds the suffix, and "renew" leaves it as it is.
// A token with our suffix is always ours. A token without a suffix may have been taken over by OpenViking's own module,
// or taken over and offered again by another process, so it must also equal the expected value if one is given.
// Returns two values per token: the new token ("" = lost), and 1 if the old one was stale.
constexpr std::string_view kRenewScript = R"lua(
local time = redis.call('TIME')
local oldest = time[1] + time[2] / 1e6 - ARGV[1] / 1000
local results = {}
for i = 1, #KEYS do
  local path, owner, expected = ARGV[3 * i + 1], ARGV[3 * i + 2], ARGV[3 * i + 3]
  local token = redis.call('HGET', KEYS[i], path) or ''
  local holder, ns, kind = string.match(token, '^(.*):(%d+):([ET])$')
  results[2 * i - 1], results[2 * i] = '', 0
  if holder == owner .. ARGV[2] or (holder == owner and (expected == '' or expected == token)) then
    if ARGV[3] == 'park' then holder = owner elseif ARGV[3] == 'resume' then holder = owner .. ARGV[2] end
    results[2 * i - 1] = string.format('%s:%s%06d000:%s', holder, time[1], time[2], kind)
    results[2 * i] = ns / 1e9 < oldest and 1 or 0
    redis.call('HSET', KEYS[i], path, results[2 * i - 1])
    if redis.call('PTTL', KEYS[i]) < 2 * ARGV[1] then redis.call('PEXPIRE', KEYS[i], 2 * ARGV[1]) end
  end
end
return results
)lua";

constexpr std::string_view kAccountsPrefix = "/local/";

bool spans_hashes(const LockRequest& request) {
  return request.tree && (request.path == "/" || request.path == "/local");
}

std::vector<std::string> paths_of(const std::vector<LockRequest>& requests) {
  std::vector<std::string> paths;
  for (const LockRequest& request : requests) paths.push_back(request.path);
  return paths;
}

std::unexpected<Error> unexpected_lock_reply() {
  return fail(ErrorCode::internal, "lock I/O error: unexpected reply from Redis");
}

LockConflict conflict_in(const RespValue& reply) {
  const auto token = parse_lock_token(reply.items[2].text.view());
  if (!token) return {.lock_path = reply.items[1].text.str()};
  return {.lock_path = reply.items[1].text.str(),
          .owner = std::string(token->owner_id()),
          .tree = token->tree,
          .renewed_ns = token->time_ns,
          .is_running = state_of_adopter(token->suffix()) == HolderState::running};
}

bool has_exited_adopter(std::string_view holder, std::string_view owner) {
  return holder.starts_with(owner) && state_of_adopter(holder.substr(owner.size())) == HolderState::exited;
}

}  // namespace

RedisLockStore::RedisLockStore(std::shared_ptr<redis::RedisClient> redis, std::string service_name, int64_t expire_ms)
    : redis_(std::move(redis)),
      service_name_(std::move(service_name)),
      expire_ms_(expire_ms),
      acquire_(kAcquireScript),
      drop_(kDropScript),
      adopt_(kAdoptScript),
      renew_(kRenewScript) {}

std::string RedisLockStore::key_of(std::string_view path) const {
  std::string scope = "global";
  if (path.starts_with(kAccountsPrefix) && path.size() > kAccountsPrefix.size()) {
    const std::string_view account =
        path.substr(kAccountsPrefix.size(), path.find('/', kAccountsPrefix.size()) - kAccountsPrefix.size());
    scope = account == "_system" ? "scope:_system" : fmt::format("scope:account:{}", account);
  }
  return fmt::format("{{{}}}:ov:pathlock:{}:tokens", service_name_, scope);
}

Result<RespValue> RedisLockStore::run(const redis::RedisScript& script, const std::vector<std::string>& paths,
                                      std::vector<std::string> arguments) {
  std::vector<std::string> keys;
  for (const std::string& path : paths) keys.push_back(key_of(path));
  auto reply = redis_->run(script, keys, arguments, redis::Repeat::yes, Deadline::in_ms(with_slack(kTimeoutMs)));
  if (reply) return reply;
  return fail(ErrorCode::internal, "lock I/O error: Redis PathLock operation failed: " + reply.error().text());
}

LockOutcome RedisLockStore::run_acquire(const Requests& requests, const std::string& owner, std::string_view mode) {
  std::vector<std::string> paths = {"/"};
  std::vector<std::string> arguments = {owner, std::to_string(expire_ms_), std::string(mode)};
  for (const LockRequest& request : requests) {
    paths.push_back(request.path);
    arguments.insert(arguments.end(), {request.path, request.tree ? "T" : "E"});
  }
  RAGFS_ASSIGN_OR_RETURN(const auto reply, run(acquire_, paths, std::move(arguments)));
  if (!reply.is_array() || reply.items.empty()) return unexpected_lock_reply();
  stale_removed_ += static_cast<uint64_t>(reply.items[0].integer);
  if (reply.items.size() == 2) server_time_us_ = reply.items[1].integer;
  if (reply.items.size() < 3) return std::optional<LockConflict>();
  return std::optional(conflict_in(reply));
}

LockOutcome RedisLockStore::acquire(const Requests& requests, const std::string& owner) {
  if (std::ranges::any_of(requests, spans_hashes)) {
    return fail(ErrorCode::invalid_argument,
                "a tree lock in Redis must be below '/local': lock '/local/<account>' or a path below it");
  }
  // First renew the tokens that this owner already holds for these paths, to find out whether any is lost. The acquire
  // script would silently write such a token again, and the owner's earlier, lost locks would then count as held.
  if (const std::vector<Renewal> own = held_tokens(requests, owner); !own.empty()) {
    RAGFS_RETURN_IF_ERROR(renew_batch(own, "renew"));
  }
  const int64_t start_ns = Clock::system().wall_ns();
  auto found = run_acquire(requests, owner, "acquire");
  while (found && *found && finish_release(**found)) found = run_acquire(requests, owner, "acquire");
  if (!found) {
    release_later(paths_of(requests), owner);  // the script may have written the tokens despite the error
    return found;
  }
  if (*found) return found;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    Held& held = attach(request, owner, start_ns);
    held.tree = held.tree || request.tree;
    held.token.clear();  // the script rewrote the token and does not return it
  }
  return found;
}

std::vector<RedisLockStore::Renewal> RedisLockStore::held_tokens(const Requests& requests, const std::string& owner) {
  std::vector<Renewal> tokens;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    if (find(request.path, owner) != nullptr) tokens.push_back({request.path, owner});
  }
  return tokens;
}

RedisLockStore::Held* RedisLockStore::find(const std::string& path, const std::string& owner) {
  const auto at = held_.find(path);
  return at != held_.end() && at->second.owner == owner ? &at->second : nullptr;
}

RedisLockStore::Held* RedisLockStore::find_granted(const LockRequest& request, const std::string& owner) {
  Held* const held = find(request.path, owner);
  return held != nullptr && held->grants.contains(request.grant_id) ? held : nullptr;
}

RedisLockStore::Held& RedisLockStore::attach(const LockRequest& request, const std::string& owner, int64_t start_ns) {
  Held& held = held_[request.path];
  if (held.owner != owner) held = Held{.owner = owner};
  held.grants.insert(request.grant_id);
  held.renewed_ns = start_ns;
  (void)forget_release(request.path, owner);
  return held;
}

std::vector<std::string> RedisLockStore::detach(const Requests& requests, const std::string& owner, bool parked) {
  std::vector<std::string> unused;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    Held* const held = find_granted(request, owner);
    if (held == nullptr || (parked && held->parked == 0)) continue;
    if (parked) --held->parked;
    held->grants.erase(request.grant_id);
    if (!held->grants.empty()) continue;
    held_.erase(request.path);
    unused.push_back(request.path);
  }
  return unused;
}

Result<void> RedisLockStore::release(const Requests& requests, const std::string& owner) {
  const std::vector<std::string> unused = detach(requests, owner, /*parked=*/false);
  if (!unused.empty() && !drop(unused, owner, 0)) release_later(unused, owner);
  finish_parking(requests, owner);
  return {};
}

void RedisLockStore::stop_renewing(const Requests& requests, const std::string& owner) {
  (void)detach(requests, owner, /*parked=*/true);
}

bool RedisLockStore::drop(const std::vector<std::string>& paths, const std::string& owner, int64_t min_age_ms) {
  std::vector<std::string> arguments = {owner, adopter_suffix_, std::to_string(min_age_ms)};
  arguments.insert(arguments.end(), paths.begin(), paths.end());
  arguments.push_back(std::to_string(server_time_us_.load()));
  constexpr int kMaxAttempts = 3;
  for (int attempt = 0; attempt < kMaxAttempts; ++attempt) {
    const auto newest_us = run(drop_, paths, arguments);
    if (!newest_us || newest_us->integer == 0) return newest_us.has_value();
    arguments.back() = std::to_string(newest_us->integer);  // the script kept a newer token, so retry with its time
  }
  return false;
}

void RedisLockStore::release_later(const std::vector<std::string>& paths, const std::string& owner) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const MutexLock lock(mutex_);
  for (const std::string& path : paths) {
    if (find(path, owner) != nullptr) continue;  // another lock set of this owner still needs the token
    if (pending_releases_.size() < kMaxPendingReleases) pending_releases_.push_back({path, owner, now_ns});
  }
}

bool RedisLockStore::forget_release(const std::string& path, const std::string& owner) {
  const auto matches = [&](const PendingRelease& pending) { return pending.path == path && pending.owner == owner; };
  return std::erase_if(pending_releases_, matches) > 0;
}

// A token whose release failed would block this process until the next retry_releases(), so acquire() calls this method
// to remove it at once. The token's owner cannot acquire the path again meanwhile, because the caller's conflicting
// lock is already in LockManager's table. drop() can therefore remove the token whatever its age.
bool RedisLockStore::finish_release(const LockConflict& conflict) {
  {
    const MutexLock lock(mutex_);
    if (find(conflict.lock_path, conflict.owner) != nullptr) return false;
    if (!forget_release(conflict.lock_path, conflict.owner)) return false;
  }
  if (drop({conflict.lock_path}, conflict.owner, 0)) return true;
  release_later({conflict.lock_path}, conflict.owner);
  return false;
}

void RedisLockStore::retry_releases(const Cancellation& stop) {
  while (!stop.is_requested()) {
    PendingRelease pending;
    {
      const MutexLock lock(mutex_);
      if (pending_releases_.empty()) return;
      pending = pending_releases_.front();
    }
    // Remove the token only if it is older than the failed release, because its owner may have acquired it again since.
    const int64_t age_ms = (Clock::system().monotonic_ns() - pending.since_ns) / kNsPerMs;
    if (!drop({pending.path}, pending.owner, std::max<int64_t>(age_ms, 1))) return;
    const MutexLock lock(mutex_);
    // Erase the finished release from the queue. Keep a release of the same path that was queued later. It may be for a
    // newer token, which the drop() above has left in place.
    std::erase_if(pending_releases_, [&](const PendingRelease& other) {
      return other.path == pending.path && other.owner == pending.owner && other.since_ns <= pending.since_ns;
    });
  }
}

Result<bool> RedisLockStore::is_locked(const std::string& path, bool ignore_stale) {
  RAGFS_ASSIGN_OR_RETURN(const auto found, run_acquire({{path, false, {}}}, "", ignore_stale ? "query" : "query_all"));
  return found.has_value();
}

Result<void> RedisLockStore::renew_batch(std::span<const Renewal> batch, std::string_view mode) {
  const std::vector<BeforeRenewal> before = states_before(batch);
  std::vector<std::string> paths;
  std::vector<std::string> arguments = {std::to_string(expire_ms_), adopter_suffix_, std::string(mode)};
  for (size_t i = 0; i < batch.size(); ++i) {
    paths.push_back(batch[i].path);
    arguments.insert(arguments.end(), {batch[i].path, batch[i].owner, before[i].expected});
  }
  const int64_t start_ns = Clock::system().wall_ns();
  RAGFS_ASSIGN_OR_RETURN(const auto results, run(renew_, paths, std::move(arguments)));
  if (results.items.size() != 2 * batch.size()) return unexpected_lock_reply();

  for (size_t i = 0; i < batch.size(); ++i) {
    std::string token = results.items[2 * i].text.str();
    // Redis reports whether the token was stale before this renewal, but also check the time of our last confirmed
    // renewal. An earlier renewal whose reply was lost may have refreshed a stale token without our noticing.
    const bool is_overdue = !token.empty() && before[i].renewed_ns < Clock::system().wall_ns() - expire_ms_ * kNsPerMs;
    const bool was_stale = results.items[2 * i + 1].integer == 1 || is_overdue;
    if (was_stale) {
      const Requests renewed = {{batch[i].path, before[i].tree, {}}};
      // The token was stale, so another process may have taken a conflicting lock. Give up our lock if that has
      // happened, or if the search for such a lock fails. After a failed search, our token is left to expire.
      if (!is_free(drop_if_contested(renewed, batch[i].owner))) token.clear();
    }
    record_renewal(batch[i], before[i], std::move(token), start_ns);
  }
  return {};
}

std::vector<RedisLockStore::BeforeRenewal> RedisLockStore::states_before(std::span<const Renewal> batch) {
  std::vector<BeforeRenewal> states(batch.size());
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < batch.size(); ++i) {
    const Held* const held = find(batch[i].path, batch[i].owner);
    if (held == nullptr) continue;
    // If all locks that use the token have been handed off, treat any change to the token as a takeover by another
    // process. Comparing the owner is not enough, because OpenViking's own module does not change the owner in a
    // takeover.
    if (held->parked == held->grants.size()) states[i].expected = held->token;
    states[i].tree = held->tree;
    states[i].renewed_ns = held->renewed_ns;
  }
  return states;
}

LockOutcome RedisLockStore::drop_if_contested(const Requests& requests, const std::string& owner) {
  LockOutcome conflict = run_acquire(requests, owner, "check");
  if (conflict && *conflict) (void)drop(paths_of(requests), owner, 0);  // if this fails, the tokens expire
  return conflict;
}

void RedisLockStore::record_renewal(const Renewal& renewal, const BeforeRenewal& before, std::string token,
                                    int64_t start_ns) {
  const MutexLock lock(mutex_);
  Held* const held = find(renewal.path, renewal.owner);
  if (held == nullptr) return;
  if (!token.empty()) {
    held->renewed_ns = std::max(held->renewed_ns, start_ns);
    // Keep the token with the later time, because the replies of concurrent renewals arrive in any order. The times
    // have equal numbers of digits, so they can be compared as text.
    const auto time_of = [](std::string_view text) { return text.substr(std::min(text.find(':'), text.size())); };
    if (time_of(token) > time_of(held->token)) held->token = std::move(token);
    return;
  }
  // This renewal has found the token lost. Ignore that if another thread has renewed or rewritten the token meanwhile.
  if (held->renewed_ns > start_ns) return;
  if (!before.expected.empty() && before.expected != held->token) return;
  held_.erase(renewal.path);
}

Result<LockStatus> RedisLockStore::renew_owned(const Requests& requests, const std::string& owner,
                                               std::string_view mode) {
  if (!holds(requests, owner)) return LockStatus::lost;
  std::vector<Renewal> batch;
  for (const LockRequest& request : requests) batch.push_back({request.path, owner});
  RAGFS_RETURN_IF_ERROR(renew_batch(batch, mode));
  return holds(requests, owner) ? LockStatus::held : LockStatus::lost;
}

Result<LockStatus> RedisLockStore::verify(const Requests& requests, const std::string& owner) {
  const Result<LockStatus> held = renew_owned(requests, owner, "renew");
  if (held) return held;
  // The request to Redis has failed, but other processes may still reach Redis and remove our tokens once they expire.
  // So report the locks as held only if at least half of each token's lifetime remains for the caller's operation.
  const int64_t oldest_ns = Clock::system().wall_ns() - expire_ms_ * kNsPerMs / 2;
  return renewed_at_ns(requests, owner) < oldest_ns ? held : LockStatus::held;
}

LockStatus RedisLockStore::renew(const Requests& requests, const std::string& owner) {
  return verify(requests, owner).value_or(LockStatus::lost);
}

std::vector<RedisLockStore::Renewal> RedisLockStore::tokens_with_users(const Requests& requests,
                                                                       const std::string& owner, uint32_t users) {
  std::vector<Renewal> tokens;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const Held* const held = find(request.path, owner);  // the lock may just have been released
    if (held != nullptr && held->grants.size() == held->parked + users) tokens.push_back({request.path, owner});
  }
  return tokens;
}

void RedisLockStore::finish_parking(const Requests& requests, const std::string& owner) {
  const std::vector<Renewal> parked = tokens_with_users(requests, owner, 0);
  if (!parked.empty()) (void)renew_batch(parked, "park");
}

LockStore::Parked RedisLockStore::park(const Requests& requests, const std::string& owner) {
  // Do not offer a token to other processes while another job of this process still uses it. Another process could then
  // take the token over, and that job would lose the lock.
  const bool is_shared = tokens_with_users(requests, owner, 1).size() < requests.size();
  const bool renewed = renew_owned(requests, owner, is_shared ? "renew" : "park") == LockStatus::held;
  {
    // Count the locks as handed off (parked) even if the renewal failed. LockManager does the same, and later calls
    // resume() or stop_renewing() for them.
    const MutexLock lock(mutex_);
    for (const LockRequest& request : requests) {
      if (Held* const held = find_granted(request, owner)) ++held->parked;
    }
  }
  if (is_shared) finish_parking(requests, owner);
  return renewed ? Parked::tokens_suffice : Parked::needs_table;
}

Result<LockStatus> RedisLockStore::resume(const Requests& requests, const std::string& owner) {
  const Result<LockStatus> held = renew_owned(requests, owner, "resume");
  if (held != LockStatus::held) return held;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    if (Held* const token = find_granted(request, owner); token != nullptr && token->parked > 0) --token->parked;
  }
  return LockStatus::held;
}

int64_t RedisLockStore::renewed_at_ns(const Requests& requests, const std::string& owner) const {
  int64_t oldest_ns = INT64_MAX;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const auto at = held_.find(request.path);
    if (at == held_.end() || at->second.owner != owner || !at->second.grants.contains(request.grant_id)) return 0;
    oldest_ns = std::min(oldest_ns, at->second.renewed_ns);
  }
  return oldest_ns;
}

void RedisLockStore::renew_all(const Cancellation& stop) {
  std::vector<Renewal> all;
  {
    const MutexLock lock(mutex_);
    for (const auto& [path, held] : held_) all.push_back({path, held.owner});
  }
  for (size_t at = 0; at < all.size(); at += kMaxRenewalBatch) {
    const auto batch = std::span(all).subspan(at, std::min(all.size() - at, kMaxRenewalBatch));
    if (stop.is_requested() || !renew_batch(batch, "renew")) return;
  }
  retry_releases(stop);
}

Result<std::optional<RedisLockStore::Requests>> RedisLockStore::run_adopt(const LockHandoff& handoff,
                                                                          std::string_view mode) {
  const std::vector<std::string>& paths = handoff.lock_paths;
  const std::string& owner = handoff.owner_id;
  std::vector<std::string> arguments = {owner, owner + adopter_suffix_, std::to_string(expire_ms_)};
  arguments.insert(arguments.end(), paths.begin(), paths.end());
  arguments.insert(arguments.end(), {"", std::string(mode)});
  auto kinds = run(adopt_, paths, arguments);
  if (kinds && kinds->items.empty() && has_exited_adopter(kinds->text.view(), owner)) {
    arguments[arguments.size() - 2] = kinds->text.view();
    kinds = run(adopt_, paths, std::move(arguments));
  }
  RAGFS_RETURN_IF_ERROR(kinds);
  if (kinds->items.size() != paths.size()) return std::nullopt;
  Requests locks;
  for (size_t i = 0; i < paths.size(); ++i) locks.push_back({paths[i], kinds->items[i].text.view() == "T", paths[i]});
  return locks;
}

Result<std::optional<RedisLockStore::Requests>> RedisLockStore::adopt(const LockHandoff& handoff) {
  // First check, without changing the tokens, that they lock everything that the sender claims (`handoff.covered`). If
  // this check fails, the tokens thus remain available for another process to take over.
  const auto offered = run_adopt(handoff, "query");
  if (!offered || !*offered) return offered;
  RAGFS_RETURN_IF_ERROR(check_claims(handoff, **offered));
  const int64_t start_ns = Clock::system().wall_ns();
  auto adopted = run_adopt(handoff, "adopt");
  if (!adopted || !*adopted) return adopted;
  RAGFS_ASSIGN_OR_RETURN(const auto conflict, drop_if_contested(**adopted, handoff.owner_id));
  if (conflict) return std::nullopt;
  begin_grant(**adopted);
  const MutexLock lock(mutex_);
  for (const LockRequest& request : **adopted) attach(request, handoff.owner_id, start_ns).tree = request.tree;
  return adopted;
}

}  // namespace ragfs
