#include "openviking/client/client_error.h"

#include <fmt/format.h>
#include <string.h>

#include <cerrno>
#include <optional>

namespace ragfs::openviking {
namespace {

const char* exception_type_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found: return "AGFSNotFoundError";
    case ErrorCode::already_exists: return "AGFSAlreadyExistsError";
    case ErrorCode::read_only:
    case ErrorCode::permission_denied: return "AGFSPermissionDeniedError";
    case ErrorCode::invalid_path: return "AGFSInvalidPathError";
    case ErrorCode::not_a_directory: return "AGFSNotADirectoryError";
    case ErrorCode::is_a_directory: return "AGFSIsADirectoryError";
    case ErrorCode::directory_not_empty: return "AGFSDirectoryNotEmptyError";
    case ErrorCode::invalid_operation: return "AGFSInvalidOperationError";
    case ErrorCode::full:
    case ErrorCode::too_large:
    case ErrorCode::io: return "AGFSIoError";
    case ErrorCode::plugin: return "AGFSPluginError";
    case ErrorCode::config: return "AGFSConfigError";
    case ErrorCode::mount_point_not_found: return "AGFSMountPointNotFoundError";
    case ErrorCode::mount_point_exists: return "AGFSMountPointExistsError";
    case ErrorCode::serialization: return "AGFSSerializationError";
    case ErrorCode::unavailable:
    case ErrorCode::network: return "AGFSNetworkError";
    case ErrorCode::timeout:
    case ErrorCode::would_block: return "AGFSTimeoutError";
    case ErrorCode::not_supported: return "AGFSNotSupportedError";
    case ErrorCode::lock_conflict: return "LockAcquisitionError";
    default: return "AGFSInternalError";
  }
}

ClientError plugin_error(std::string_view text) { return {"AGFSPluginError", fmt::format("plugin error: {}", text)}; }

ClientError os_error(std::string_view action, int sys_errno) {
  return plugin_error(fmt::format("failed to {}: {} (os error {})", action, ::strerror(sys_errno), sys_errno));
}

// True if the storage failed, rather than the request being wrong. This includes permission_denied: OpenViking turns
// AGFSPermissionDeniedError into HTTP 403, which is misleading when OpenViking's own credentials were rejected.
bool is_storage_failure(ErrorCode code) {
  return code == ErrorCode::io || code == ErrorCode::network || code == ErrorCode::permission_denied ||
         code == ErrorCode::full;
}

// Upstream's localfs reports the errno of a failed rename().
std::optional<ClientError> translate_rename_error(const Error& error) {
  if (error.code == ErrorCode::directory_not_empty) {
    return ClientError{"AGFSDirectoryNotEmptyError", os_error("rename", ENOTEMPTY).message};
  }
  if (error.code == ErrorCode::is_a_directory) return os_error("rename", EISDIR);
  if (error.code == ErrorCode::not_a_directory) return os_error("rename", ENOTDIR);
  if (error.code == ErrorCode::invalid_operation && error.sys_errno == EINVAL) {  // a move into the source
    return os_error("rename", EINVAL);
  }
  return std::nullopt;
}

// Returns the words after "failed to" in upstream's message.
std::string_view localfs_action(ClientOp op) {
  if (op == ClientOp::create) return "create file";
  if (op == ClientOp::mkdir) return "create directory";
  return "open file";
}

// Translates the errors which mean that the path does not suit `op`.
std::optional<ClientError> translate_path_error(const Error& error, ClientOp op) {
  if (op == ClientOp::rename) return translate_rename_error(error);
  const bool needs_file =
      op == ClientOp::read || op == ClientOp::write || op == ClientOp::touch || op == ClientOp::copy;
  if (error.code == ErrorCode::is_a_directory && needs_file) return plugin_error("is a directory: " + error.message);
  if (error.code == ErrorCode::directory_not_empty && op == ClientOp::remove) {
    return ClientError{"AGFSDirectoryNotEmptyError", "plugin error: directory not empty: " + error.message};
  }
  if (error.code == ErrorCode::not_a_directory) {
    if (op == ClientOp::make_parents) return os_error("create parent directories", ENOTDIR);
    const bool creates = op == ClientOp::create || op == ClientOp::mkdir || op == ClientOp::write;
    if (creates) return os_error(localfs_action(op), ENOTDIR);
  }
  if (error.sys_errno == ENAMETOOLONG) return os_error(localfs_action(op), ENAMETOOLONG);
  return std::nullopt;
}

