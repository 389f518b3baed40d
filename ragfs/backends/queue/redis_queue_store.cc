#include "ragfs/backends/queue/redis_queue_store.h"

#include <fmt/format.h>

#include <cerrno>

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "ragfs/backends/queue/message_text.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

constexpr int64_t kTimeoutMs = 2'000;

// The scripts use these keys, all prefixed with "{SERVICE}:ov:queue:" (docs/internals/formats.md, "Queues in Redis"):
//   names        set of all queue names
//   message      the text of one message, under its ID
//   pending      per queue: list of message IDs in delivery order
//   processing   per queue: sorted set of the unacknowledged deliveries. A member is "ID|INSTANCE", where INSTANCE is
//                the consumer. Its score is the time of the delivery in seconds.
//   meta         per queue: hash of the creation and update times
//   heartbeat    per consumer: exists while the consumer is alive
//   leader       the consumer that requeues the messages of dead consumers
//   request      per mutation: its result, for a minute

// Surrounds the script of a mutation. The client repeats a request whose reply was lost, and other clients may act
// between the attempts. A repeated push would then restore an acknowledged message, and a repeated clear would delete
// new ones. The last key is unique to the request and stores its result. SET fails only if the server is out of memory
// and the script has changed nothing.
constexpr std::string_view kOnce = R"lua(
local earlier = redis.call('GET', KEYS[#KEYS])
if earlier then return tonumber(earlier) or false end
local result = (function() {} end)()
redis.pcall('SET', KEYS[#KEYS], tostring(result), 'EX', 60)
return result
)lua";

// KEYS: names, meta. ARGV: queue, current time. Returns 0 if the queue exists.
constexpr std::string_view kCreate = R"lua(
if redis.call('SADD', KEYS[1], ARGV[1]) == 0 then return 0 end
redis.call('HSET', KEYS[2], 'created_at', ARGV[2], 'last_updated', ARGV[2])
return 1
)lua";

// KEYS: names, message, pending, meta. ARGV: queue, message ID, message, current time.
// Returns false if the queue does not exist.
constexpr std::string_view kPush = R"lua(
if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 0 then return false end
if redis.call('SET', KEYS[2], ARGV[3], 'NX') then
  redis.call('RPUSH', KEYS[3], ARGV[2])
  redis.call('HSET', KEYS[4], 'last_updated', ARGV[4])
end
return 1
)lua";

// KEYS: messages. Returns the first of them, up to the one that reaches 1 MiB. A missing message is ''.
constexpr std::string_view kRead = R"lua(
local messages, bytes = {}, 0
for i, key in ipairs(KEYS) do
  messages[i] = redis.call('GET', key) or ''
  bytes = bytes + #messages[i]
  if bytes >= 1048576 then break end
end
return messages
)lua";

// KEYS: names, pending, processing, heartbeat.
// ARGV: queue, message key prefix, instance ID, heartbeat TTL in ms, visibility timeout in seconds ('0' = none), new ID
// for a redelivered message.
// Returns the message, '' if the queue is empty, or false if it does not exist. Skips messages that Redis has evicted.
// The first loop redelivers a message whose visibility timeout has expired, and replaces the quoted ID in its JSON
// text. If there is no such message, the second loop takes the next pending one.
constexpr std::string_view kTake = R"lua(
if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 0 then return false end
redis.call('SET', KEYS[4], '1', 'PX', ARGV[4])
local now = redis.call('TIME')[1]
while ARGV[5] ~= '0' do
  local late = redis.call('ZRANGEBYSCORE', KEYS[3], '-inf', now - ARGV[5], 'LIMIT', 0, 1)[1]
  if not late then break end
  redis.call('ZREM', KEYS[3], late)
  local old = string.match(late, '^[^|]*')
  local message = redis.call('GET', ARGV[2] .. old)
  local first, last = string.find(message or '', '"' .. old .. '"', 1, true)
  if first then
    -- Assign a new ID, so that a late acknowledgement from the previous consumer has no effect.
    message = string.sub(message, 1, first) .. ARGV[6] .. string.sub(message, last)
    redis.call('DEL', ARGV[2] .. old)
    redis.call('SET', ARGV[2] .. ARGV[6], message)
    redis.call('ZADD', KEYS[3], now, ARGV[6] .. '|' .. ARGV[3])
    return message
  end
  -- The message is malformed. Restart its timeout, so that it does not block the others.
  if message then redis.call('ZADD', KEYS[3], now, late) end
