// Error and Result<T>: how every function of this library reports failure. Exceptions do not cross a public function.
//
// Creating an Error allocates, so expected outcomes on hot paths are values: a cache miss is an empty optional.
// Thread safety: value types and pure functions.
#pragma once

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

namespace ragfs {

// The first group matches upstream RAGFS in order and in kind_label() text.
enum class ErrorCode : uint8_t {
  not_found,
  already_exists,
  permission_denied,
  invalid_path,
  not_a_directory,
  is_a_directory,
  directory_not_empty,
  invalid_operation,
  io,
  plugin,  // a failure specific to a type of backend
  config,
  mount_point_not_found,
  mount_point_exists,
  serialization,
  network,
  timeout,
  would_block,      // the object is busy; a retry may succeed
  context_missing,  // never returned by this implementation
  internal,
  // Returned by cache providers.
  unavailable,       // the provider cannot be reached: connection refused, circuit breaker open, or closed
  invalid_argument,  // invalid key, value or limit; a retry cannot succeed
  invalid_data,      // malformed response or stored value
  too_large,         // the value exceeds a size limit
  full,              // no space, and nothing could be evicted
  // Specific to this implementation.
  cache_not_updated,  // strict mode: the backend was changed but invalidation failed; do not repeat an append
  read_only,          // mutations are not allowed, for example because another writer owns the namespace
  lock_conflict,      // another owner holds a conflicting path lock
  stale_handle,       // the handle's file was renamed, removed or unmounted
  not_supported,      // this build or backend lacks the feature
  cancelled,          // abandoned: the caller was interrupted or stopped reading, or a related operation failed
};

inline constexpr size_t kErrorCodeCount = static_cast<size_t>(ErrorCode::cancelled) + 1;

// Returns true if `code` means that the path does not exist: it is missing, or one of its ancestors is a file.
constexpr bool is_absence(ErrorCode code) { return code == ErrorCode::not_found || code == ErrorCode::not_a_directory; }

// Returns a static identifier such as "not_found", for metrics, JSON and logs.
std::string_view kind_name(ErrorCode code);
// Returns the static prefix of Error::text() in the wording of upstream RAGFS, such as "not found" or "I/O error".
std::string_view kind_label(ErrorCode code);

// What a backend observed during one call that affects cache coherence. Set on success and on failure alike.
struct ResultFlags {
  // The call went through a symlink, or changed an object that other paths reach too (a hard link, a bind mount, the
  // contents of a directory that became inaccessible). The result must not be cached, even if it is not_found, and a
  // mutation also affects those other paths.
  bool aliased = false;
  // An attempt at a mutation got no response and may still be applied, even if a retry succeeded. The codes timeout and
  // network imply the same. See StorageGuarantees::late_apply_bound_ms.
  bool may_apply_late = false;

  ResultFlags& operator|=(ResultFlags other) {
    aliased = aliased || other.aliased;
    may_apply_late = may_apply_late || other.may_apply_late;
    return *this;
  }
};

// What a failed mutation has changed in the storage. Parent directories that it has created do not count. The layer
// that makes the change sets it, and a layer that rewords the error must keep it.
enum class Effect : uint8_t {
  none,
  partial,   // some steps of a move, a recursive removal or a write of several files; a repetition finishes it
  unknown,   // nothing, a part or all; read the path before repeating a call that is not idempotent
  complete,  // the whole change was made, and a later step failed; do not repeat the call
};

// Returns the name of the enumerator, for JSON.
std::string_view effect_name(Effect effect);

struct Error {
  ErrorCode code = ErrorCode::internal;
  std::string message;  // the path, or a sentence that says what failed and what to do; never decide by it
  int sys_errno = 0;    // errno of the failed system call; 0 if there was none
  // The message reveals nothing about the host or other tenants, so the HTTP server may send it to any client.
  bool client_safe = false;
  ResultFlags flags = {};  // of the failed FileSystem call
  Effect effect = Effect::none;

  // Returns the message, followed by the effect in words. `operation` is the user's word for what failed.
  std::string detail(std::string_view operation = "operation") const;
  // Returns "<label>: <detail>", for display.
  std::string text(std::string_view operation = "operation") const;
};

template <typename T>
using Result = std::expected<T, Error>;

// Builds a failed Result of any type: `return fail(ErrorCode::not_found, "/a");`.
inline std::unexpected<Error> fail(ErrorCode code, std::string message, int sys_errno = 0) {
  return std::unexpected<Error>(Error{code, std::move(message), sys_errno});
}

// Like fail(), and sets Error::client_safe.
inline std::unexpected<Error> fail_client_safe(ErrorCode code, std::string message, int sys_errno = 0) {
  return std::unexpected<Error>(Error{code, std::move(message), sys_errno, true});
}

// Sets the effect of `result` if it is a failure.
template <typename R>
R with_effect(Effect effect, R result) {
  if (!result.has_value()) result.error().effect = effect;
  return result;
}

inline std::unexpected<Error> with_effect(Effect effect, std::unexpected<Error> failure) {
  failure.error().effect = effect;
  return failure;
}

// Maps a positive errno to an Error (ENOENT to not_found, EIO to io, ...). `what` names the path or the operation. An
// errno without a matching code becomes io, never not_found.
Error error_from_errno(int sys_errno, std::string_view what);

}  // namespace ragfs
