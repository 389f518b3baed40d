// Classifies Redis error replies, so that each kind can be counted and handled separately.
//
// Redis Cluster hashes each key to one of 16384 slots, and assigns each slot to a node.
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs::redis {

enum class ReplyError : uint8_t {
  moved,          // another node owns the slot
  ask,            // the key has already migrated to another node
  try_again,      // the command's keys are split by a running slot migration
  cluster_down,   // no node owns the slot
  cross_slot,     // the command's keys are in different slots
  loading,        // the server is loading its data from disk
  master_down,    // the replica is disconnected from its primary
  read_only,      // the server has become a replica
  busy,           // a script is blocking the server
  no_auth,        // a password is required
  wrong_pass,     // wrong user name or password
  no_perm,        // the ACL denies the command or key
  oom,            // maxmemory reached and nothing may be evicted
  misconfigured,  // writes are disabled: persistence failed, or there are too few replicas
  max_clients,
  unknown_command,
  other,
};
inline constexpr size_t kReplyErrorCount = static_cast<size_t>(ReplyError::other) + 1;

// Returns the name used in metrics, such as "moved".
std::string_view reply_error_name(ReplyError kind);
ReplyError classify(std::string_view text);

struct Redirect {
  uint16_t slot = 0;
  std::string host;  // "" = the node that sent the redirect
  uint16_t port = 0;
};
// Parses a reply such as "MOVED 3999 127.0.0.1:6381". Returns nullopt unless it is a valid MOVED or ASK.
std::optional<Redirect> parse_redirect(std::string_view text);

// Converts an error reply into an Error that names `server` and, where possible, a remedy.
Error error_of_reply(std::string_view text, std::string_view server);
// The same for the reply to AUTH. It quotes only known phrases, because a server may repeat the password.
Error error_of_login_reply(std::string_view text, std::string_view server);

}  // namespace ragfs::redis
