#include "python/lock_hash.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "python/lock_files.h"
#include "ragfs/base/clock.h"

namespace ragfs::python {
namespace {

using redis::RespValue;

// For Redis to answer. More than OpenViking gives a look-up in its cache: a lock has nothing to fall back to.
constexpr int64_t kTimeout_ms = 2'000;

// KEYS: that of all paths outside accounts, then one a request. ARGV: owner, expiry in ms, what to do, then path and
// kind of each request. Answers {removed tokens}, and behind it path and token of what is in the way. "look" takes
// nothing, "renew" only what the owner has still: what was lost may have been another's meanwhile.
constexpr std::string_view kTake = R"lua(
local owner, expire_ms = ARGV[1], tonumber(ARGV[2])
local time = redis.call('TIME')
local oldest = time[1] + time[2] / 1e6 - expire_ms / 1000
local removed = 0
local function held_by_another(key, path, token, trees_only)
  if not token then return false end
  local holder, ns, kind = string.match(token, '^(.*):(%d+):([ET])$')
  if holder == owner or (trees_only and kind == 'E') then return false end
  if holder and ns / 1e9 < oldest then
    redis.call('HDEL', key, path)
    removed = removed + 1
    return false
  end
  return true
end
for i = 2, #KEYS do
  local key, path, kind = KEYS[i], ARGV[2 * i], ARGV[2 * i + 1]
  local token = redis.call('HGET', key, path)
  if held_by_another(key, path, token, false) then return {removed, path, token} end
  if ARGV[3] == 'renew' and not token then return {removed, path, ''} end
  local above = path
  while above ~= '/' do
    above = string.match(above, '^(.+)/[^/]*$') or '/'
    for _, at in ipairs({key, KEYS[1]}) do
      token = redis.call('HGET', at, above)
      if held_by_another(at, above, token, true) then return {removed, above, token} end
    end
  end
  if kind == 'T' then
    local all = redis.call('HGETALL', key)
    for j = 1, #all, 2 do
      local below = string.sub(all[j], 1, #path + 1) == path .. '/'
      if below and held_by_another(key, all[j], all[j + 1], false) then return {removed, all[j], all[j + 1]} end
    end
  end
end
if ARGV[3] == 'look' then return {removed} end
for i = 2, #KEYS do
  local key, path, kind = KEYS[i], ARGV[2 * i], ARGV[2 * i + 1]
  local own = redis.call('HGET', key, path)
  if own and string.sub(own, -1) == 'T' then kind = 'T' end
  redis.call('HSET', key, path, string.format('%s:%s%06d000:%s', owner, time[1], time[2], kind))
  if redis.call('PTTL', key) < 2 * expire_ms then redis.call('PEXPIRE', key, 2 * expire_ms) end
end
return {removed}
)lua";

// KEYS: one a path. ARGV: owner, least age in ms, then the paths.
constexpr std::string_view kDrop = R"lua(
local time = redis.call('TIME')
local youngest = time[1] + time[2] / 1e6 - ARGV[2] / 1000
for i = 1, #KEYS do
  local token = redis.call('HGET', KEYS[i], ARGV[i + 2])
  local holder, ns = string.match(token or '', '^(.*):(%d+):[ET]$')
  if holder == ARGV[1] and (ARGV[2] == '0' or ns / 1e9 <= youngest) then redis.call('HDEL', KEYS[i], ARGV[i + 2]) end
end
return 1
)lua";

// KEYS: one a path. ARGV: who left the tokens, who adopts them, expiry in ms, then the paths. Answers the kinds, or
// nothing when a token is another's or too old.
constexpr std::string_view kAdopt = R"lua(
local time = redis.call('TIME')
local oldest = time[1] + time[2] / 1e6 - ARGV[3] / 1000
local kinds = {}
for i = 1, #KEYS do
  local holder, ns, kind = string.match(redis.call('HGET', KEYS[i], ARGV[i + 3]) or '', '^(.*):(%d+):([ET])$')
  if not holder or (holder ~= ARGV[1] and holder ~= ARGV[2]) or ns / 1e9 < oldest then return {} end
  kinds[i] = kind
end
for i = 1, #KEYS do
  redis.call('HSET', KEYS[i], ARGV[i + 3], string.format('%s:%s%06d000:%s', ARGV[2], time[1], time[2], kinds[i]))
end
return kinds
)lua";

