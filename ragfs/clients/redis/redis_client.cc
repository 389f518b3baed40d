#include "ragfs/clients/redis/redis_client.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <utility>

#include "ragfs/base/encoding.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/cluster_router.h"
#include "ragfs/clients/redis/eviction_policy.h"
#include "ragfs/clients/redis/key_slot.h"
#include "ragfs/clients/redis/resp_command.h"

namespace ragfs::redis {

RedisScript::RedisScript(std::string_view text) : text_(text) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned size = 0;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  EVP_Digest(text.data(), text.size(), digest.data(), &size, EVP_sha1(), nullptr);
  digest_ = to_hex(std::span(digest).first(size));
}

Result<std::unique_ptr<RedisClient>> RedisClient::create(RedisConfig config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  RAGFS_ASSIGN_OR_RETURN(auto tls, TlsContext::for_endpoints(config));
  return std::unique_ptr<RedisClient>(new RedisClient(std::move(config), std::move(tls)));
}

struct RedisClient::Session {
  Session(RedisConfig config, std::shared_ptr<const TlsContext> tls)
      : context{.config = std::move(config), .tls = std::move(tls), .stats = {}},
        router(make_router(context)),
        executor(context, *router) {}

  ClientContext context;
  std::unique_ptr<Router> router;
  Executor executor;
};

RedisClient::RedisClient(RedisConfig config, std::shared_ptr<const TlsContext> tls)
    : session_(std::make_unique<Session>(std::move(config), std::move(tls))),
      fork_guard_([this] { replace_session_in_child(); }) {}

RedisClient::~RedisClient() { close(); }

void RedisClient::close() {
  closed_ = true;
  session_->router->close();
}

// The parent's session is leaked, because its threads do not exist in the child. The new session connects on first use.
void RedisClient::replace_session_in_child() {
  const ClientContext& parent = session_.release()->context;
  session_ = std::make_unique<Session>(parent.config, parent.tls);
  if (closed_) close();
}

uint16_t RedisClient::slot_of(std::string_view key) const { return session_->router->clustered() ? key_slot(key) : 0; }

Result<void> RedisClient::check_size(std::string_view key, const Words& words, Deadline deadline) {
  if (!fits_in_command(words)) {
    return fail(ErrorCode::too_large, fmt::format("redis: a command is limited to {} bytes", kMaxCommandBytes));
  }
  const size_t largest = std::ranges::max(words, {}, &std::string_view::size).size();
  return session_->executor.value_limit().check(key, slot_of(key), largest, deadline);
}

Result<RespValue> RedisClient::execute(std::string_view key, const Words& words, Repeat repeat, Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(check_size(key, words, deadline));
  std::string commands;
  append_command(commands, words);
  RAGFS_ASSIGN_OR_RETURN(
      auto replies, session_->executor.run(
                        {.slot = slot_of(key), .commands = commands, .repeatable = repeat == Repeat::yes}, deadline));
  return std::move(replies.front());
}

Result<RespValue> RedisClient::call(const Words& words, Repeat repeat, Deadline deadline) {
  return execute(words[1], words, repeat, deadline);
}

Result<RespValue> RedisClient::run(const RedisScript& script, std::span<const std::string> keys,
                                   std::span<const std::string> arguments, Repeat repeat, Deadline deadline) {
  const std::string key_count = std::to_string(keys.size());
  Words words = {"EVALSHA", script.digest(), key_count};
  words.insert(words.end(), keys.begin(), keys.end());
  words.insert(words.end(), arguments.begin(), arguments.end());
  auto reply = execute(keys.front(), words, repeat, deadline);
  if (reply || !reply.error().message.contains("NOSCRIPT")) return reply;
  words[0] = "EVAL";
  words[1] = script.text();
  return execute(keys.front(), words, repeat, deadline);
}

Result<void> RedisClient::health(Deadline deadline) { return session_->executor.ping_all(deadline); }

std::vector<std::string> RedisClient::eviction_warnings(Deadline deadline) {
  if (!health(deadline)) return {};  // connecting also detects a proxy
  const auto pools = session_->router->primaries(deadline);
  if (!pools) return {};
  std::vector<std::string> warnings;
  for (const auto& pool : *pools) {
    if (auto warning = eviction_warning(session_->context, *pool, deadline)) warnings.push_back(*std::move(warning));
  }
  return warnings;
}

}  // namespace ragfs::redis