end
local id = redis.call('LPOP', KEYS[2])
while id do
  local message = redis.call('GET', ARGV[2] .. id)
  if message then
    redis.call('ZADD', KEYS[3], now, id .. '|' .. ARGV[3])
    return message
  end
  id = redis.call('LPOP', KEYS[2])
end
return ''
)lua";

// KEYS: names, processing, message, pending. ARGV: queue, message ID. Returns 0 if there is no such message.
// An ACL may deny LREM. The ID then stays in the list, and take skips it.
constexpr std::string_view kAcknowledge = R"lua(
if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 0 then return false end
for _, member in ipairs(redis.call('ZRANGE', KEYS[2], 0, -1)) do
  if string.sub(member, 1, #ARGV[2] + 1) == ARGV[2] .. '|' then
    redis.call('ZREM', KEYS[2], member)
    redis.call('DEL', KEYS[3])
    return 1
  end
end
if redis.call('DEL', KEYS[3]) == 0 then return 0 end
redis.pcall('LREM', KEYS[4], 1, ARGV[2])
return 1
)lua";

// KEYS: pending, processing, names, meta. ARGV: message key prefix, queue, 'clear' or 'remove'.
constexpr std::string_view kClear = R"lua(
if redis.call('SISMEMBER', KEYS[3], ARGV[2]) == 0 then return false end
if ARGV[3] == 'remove' then
  redis.call('SREM', KEYS[3], ARGV[2])
  redis.call('DEL', KEYS[4])
end
for _, id in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do redis.call('DEL', ARGV[1] .. id) end
for _, member in ipairs(redis.call('ZRANGE', KEYS[2], 0, -1)) do
  redis.call('DEL', ARGV[1] .. string.match(member, '^[^|]*'))
end
return redis.call('DEL', KEYS[1], KEYS[2])
)lua";

// Acquires or renews the leadership, and returns 1 on success. KEYS: leader. ARGV: instance ID, TTL in ms.
constexpr std::string_view kElectLeader = R"lua(
local leader = redis.call('GET', KEYS[1]) or ARGV[1]
if leader ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return 1
)lua";

// Ends a consumer, and its leadership if it still has it. KEYS: heartbeat, leader. ARGV: instance ID.
constexpr std::string_view kResign = R"lua(
if redis.call('GET', KEYS[2]) == ARGV[1] then redis.call('DEL', KEYS[2]) end
return redis.call('DEL', KEYS[1])
)lua";

// Moves messages to the front of the queue. KEYS: processing, pending. ARGV: members of processing, newest first.
constexpr std::string_view kRequeue = R"lua(
for _, member in ipairs(ARGV) do
  if redis.call('ZREM', KEYS[1], member) == 1 then redis.call('LPUSH', KEYS[2], (string.match(member, '^[^|]*'))) end
end
return 1
)lua";

std::unexpected<Error> io_error(const Error& error) {
  if (error.code == ErrorCode::too_large) return std::unexpected(error);  // concerns one message, not the server
  return fail(ErrorCode::io, "queues in Redis: " + error.text(), EREMOTEIO);
}

int64_t now_secs() { return Clock::system().wall_ns() / kNsPerSec; }

std::string message_id_of(std::string_view member) { return std::string(member.substr(0, member.find('|'))); }

}  // namespace

RedisQueueStore::OnceScript::OnceScript(std::string_view body) : text(fmt::format(kOnce, body)) {}

RedisQueueStore::RedisQueueStore(std::shared_ptr<CommandRunner> redis, std::string_view service_name, Times times)
    : redis_(std::move(redis)),
      prefix_(fmt::format("{{{}}}:ov:queue:", service_name)),  // {NAME} is a Redis Cluster hash tag
      instance_(random_uuid()),
      times_(times),
      create_(kCreate),
      push_(kPush),
      take_(kTake),
      read_(kRead),
      acknowledge_(kAcknowledge),
      clear_(kClear),
      elect_leader_(kElectLeader),
      resign_(kResign),
      requeue_(kRequeue),
      heartbeat_task_("ragfs-queue",
                      [this] {
                        heartbeat();
                        return Deadline::in_ms(times_.heartbeat_interval_ms);
                      }),
      fork_guard_([this] { reset_in_child(); }) {
  (void)start_heartbeat();  // take() tries again
}

