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

// Upstream's localfs reports some failures as plugin errors. Returns nothing for other failures.
std::optional<ClientError> translate_localfs_error(const Error& error, ClientOp op) {
  const bool needs_file =
      op == ClientOp::read || op == ClientOp::write || op == ClientOp::touch || op == ClientOp::copy;
  if (error.code == ErrorCode::is_a_directory && needs_file) return plugin_error("is a directory: " + error.message);
  if (op == ClientOp::rename) {
    if (error.code == ErrorCode::directory_not_empty) {
      return ClientError{"AGFSDirectoryNotEmptyError", os_error("rename", ENOTEMPTY).message};
    }
    if (error.code == ErrorCode::is_a_directory) return os_error("rename", EISDIR);
    if (error.code == ErrorCode::not_a_directory) return os_error("rename", ENOTDIR);
    if (error.code == ErrorCode::invalid_operation && error.message.contains("into itself")) {
      return os_error("rename", EINVAL);
    }
    return std::nullopt;
  }
  if (error.code == ErrorCode::directory_not_empty && op == ClientOp::remove) {
    return ClientError{"AGFSDirectoryNotEmptyError", "plugin error: directory not empty: " + error.message};
  }
  const char* action = op == ClientOp::create  ? "create file"
                       : op == ClientOp::mkdir ? "create directory"
                                               : "open file";
  if (error.code == ErrorCode::not_a_directory) {
    if (op == ClientOp::make_parents) return os_error("create parent directories", ENOTDIR);
    if (op == ClientOp::create || op == ClientOp::mkdir || op == ClientOp::write) return os_error(action, ENOTDIR);
  }
  if (error.sys_errno == ENAMETOOLONG) return os_error(action, ENAMETOOLONG);
  return std::nullopt;
}

}  // namespace

ClientError to_client_error(const Error& error, std::string_view plugin, ClientOp op) {
  if (plugin == "localfs") {
    if (const auto translated = translate_localfs_error(error, op)) return *translated;
  }
  if (plugin == "serverinfofs" && error.code == ErrorCode::read_only) return plugin_error(error.message);
  if (plugin == "memfs" && op == ClientOp::remove && error.code == ErrorCode::directory_not_empty) {
    return {"AGFSIsADirectoryError", fmt::format("is a directory: {}", error.message)};
  }
  // Upstream's lock errors have no prefix.
  return {exception_type_of(error.code), error.code == ErrorCode::lock_conflict ? error.message : error.text()};
}

ClientError to_lock_error(const Error& error) {
  if (error.code == ErrorCode::invalid_argument) return {"ValueError", "invalid lock request: " + error.message};
  return to_client_error(error, "", ClientOp::other);
}

}  // namespace ragfs::openviking
