// ServerIdentity: the process, role and replication history of a Redis server, from ROLE and INFO.
//
// If any of the three changes, acknowledged writes may have been lost.
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/clients/redis/resp_value.h"

namespace ragfs::redis {

struct ServerIdentity {
  bool known = false;  // run_id and role are available; if not, each connection counts as a new server
  bool primary = false;
  // The peer is assumed to be a proxy: `known` is false although no ACL denied a command. Behind a proxy, the server
  // can change while the connection stays open.
  bool is_proxy = false;
  std::string run_id;
  std::string role;
  std::string replication_id;
  uint64_t evicted_keys = 0;
  uint64_t expired_keys = 0;

  // Returns a string that is equal for the same process, role and replication history.
  std::string text() const;
};

// Returns the encoded commands that query the identity. They produce kIdentityReplies replies.
std::string_view identity_commands();
inline constexpr size_t kIdentityReplies = 4;

// Parses the replies to identity_commands(). If an ACL denies ROLE or INFO, `known` is false.
ServerIdentity parse_identity(std::span<const RespValue> replies);

// Returns the value of the line "name:value" in INFO output, or "" if there is none. Other separators select a
// field within such a value: info_field("ip=10.0.0.1,port=6380", "port", ',', '=') returns "6380".
std::string_view info_field(std::string_view info, std::string_view name, char field_separator = '\n',
                            char value_separator = ':');

}  // namespace ragfs::redis