Result<void> RedisQueueStore::start_heartbeat() {
  return heartbeat_task_.has_thread() ? Result<void>() : heartbeat_task_.wake();
}

void RedisQueueStore::reset_in_child() {
  abandon(&mutex_, &taken_);
  instance_ = random_uuid();
}

RedisQueueStore::~RedisQueueStore() {
  if (!heartbeat_task_.has_thread()) return;  // a forked child that never called take()
  heartbeat_task_.stop();
  (void)run(resign_, "", {alive_key(instance_), prefix_ + "recovery:leader"}, {instance_});
}

std::string RedisQueueStore::key(std::string_view queue, std::string_view suffix) const {
  return fmt::format("{}{}:{}", prefix_, queue, suffix);
}

std::string RedisQueueStore::alive_key(std::string_view instance) const {
  return fmt::format("{}instance:{}:alive", prefix_, instance);
}

Result<RespValue> RedisQueueStore::call(std::initializer_list<std::string_view> words) {
  auto reply = redis_->call(words, Repeat::yes, Deadline::in_ms(with_slack(kTimeoutMs)));
  if (!reply) return io_error(reply.error());
  return reply;
}

Result<RespValue> RedisQueueStore::run(const RedisScript& script, std::string_view queue,
                                       const std::vector<std::string>& keys,
                                       const std::vector<std::string>& arguments) {
  // Retrying the take script could dequeue a second message. The other scripts are idempotent.
  const Repeat repeat = &script == &take_ ? Repeat::no : Repeat::yes;
  auto reply = redis_->run(script, keys, arguments, repeat, Deadline::in_ms(with_slack(kTimeoutMs)));
  if (!reply) return io_error(reply.error());
  if (reply->is_null()) return queue_not_found(queue);
  return reply;
}

Result<int64_t> RedisQueueStore::run_once(const OnceScript& once, std::string_view queue, std::vector<std::string> keys,
                                          const std::vector<std::string>& arguments) {
  keys.push_back(prefix_ + "request:" + random_uuid());
  auto reply = run(once.script, queue, keys, arguments);
  if (reply) return reply->integer;
  // Even an error reply may belong to the second attempt, after the first was applied.
  if (reply.error().code == ErrorCode::io) reply.error().effect = Effect::unknown;
  return std::unexpected(std::move(reply.error()));
}

Result<void> RedisQueueStore::create(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto created, run_once(create_, queue, {prefix_ + "names", key(queue, "meta")},
                                                      {std::string(queue), std::to_string(now_secs())}));
  if (created == 0) return queue_already_exists(queue);
  return {};
}

Result<std::vector<std::string>> RedisQueueStore::names() {
  RAGFS_ASSIGN_OR_RETURN(const auto members, call({"SMEMBERS", prefix_ + "names"}));
  std::vector<std::string> names;
  for (const RespValue& name : members.items) names.push_back(name.text.str());
  std::ranges::sort(names);
  return names;
}

Result<bool> RedisQueueStore::exists(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto member, call({"SISMEMBER", prefix_ + "names", queue}));
  return member.integer == 1;
}

Result<void> RedisQueueStore::delete_messages(std::string_view queue, std::string_view mode) {
  {
    const MutexLock lock(mutex_);
    std::erase_if(taken_, [&](const auto& entry) { return entry.second == queue; });
  }
  return drop_value(run_once(clear_, queue,
                             {key(queue, "pending"), key(queue, "processing"), prefix_ + "names", key(queue, "meta")},
                             {key(queue, "msg:"), std::string(queue), std::string(mode)}));
}

Result<uint64_t> RedisQueueStore::remove(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto all, names());
  uint64_t removed = 0;
  for (const std::string& name : all) {
    if (!is_queue_or_below(name, queue)) continue;
    const Result<void> deleted = delete_messages(name, "remove");
    if (!deleted && deleted.error().code != ErrorCode::not_found) {
      return with_effect(removed > 0 ? Effect::partial : deleted.error().effect, std::unexpected(deleted.error()));
    }
    if (deleted) ++removed;
  }
  return removed;
}

