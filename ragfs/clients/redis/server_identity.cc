#include "ragfs/clients/redis/server_identity.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "ragfs/clients/redis/reply_error.h"
#include "ragfs/clients/redis/resp_command.h"

namespace ragfs::redis {
namespace {

uint64_t parse_counter(std::string_view text) {
  uint64_t value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value);
  return value;
}

}  // namespace

std::string ServerIdentity::text() const { return fmt::format("{}/{}/{}", run_id, role, replication_id); }

std::string_view identity_commands() {
  static const std::string commands = encode_command({"ROLE"}) + encode_command({"INFO", "server"}) +
                                      encode_command({"INFO", "replication"}) + encode_command({"INFO", "stats"});
  return commands;
}

std::string_view info_field(std::string_view info, std::string_view name, char field_separator, char value_separator) {
  size_t at = 0;
  while (at < info.size()) {
    const size_t end = std::min(info.find(field_separator, at), info.size());
    std::string_view line = info.substr(at, end - at);
    if (line.ends_with('\r')) line.remove_suffix(1);
    if (line.size() > name.size() && line.starts_with(name) && line[name.size()] == value_separator) {
      return line.substr(name.size() + 1);
    }
    at = end + 1;
  }
  return {};
}

ServerIdentity parse_identity(std::span<const RespValue> replies) {
  ServerIdentity out;
  if (replies.size() < kIdentityReplies) return out;
  const auto text_of = [&](size_t i) {
    return replies[i].type == RespType::text ? replies[i].text.view() : std::string_view();
  };
  const std::string_view replication = text_of(2);  // the replies are in the order of identity_commands()
  out.run_id = info_field(text_of(1), "run_id");
  out.role = info_field(replication, "role");
  out.replication_id = info_field(replication, "master_replid");
  const std::string_view role =
      replies[0].is_array() && !replies[0].items.empty() ? replies[0].items[0].text.view() : std::string_view();
  if (out.role != role) out.run_id.clear();  // a command was denied, or the role changed between the two
  if (!role.empty()) out.role = role;
  out.primary = out.role == "master";
  out.known = !out.run_id.empty() && !out.role.empty();
  const auto is_denied = [](const RespValue& reply) {
    return reply.is_error() && classify(reply.text.view()) == ReplyError::no_perm;
  };
  out.is_proxy = !out.known && std::ranges::none_of(replies.first(kIdentityReplies), is_denied);
  out.evicted_keys = parse_counter(info_field(text_of(3), "evicted_keys"));
  out.expired_keys = parse_counter(info_field(text_of(3), "expired_keys"));
  return out;
}

}  // namespace ragfs::redis
