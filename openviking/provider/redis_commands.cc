#include "openviking/provider/redis_commands.h"

#include <string>

namespace ragfs::openviking {
namespace {

std::optional<Bytes> value_in(const RespValue& reply) {
  return reply.is_null() ? std::nullopt : std::optional(reply.text);
}

}  // namespace

Result<void> RedisCommands::close() {
  client_->close();
  return {};
}

Result<std::optional<Bytes>> RedisCommands::get(std::string_view key) {
  const auto reply = client_->call({"GET", key}, redis::Repeat::yes, deadline());
  if (!reply) return std::unexpected(reply.error());
  return value_in(*reply);
}

Result<std::vector<std::optional<Bytes>>> RedisCommands::get_many(Keys keys) {
  std::vector<Words> commands;
  // For a key that holds a list or a set, MGET returns null, whereas GET would fail the whole batch.
  for (const std::string_view key : keys) commands.push_back({"MGET", key});
  std::vector<std::optional<Bytes>> values;
  for (const auto& reply : client_->call_many(commands, redis::Repeat::yes, deadline())) {
    if (!reply) return std::unexpected(reply.error());
    values.push_back(reply->items.empty() ? std::nullopt : value_in(reply->items[0]));
  }
  return values;
}

Result<bool> RedisCommands::set(std::string_view key, std::string_view value, const SetRule& rule) {
  const std::string ttl = std::to_string(rule.ttl_ms);
  Words words = {"SET", key, value};
  if (rule.condition != Condition::none) words.emplace_back(rule.condition == Condition::absent ? "NX" : "XX");
  if (rule.keep_ttl) {
    words.emplace_back("KEEPTTL");
  } else if (rule.ttl_ms > 0) {
    words.insert(words.end(), {"PX", ttl});
  }
  const auto reply = client_->call(words, redis::Repeat::no, deadline());
  if (!reply) return std::unexpected(reply.error());
  return !reply->is_null();
}

Result<void> RedisCommands::set_many(Entries entries) {
  std::vector<Words> commands;
  for (const auto& [key, value] : entries) commands.push_back({"SET", key, value});
  for (const auto& reply : client_->call_many(commands, redis::Repeat::no, deadline())) {
    if (!reply) return std::unexpected(reply.error());
  }
  return {};
}

Result<uint64_t> RedisCommands::erase(Keys keys) {
  std::vector<Words> commands;
  for (const std::string_view key : keys) commands.push_back({"DEL", key});
  uint64_t removed = 0;
  for (const auto& reply : client_->call_many(commands, redis::Repeat::yes, deadline())) {
    if (!reply) return std::unexpected(reply.error());
    removed += static_cast<uint64_t>(reply->integer);
  }
  return removed;
}

Result<RespValue> RedisCommands::run(const Words& words) { return client_->call(words, redis::Repeat::no, deadline()); }

Result<RespValue> RedisCommands::run_script(std::string_view source, Keys keys, const Words& arguments) {
  // The first key selects the server that runs the script.
  if (keys.empty()) return fail(ErrorCode::invalid_argument, "a script needs at least one key");
  return client_->run(redis::RedisScript(source), std::vector<std::string>(keys.begin(), keys.end()),
                      std::vector<std::string>(arguments.begin(), arguments.end()), redis::Repeat::no, deadline());
}

}  // namespace ragfs::openviking
