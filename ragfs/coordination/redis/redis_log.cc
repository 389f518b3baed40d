#include "ragfs/coordination/redis/redis_log.h"

#include <endian.h>
#include <fmt/format.h>

#include <array>
#include <charconv>
#include <cstring>
#include <optional>
#include <utility>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs {
namespace {

// The log is stored in two Redis keys. A Redis hash holds the log's ID, its head, the open intents, and the time at
// which the next intent expires (`due`). A stream holds the last 10,000 entries, whose IDs are their consecutive
// positions. If only the stream is lost, the log survives, and readers that are behind get a gap.
//
// The field `version` names the format of both keys. A log of another version counts as lost.
//
// The script needs INFO for the server's replication ID. Servers that refuse INFO do so with different messages, and
// some messages do not name the command. The script therefore catches that error, and replies with its own error code,
// NOINFO.
//
// The script has two forms, which open the log and implement exchange(). Their arguments and results are:
// ARGV: 'open', 16 random hexadecimal digits                 -> the log's ID
// ARGV: log ID, after, entry or '', the intent's TTL in ms   -> {head, intent was open, gap, entries}, or {} if lost
constexpr std::string_view kLogScript = R"lua(
local state, stream = KEYS[1], KEYS[2]
local info = redis.pcall('INFO', 'replication')
local incarnation = type(info) == 'string' and string.match(info, 'master_replid:(%x+)')
if not incarnation then
  local cause = type(info) == 'table' and info.err or 'its output has no master_replid'
  return redis.error_reply('NOINFO the invalidation log needs INFO in scripts to detect failovers: ' .. cause)
end
if not string.find(info, 'role:master', 1, true) then return redis.error_reply('READONLY not a primary') end
local version, id, head, due = unpack(redis.call('HMGET', state, 'version', 'id', 'head', 'due'))
local alive = version == '1' and id and head and due and string.sub(id, 17) == incarnation
if ARGV[1] == 'open' then
  if alive then return id end
  redis.call('DEL', state, stream)
  redis.call('HSET', state, 'version', 1, 'id', ARGV[2] .. incarnation, 'head', 1, 'due', 0)
  return ARGV[2] .. incarnation
end
local after, entry = tonumber(ARGV[2]), ARGV[3]
if not alive or id ~= ARGV[1] or after > tonumber(head) then return {} end
head, due = tonumber(head), tonumber(due)

local function text(number) return string.format('%.0f', number) end
local function append(value)
  redis.call('XADD', stream, 'MAXLEN', '~', 10000, text(head + 1) .. '-0', 'e', value)
  head = head + 1
  redis.call('HSET', state, 'head', text(head))
end
-- An open intent is the field 'i' .. ID. Its value is the expiry time in 16 digits, followed by the entry.
local function each_intent(visit)
  local fields = redis.call('HGETALL', state)
  for i = 1, #fields, 2 do
    local field, value = fields[i], fields[i + 1]
    if #field == 17 then visit(field, tonumber(string.sub(value, 1, 16)), string.sub(value, 17)) end
  end
end

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if due ~= 0 and now >= due then
  due = 0
  each_intent(function(field, expires, intent)
    if now >= expires then
      append('3' .. string.sub(intent, 2))
      redis.call('HDEL', state, field)
    elseif due == 0 or expires < due then
      due = expires
    end
  end)
  redis.call('HSET', state, 'due', text(due))
end

local was_open = 0
if entry ~= '' then
  append(entry)
  local kind, field = string.sub(entry, 1, 1), 'i' .. string.sub(entry, 2, 17)
  if kind == '1' then
    local expires = now + tonumber(ARGV[4])
    redis.call('HSET', state, field, string.format('%016.0f', expires) .. entry)
    if due == 0 or expires < due then redis.call('HSET', state, 'due', text(expires)) end
  elseif kind == '2' then
    was_open = redis.call('HDEL', state, field)
  end
end

local entries = {}
if after == head then return {head, was_open, 0, entries} end
if after > 0 and head - after <= 10000 then
  for i, item in ipairs(redis.call('XRANGE', stream, text(after + 1) .. '-0', '+')) do entries[i] = item[2][2] end
  if #entries == head - after then return {head, was_open, 0, entries} end
end
entries = {}
each_intent(function(_, _, intent) entries[#entries + 1] = intent end)
return {head, was_open, 1, entries}
)lua";

constexpr std::string_view kRemediesWithoutInfo =
    ". Either allow the command (ACL: +info +role), or keep the cache entries in that Redis and set "
    "cache.coordination.redis to a small ordinary one";

// In Redis, a log entry consists of one digit for its kind, its ID in 16 hexadecimal digits, and 8 little-endian bytes
// per object.
constexpr size_t kEntryHeaderBytes = 17;

std::string encode_redis_entry(const LogEntry& entry) {
  std::string bytes = fmt::format("{}{:016x}", std::to_underlying(entry.kind), entry.id);
  for (const ObjectId object : entry.objects) {
    const uint64_t word = htole64(object);
    bytes.append(reinterpret_cast<const char*>(&word), sizeof word);
  }
  return bytes;
}

std::optional<LogEntry> decode_redis_entry(std::string_view bytes) {
  if (bytes.size() < kEntryHeaderBytes || (bytes.size() - kEntryHeaderBytes) % sizeof(ObjectId) != 0 ||
      bytes[0] < '1' || bytes[0] > '4') {
    return std::nullopt;
  }
  LogEntry entry{.kind = static_cast<LogEntryKind>(bytes[0] - '0')};
  const char* const objects = bytes.data() + kEntryHeaderBytes;
  if (std::from_chars(bytes.data() + 1, objects, entry.id, 16).ptr != objects) return std::nullopt;
  entry.objects.resize((bytes.size() - kEntryHeaderBytes) / sizeof(ObjectId));
  for (size_t i = 0; i < entry.objects.size(); ++i) {
    uint64_t word = 0;
    std::memcpy(&word, objects + i * sizeof word, sizeof word);
    entry.objects[i] = le64toh(word);
  }
  return entry;
}

// Returns nullopt if the log is lost or damaged.
std::optional<LogReply> decode_redis_reply(const redis::RespValue& value, uint64_t after) {
  if (value.items.size() != 4 || value.items[0].integer < 1) return std::nullopt;
  LogReply reply{.head = static_cast<uint64_t>(value.items[0].integer),
                 .gap = value.items[2].integer != 0,
                 .intent_was_open = value.items[1].integer != 0};
  reply.entries.reserve(value.items[3].items.size());
  for (const redis::RespValue& item : value.items[3].items) {
    std::optional<LogEntry> entry = decode_redis_entry(item.text.view());
    if (!entry) return std::nullopt;
    entry->position = reply.gap ? reply.head : ++after;
    reply.entries.push_back(*std::move(entry));
  }
  return reply;
}

class RedisLog final : public InvalidationLog {
 public:
  RedisLog(std::shared_ptr<redis::RedisClient> client, const std::string& key, int64_t timeout_ms)
      : client_(std::move(client)), keys_{key, key + ":entries"}, timeout_ms_(timeout_ms) {}

  // Must be called once, before any other method.
  Result<void> open(std::string_view id, Deadline deadline) {
    id_ = id;
    if (!id.empty()) {
      const Result<LogReply> polled = run_exchange(0, nullptr, deadline);
      return polled ? Result<void>() : std::unexpected(polled.error());
    }
    // Do not let the client repeat this request. If the log were lost in between, a second copy of the request would
    // create a new log with the same ID, and nodes would not notice the loss.
    const std::array<std::string, 2> arguments = {"open", fmt::format("{:016x}", random_u64())};
    RAGFS_ASSIGN_OR_RETURN(const redis::RespValue reply, run(arguments, redis::Repeat::no, deadline));
    id_ = reply.text.view();
    if (id_.empty()) return fail(ErrorCode::unavailable, fmt::format("redis: {} has no log ID", keys_[0]));
    return {};
  }

  const std::string& id() const override { return id_; }
  const std::atomic<uint64_t>* shared_head() const override { return nullptr; }
  bool is_replaced() const override { return false; }

  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
    Result<LogReply> reply = run_exchange(after, entry, deadline);
    // not_supported means that the permission for INFO was revoked after the log was opened. Report that as an outage
    // (unavailable). The next attempt to open the log reports the real cause.
    if (!reply && reply.error().code == ErrorCode::not_supported) reply.error().code = ErrorCode::unavailable;
    return reply;
  }

 private:
  Result<LogReply> run_exchange(uint64_t after, const LogEntry* entry, Deadline deadline) {
    const bool appends = entry != nullptr;
    const std::array<std::string, 4> arguments = {id_, std::to_string(after), appends ? encode_redis_entry(*entry) : "",
                                                  std::to_string(appends ? entry->ttl_ms : 0)};
    // A poll appends nothing, so it may be repeated if its connection turns out to be closed.
    RAGFS_ASSIGN_OR_RETURN(const redis::RespValue value,
                           run(arguments, appends ? redis::Repeat::no : redis::Repeat::yes, deadline));
    if (std::optional<LogReply> reply = decode_redis_reply(value, after)) return *std::move(reply);
    return fail(ErrorCode::not_found, fmt::format("redis does not have the invalidation log {} in {}", id_, keys_[0]));
  }

  Result<redis::RespValue> run(std::span<const std::string> arguments, redis::Repeat repeat, Deadline deadline) {
    deadline = Deadline::earlier(deadline, Deadline::in_ms(timeout_ms_));
    Result<redis::RespValue> reply = client_->run(script_, keys_, arguments, repeat, deadline);
    if (reply) return reply;
    Error& error = reply.error();
    if (error.code == ErrorCode::not_supported) {
      error.message += kRemediesWithoutInfo;
    } else if (error.code != ErrorCode::timeout) {
      error.code = ErrorCode::unavailable;
    }
    return reply;
  }

  const std::shared_ptr<redis::RedisClient> client_;
  const redis::RedisScript script_{kLogScript};
  const std::array<std::string, 2> keys_;
  const int64_t timeout_ms_;
  std::string id_;
};

}  // namespace

Result<std::shared_ptr<InvalidationLog>> open_redis_log(std::shared_ptr<redis::RedisClient> client,
                                                        std::string_view key_prefix, uint64_t tree_hash,
                                                        std::string_view id, Deadline deadline, int64_t timeout_ms) {
  const std::string key = fmt::format("{}{}log:{{{:016x}}}", key_prefix, key_prefix.empty() ? "" : ":", tree_hash);
  auto log = std::make_shared<RedisLog>(std::move(client), key, timeout_ms);
  RAGFS_RETURN_IF_ERROR(log->open(id, deadline));
  return log;
}

}  // namespace ragfs