Result<void> RedisQueueStore::push(std::string_view queue, const QueueMessage& message) {
  std::vector<std::string> arguments = {std::string(queue), message.id, "", std::to_string(now_secs())};
  arguments[2] = message_text(message);  // the initializer list would copy it
  return drop_value(run_once(
      push_, queue, {prefix_ + "names", key(queue, "msg:" + message.id), key(queue, "pending"), key(queue, "meta")},
      arguments));
}

Result<std::optional<QueueMessage>> RedisQueueStore::take(std::string_view queue) {
  RAGFS_RETURN_IF_ERROR(start_heartbeat());
  Result<RespValue> taken =
      run(take_, queue, {prefix_ + "names", key(queue, "pending"), key(queue, "processing"), alive_key(instance_)},
          {std::string(queue), key(queue, "msg:"), instance_, std::to_string(times_.heartbeat_ttl_ms),
           std::to_string(times_.visibility_timeout_sec), random_uuid()});
  if (!taken && taken.error().code == ErrorCode::io) taken.error().effect = Effect::unknown;
  RAGFS_RETURN_IF_ERROR(taken);
  if (taken->text.empty()) return std::optional<QueueMessage>();
  RAGFS_ASSIGN_OR_RETURN(auto message, with_effect(Effect::unknown, parse_message(taken->text.view())));
  const MutexLock lock(mutex_);
  taken_[message.id] = queue;
  return std::optional(std::move(message));
}

Result<std::optional<QueueMessage>> RedisQueueStore::peek(std::string_view queue) {
  RAGFS_RETURN_IF_ERROR(check_exists(queue));
  // Skip messages that were evicted or have just been acknowledged.
  for (int index = 0;; ++index) {
    RAGFS_ASSIGN_OR_RETURN(const auto id, call({"LINDEX", key(queue, "pending"), std::to_string(index)}));
    if (id.is_null()) return std::optional<QueueMessage>();
    RAGFS_ASSIGN_OR_RETURN(const auto message, call({"GET", key(queue, "msg:" + id.text.str())}));
    if (message.is_null()) continue;
    RAGFS_ASSIGN_OR_RETURN(auto parsed, parse_message(message.text.view()));
    return std::optional(std::move(parsed));
  }
}

Result<std::vector<std::string>> RedisQueueStore::message_keys(std::string_view queue) {
  // Read pending first, so that a message that is dequeued concurrently appears in both lists rather than in neither.
  RAGFS_ASSIGN_OR_RETURN(const auto pending, call({"LRANGE", key(queue, "pending"), "0", "-1"}));
  RAGFS_ASSIGN_OR_RETURN(const auto processing, call({"ZRANGE", key(queue, "processing"), "0", "-1"}));
  std::vector<std::string> keys;
  std::set<std::string> seen;
  for (const RespValue* part : {&processing, &pending}) {
    for (const RespValue& member : part->items) {
      const std::string id = message_id_of(member.text.view());
      if (seen.insert(id).second) keys.push_back(key(queue, "msg:" + id));
    }
  }
  return keys;
}

Result<RespValue> RedisQueueStore::read_first_messages(std::string_view queue, std::span<const std::string> keys) {
  constexpr size_t kKeysPerRead = 256;
  const auto batch = keys.first(std::min(keys.size(), kKeysPerRead));
  RAGFS_ASSIGN_OR_RETURN(RespValue texts, run(read_, queue, std::vector<std::string>(batch.begin(), batch.end()), {}));
  if (texts.items.empty() || texts.items.size() > batch.size()) {
    return io_error({ErrorCode::invalid_data, "unexpected reply"});
  }
  return texts;
}