// Upstream's localfs reports some failures as plugin errors. Returns nothing for other failures.
std::optional<ClientError> translate_localfs_error(const Error& error, ClientOp op) {
  if (auto translated = translate_path_error(error, op)) return translated;
  const bool system_call_failed = error.sys_errno == EROFS || (error.sys_errno != 0 && is_storage_failure(error.code));
  if (system_call_failed) return plugin_error(error.text());
  return std::nullopt;
}

// Upstream reports a failure of the server or database behind s3fs, sqlfs and queuefs as an internal error.
// Returns nothing for other failures.
std::optional<ClientError> translate_server_error(const Error& error, std::string_view plugin, ClientOp op) {
  // RedisQueueStore gives its Redis errors this errno. Upstream raises a timeout for those instead.
  if (plugin == "queuefs" && error.sys_errno == EREMOTEIO) {
    return ClientError{"AGFSTimeoutError", error.text()};
  }
  if (plugin == "s3fs" && error.sys_errno == EREMOTEIO) return ClientError{"AGFSNetworkError", error.text()};
  if (plugin == "s3fs" && error.sys_errno == EDQUOT) return ClientError{"AGFSResourceExhaustedError", error.text()};
  // s3fs reports a missing bucket as `config`. mount() passes `other`, so that invalid parameters stay config errors.
  const bool wrong_bucket = plugin == "s3fs" && error.code == ErrorCode::config && op != ClientOp::other;
  // A path that does not exist in these backends has no errno. ENOENT means that a database's directory is gone.
  const bool missing_file = error.code == ErrorCode::not_found && error.sys_errno == ENOENT;
  // In queuefs, permission_denied without an errno means that a control file is used in the wrong direction.
  const bool misuse = plugin == "queuefs" && error.code == ErrorCode::permission_denied && error.sys_errno == 0;
  if (!wrong_bucket && !missing_file && (misuse || !is_storage_failure(error.code))) return std::nullopt;
  return ClientError{"AGFSInternalError", "internal error: " + error.text()};
}

ClientError translate_error(const Error& error, std::string_view plugin, ClientOp op) {
  if (plugin == "localfs") {
    if (const auto translated = translate_localfs_error(error, op)) return *translated;
  }
  if (plugin == "s3fs" || plugin == "sqlfs" || plugin == "queuefs") {
    if (const auto translated = translate_server_error(error, plugin, op)) return *translated;
  }
  if (plugin == "serverinfofs" && error.code == ErrorCode::read_only) return plugin_error(error.message);
  if (plugin == "memfs" && op == ClientOp::remove && error.code == ErrorCode::directory_not_empty) {
    return {"AGFSIsADirectoryError", fmt::format("is a directory: {}", error.message)};
  }
  // Upstream's lock errors have no prefix.
  return {exception_type_of(error.code), error.code == ErrorCode::lock_conflict ? error.message : error.text()};
}

}  // namespace

ClientError to_client_error(const Error& error, std::string_view plugin, ClientOp op) {
  // Upstream's wording may replace our message, so the effect is appended afterwards.
  Error reworded = error;
  reworded.effect = Effect::none;
  ClientError translated = translate_error(reworded, plugin, op);
  reworded.effect = error.effect;
  reworded.message = std::move(translated.message);
  return {std::move(translated.type), reworded.detail(op == ClientOp::rename ? "move" : "call"), error.code};
}

ClientError to_lock_error(const Error& error) {
  if (error.code == ErrorCode::invalid_argument) return {"ValueError", "invalid lock request: " + error.message};
  return to_client_error(error, "", ClientOp::other);
}

}  // namespace ragfs::openviking
