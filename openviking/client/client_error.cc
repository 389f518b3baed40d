#include "openviking/client/client_error.h"

#include <fmt/format.h>
#include <string.h>

#include <cerrno>

namespace ragfs::openviking {
namespace {

std::string_view exception_type_of(ErrorCode code) {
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

std::string os_error_text(int sys_errno) { return fmt::format("{} (os error {})", ::strerror(sys_errno), sys_errno); }

// Upstream's localfs reports some failures as plugin errors. Returns true and sets `out` if `error` is one of them.
bool translate_localfs_error(const Error& error, ClientOp op, ClientError& out) {
  const bool needs_file =
      op == ClientOp::read || op == ClientOp::write || op == ClientOp::touch || op == ClientOp::copy;
  if (error.code == ErrorCode::is_a_directory && needs_file) {
    out = plugin_error(fmt::format("is a directory: {}", error.message));
    return true;
  }
  if (op == ClientOp::rename) {
    int sys_errno = 0;
    if (error.code == ErrorCode::directory_not_empty) sys_errno = ENOTEMPTY;
    if (error.code == ErrorCode::is_a_directory) sys_errno = EISDIR;
    if (error.code == ErrorCode::not_a_directory) sys_errno = ENOTDIR;
    if (error.code == ErrorCode::invalid_operation && error.message.find("into itself") != std::string::npos)
      sys_errno = EINVAL;
    if (sys_errno == 0) return false;
    out = plugin_error(fmt::format("failed to rename: {}", os_error_text(sys_errno)));
    if (sys_errno == ENOTEMPTY) out.type = "AGFSDirectoryNotEmptyError";
    return true;
  }
  if (error.code == ErrorCode::directory_not_empty && op == ClientOp::remove) {
    out = {"AGFSDirectoryNotEmptyError", fmt::format("plugin error: directory not empty: {}", error.message)};
    return true;
  }
  if (error.code == ErrorCode::not_a_directory && op == ClientOp::make_parents) {
    out = plugin_error(fmt::format("failed to create parent directories: {}", os_error_text(ENOTDIR)));
    return true;
  }
  if (error.code == ErrorCode::not_a_directory && op == ClientOp::mkdir) {
    out = plugin_error(fmt::format("failed to create directory: {}", os_error_text(ENOTDIR)));
    return true;
  }
  if (error.code == ErrorCode::not_a_directory && (op == ClientOp::write || op == ClientOp::create)) {
    out = plugin_error(
        fmt::format("failed to {} file: {}", op == ClientOp::create ? "create" : "open", os_error_text(ENOTDIR)));
    return true;
  }
  if (error.sys_errno == ENAMETOOLONG) {
    const char* action = op == ClientOp::create  ? "create file"
                         : op == ClientOp::mkdir ? "create directory"
                                                 : "open file";
    out = plugin_error(fmt::format("failed to {}: {}", action, os_error_text(ENAMETOOLONG)));
    return true;
  }
  return false;
}

}  // namespace

ClientError to_client_error(const Error& error, std::string_view plugin, ClientOp op) {
  ClientError out;
  if (plugin == "localfs" && translate_localfs_error(error, op, out)) return out;
  if (plugin == "memfs" && op == ClientOp::remove && error.code == ErrorCode::directory_not_empty) {
    return {"AGFSIsADirectoryError", fmt::format("is a directory: {}", error.message)};
  }
  out.type = exception_type_of(error.code);
  // Upstream's lock errors have no prefix.
  out.message = error.code == ErrorCode::lock_conflict ? error.message : error.text();
  return out;
}

ClientError to_lock_error(const Error& error) {
  if (error.code == ErrorCode::invalid_argument) return {"ValueError", "invalid lock request: " + error.message};
  return to_client_error(error, "", ClientOp::other);
}

}  // namespace ragfs::openviking