constexpr std::string_view kBelowAccounts = "/local/";

bool spans_hashes(const LockRequest& request) {
  return request.tree && (request.path == "/" || request.path == "/local");
}

std::vector<std::string> paths_of(const std::vector<LockRequest>& requests) {
  std::vector<std::string> paths;
  for (const LockRequest& request : requests) paths.push_back(request.path);
  return paths;
}

LockConflict conflict_in(const RespValue& answer) {
  const auto token = parse_lock_token(answer.items[2].text.view());
  return {answer.items[1].text.str(), token ? token->owner : std::string(), token && token->tree};
}

}  // namespace

LockHash::LockHash(std::shared_ptr<redis::RedisClient> redis, std::string service_name, int64_t expire_ms)
    : redis_(std::move(redis)),
      service_name_(std::move(service_name)),
      expire_ms_(expire_ms),
      take_(kTake),
      drop_(kDrop),
      adopt_(kAdopt) {}

std::string LockHash::key_of(std::string_view path) const {
  std::string scope = "global";
  if (path.starts_with(kBelowAccounts) && path.size() > kBelowAccounts.size()) {
    const std::string_view account =
        path.substr(kBelowAccounts.size(), path.find('/', kBelowAccounts.size()) - kBelowAccounts.size());
    scope = account == "_system" ? "scope:_system" : fmt::format("scope:account:{}", account);
  }
  return fmt::format("{{{}}}:ov:pathlock:{}:tokens", service_name_, scope);
}

Result<RespValue> LockHash::run(const redis::RedisScript& script, const std::vector<std::string>& paths,
                                std::vector<std::string> arguments) {
  std::vector<std::string> keys;
  for (const std::string& path : paths) keys.push_back(key_of(path));
  auto answer = redis_->run(script, keys, arguments, redis::Repeat::yes, Deadline::in_ms(kTimeout_ms));
  if (answer) return answer;
  return fail(ErrorCode::internal, "lock I/O error: Redis PathLock operation failed: " + answer.error().text());
}

Result<std::optional<LockConflict>> LockHash::ask(const std::vector<LockRequest>& requests, const std::string& owner,
                                                  std::string_view what) {
  std::vector<std::string> paths = {"/"};
  std::vector<std::string> arguments = {owner, std::to_string(expire_ms_), std::string(what)};
  for (const LockRequest& request : requests) {
    paths.push_back(request.path);
    arguments.insert(arguments.end(), {request.path, request.tree ? "T" : "E"});
  }
  const auto answer = run(take_, paths, std::move(arguments));
  if (!answer) return std::unexpected(answer.error());
  if (!answer->is_array() || answer->items.empty()) return fail(ErrorCode::internal, "lock I/O error: no answer");
  const MutexLock lock(mutex_);
  stale_removed_ += static_cast<uint64_t>(answer->items[0].integer);
  if (answer->items.size() < 3) return std::optional<LockConflict>();
  return std::optional(conflict_in(*answer));
}

Result<std::optional<LockConflict>> LockHash::take(const std::vector<LockRequest>& requests, const std::string& owner) {
  if (std::ranges::any_of(requests, spans_hashes)) {
    return fail(ErrorCode::invalid_argument,
                "a tree lock in Redis must be below '/local': name '/local/<account>' or what is in it");
  }
  auto found = ask(requests, owner, "take");
  if (!found) {
    owe(paths_of(requests), owner);  // it may have been done all the same
    return found;
  }
  if (*found) return found;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    Held& held = held_[request.path];
    if (held.owner != owner) held = {owner};
    ++held.count;
    held.tree = held.tree || request.tree;
  }
  return found;
}

void LockHash::leave(const std::vector<LockRequest>& requests, const std::string& owner) {
  (void)renew(requests, owner);
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const auto at = held_.find(request.path);
    if (at != held_.end() && at->second.owner == owner) held_.erase(at);
  }
}

void LockHash::give_back(const std::vector<LockRequest>& requests, const std::string& owner) {
  std::vector<std::string> gone;
  {
    const MutexLock lock(mutex_);
    for (const LockRequest& request : requests) {
      const auto at = held_.find(request.path);
      if (at == held_.end() || at->second.owner != owner || --at->second.count > 0) continue;
      held_.erase(at);
      gone.push_back(request.path);
    }
  }
  if (!gone.empty() && !drop(gone, owner, 0)) owe(gone, owner);
}