Result<std::vector<QueueMessage>> RedisQueueStore::messages(std::string_view queue, uint64_t max_bytes) {
  RAGFS_RETURN_IF_ERROR(check_exists(queue));
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> keys, message_keys(queue));
  std::vector<QueueMessage> messages;
  uint64_t bytes = 0;
  for (std::span<const std::string> rest = keys; !rest.empty();) {
    RAGFS_ASSIGN_OR_RETURN(const RespValue texts, read_first_messages(queue, rest));
    rest = rest.subspan(texts.items.size());
    for (const RespValue& text : texts.items) {
      if (text.text.empty()) continue;  // deleted since its key was listed
      RAGFS_ASSIGN_OR_RETURN(auto message, parse_message(text.text.view()));
      bytes += message.size_bytes();
      if (bytes > max_bytes) return queue_too_large(max_bytes);
      messages.push_back(std::move(message));
    }
  }
  return messages;
}

Result<QueueStatus> RedisQueueStore::status(std::string_view queue) {
  RAGFS_RETURN_IF_ERROR(check_exists(queue));
  RAGFS_ASSIGN_OR_RETURN(const auto pending, call({"LLEN", key(queue, "pending")}));
  RAGFS_ASSIGN_OR_RETURN(const auto processing, call({"ZCARD", key(queue, "processing")}));
  return QueueStatus{static_cast<uint64_t>(pending.integer), static_cast<uint64_t>(processing.integer)};
}

Result<void> RedisQueueStore::clear(std::string_view queue) { return delete_messages(queue, "clear"); }

Result<void> RedisQueueStore::acknowledge(std::string_view queue, std::string_view id) {
  const std::string text(id);
  RAGFS_ASSIGN_OR_RETURN(const auto done, run_once(acknowledge_, queue,
                                                   {prefix_ + "names", key(queue, "processing"),
                                                    key(queue, "msg:" + text), key(queue, "pending")},
                                                   {std::string(queue), text}));
  const MutexLock lock(mutex_);
  taken_.erase(text);
  if (done == 0) return unknown_message_id();
  return {};
}

void RedisQueueStore::heartbeat() {
  const std::string heartbeat_ttl_ms = std::to_string(times_.heartbeat_ttl_ms);
  if (!call({"SET", alive_key(instance_), "1", "PX", heartbeat_ttl_ms})) return;
  const auto is_leader = run(elect_leader_, "", {prefix_ + "recovery:leader"}, {instance_, heartbeat_ttl_ms});
  const auto queues = names();
  if (!is_leader || !queues) return;
  for (const std::string& queue : *queues) {
    if (!recover(queue, is_leader->integer == 1)) return;  // retried at the next heartbeat
  }
}

Result<bool> RedisQueueStore::is_alive(std::string_view instance, std::map<std::string, bool, std::less<>>& known) {
  const auto at = known.find(instance);
  if (at != known.end()) return at->second;
  RAGFS_ASSIGN_OR_RETURN(const auto reply, call({"EXISTS", alive_key(instance)}));
  return known.emplace(instance, reply.integer == 1).first->second;
}

Result<bool> RedisQueueStore::is_in_progress(std::string_view queue, std::string_view member) {
  {
    const MutexLock lock(mutex_);
    if (taken_.contains(message_id_of(member))) return true;
  }
  RAGFS_ASSIGN_OR_RETURN(const auto score, call({"ZSCORE", key(queue, "processing"), member}));
  int64_t taken_at_secs = now_secs();
  (void)std::from_chars(score.text.data(), score.text.data() + score.text.size(), taken_at_secs);
  return taken_at_secs + times_.lost_reply_secs >= now_secs();
}

Result<void> RedisQueueStore::recover(const std::string& queue, bool is_leader) {
  RAGFS_ASSIGN_OR_RETURN(const auto members, call({"ZREVRANGE", key(queue, "processing"), "0", "-1"}));
  std::map<std::string, bool, std::less<>> known;
  std::vector<std::string> abandoned;
  for (const RespValue& item : members.items) {
    const std::string_view member = item.text.view();
    const std::string_view instance = member.substr(std::min(member.find('|'), member.size() - 1) + 1);
    const bool ours = instance == instance_;
    if (!ours && !is_leader) continue;
    RAGFS_ASSIGN_OR_RETURN(const auto in_progress, ours ? is_in_progress(queue, member) : is_alive(instance, known));
    if (!in_progress) abandoned.emplace_back(member);
  }
  if (abandoned.empty()) return {};
  return drop_value(run_once(requeue_, queue, {key(queue, "processing"), key(queue, "pending")}, abandoned));
}

}  // namespace ragfs::redis
