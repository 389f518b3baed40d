// ClientError and ClientResult: failures of the Python module, in the form of upstream RAGFS's exceptions.
//
// OpenViking distinguishes errors by exception class and sometimes by message, and upstream's backends differ in both.
// The translation of an Error therefore depends on the backend and the operation.
// Thread-safety: pure functions.
#pragma once

#include <expected>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs::openviking {

// A Python exception that the bindings will raise.
struct ClientError {
  std::string type;  // name of the class, such as "AGFSNotFoundError" or "ValueError"
  std::string message;
  std::optional<ErrorCode> cause = {};  // the code of the Error that was translated, if there was one
  std::string conflicting_owner = {};   // of a LockAcquisitionError, if it is known
};

template <typename T>
using ClientResult = std::expected<T, ClientError>;

inline std::unexpected<ClientError> fail_with(std::string type, std::string message) {
  return std::unexpected<ClientError>(ClientError{std::move(type), std::move(message)});
}

inline std::unexpected<ClientError> provider_init_error(const std::string& text) {
  return fail_with("RuntimeError",
                   "Failed to build RAGFS stack: configuration error: cache provider init failed: " + text);
}

// The operation that failed. It selects among upstream's messages.
enum class ClientOp : uint8_t {
  read,
  write,
  touch,
  copy,
  list,
  stat,
  create,
  mkdir,
  make_parents,
  remove,
  remove_all,
  rename,
  other  // no operation-specific translation: mounts, locks, chmod, the source of a copy
};

// Translates `error` into upstream's exception. `plugin` is the type of the mount, or "" if there is none.
ClientError to_client_error(const Error& error, std::string_view plugin, ClientOp op);
// Translates an error of the LockManager for the pathlock_* methods.
ClientError to_lock_error(const Error& error);

}  // namespace ragfs::openviking