bool LockHash::drop(const std::vector<std::string>& paths, const std::string& owner, int64_t min_age_ms) {
  std::vector<std::string> arguments = {owner, std::to_string(min_age_ms)};
  arguments.insert(arguments.end(), paths.begin(), paths.end());
  return run(drop_, paths, std::move(arguments)).has_value();
}

void LockHash::owe(const std::vector<std::string>& paths, const std::string& owner) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const MutexLock lock(mutex_);
  for (const std::string& path : paths) {
    if (owed_.size() < kMostOwed) owed_.push_back({path, owner, now_ns});
  }
}

void LockHash::pay() {
  while (true) {
    Owed owed;
    {
      const MutexLock lock(mutex_);
      if (owed_.empty()) return;
      owed = owed_.front();
    }
    // A younger token of the same owner was taken since.
    const int64_t age_ms = (Clock::system().monotonic_ns() - owed.since_ns) / kNsPerMs;
    if (!drop({owed.path}, owed.owner, std::max<int64_t>(age_ms, 1))) return;
    const MutexLock lock(mutex_);
    owed_.pop_front();
  }
}

Result<bool> LockHash::is_locked(const std::string& path) {
  const auto found = ask({{path, false, {}}}, "", "look");
  if (!found) return std::unexpected(found.error());
  return found->has_value();
}

Result<bool> LockHash::try_renew(const std::vector<LockRequest>& requests, const std::string& owner) {
  if (!holds(requests, owner)) return false;
  const auto found = ask(requests, owner, "renew");
  if (!found) return std::unexpected(found.error());
  if (!*found) return true;
  const MutexLock lock(mutex_);
  const auto at = held_.find((*found)->lock_path);
  if (at != held_.end() && at->second.owner == owner) held_.erase(at);
  return false;
}

bool LockHash::renew(const std::vector<LockRequest>& requests, const std::string& owner) {
  // While Redis cannot be asked nobody else is given them; what happens to them meanwhile, the next time tells.
  return try_renew(requests, owner).value_or(true);
}

bool LockHash::holds(const std::vector<LockRequest>& requests, const std::string& owner) const {
  const MutexLock lock(mutex_);
  return std::ranges::all_of(requests, [&](const LockRequest& request) RAGFS_REQUIRES(mutex_) {
    const auto at = held_.find(request.path);
    return at != held_.end() && at->second.owner == owner;
  });
}

void LockHash::refresh() {
  std::vector<std::pair<LockRequest, std::string>> all;
  {
    const MutexLock lock(mutex_);
    for (const auto& [path, held] : held_) all.push_back({{path, held.tree, {}}, held.owner});
  }
  for (const auto& [request, owner] : all) {
    const auto renewed = try_renew({request}, owner);
    if (!renewed) return;
    // It was given back while it was renewed.
    if (*renewed && !holds({request}, owner)) (void)drop({request.path}, owner, 0);
  }
  pay();
}

uint64_t LockHash::stale_removed() const {
  const MutexLock lock(mutex_);
  return stale_removed_;
}

Result<std::optional<std::vector<LockRequest>>> LockHash::adopt(const std::vector<std::string>& lock_paths,
                                                                const std::string& owner, const std::string& adopter) {
  std::vector<std::string> arguments = {owner, adopter, std::to_string(expire_ms_)};
  arguments.insert(arguments.end(), lock_paths.begin(), lock_paths.end());
  if (lock_paths.empty()) return std::optional<std::vector<LockRequest>>();
  const auto kinds = run(adopt_, lock_paths, std::move(arguments));
  if (!kinds) return std::unexpected(kinds.error());
  if (kinds->items.size() != lock_paths.size()) return std::optional<std::vector<LockRequest>>();
  std::vector<LockRequest> adopted;
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < lock_paths.size(); ++i) {
    const bool tree = kinds->items[i].text.view() == "T";
    held_[lock_paths[i]] = {adopter, 1, tree};
    adopted.push_back({lock_paths[i], tree, lock_paths[i]});
  }
  return std::optional(std::move(adopted));
}

}  // namespace ragfs::python
