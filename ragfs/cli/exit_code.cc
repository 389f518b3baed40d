#include "ragfs/cli/exit_code.h"

namespace ragfs::cli {

ExitCode exit_code_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found:
    case ErrorCode::mount_point_not_found: return ExitCode::negative;
    case ErrorCode::invalid_path:
    case ErrorCode::invalid_operation:
    case ErrorCode::invalid_argument: return ExitCode::usage;
    case ErrorCode::config: return ExitCode::config;
    case ErrorCode::permission_denied:
    case ErrorCode::read_only: return ExitCode::permission;
    case ErrorCode::io:
    case ErrorCode::plugin:
    case ErrorCode::serialization:
    case ErrorCode::network:
    case ErrorCode::internal:
    case ErrorCode::too_large:
    case ErrorCode::full:
    case ErrorCode::context_missing:
    case ErrorCode::stale_handle:
    case ErrorCode::cancelled: return ExitCode::io;
    case ErrorCode::unavailable:
    case ErrorCode::invalid_data:
    case ErrorCode::cache_not_updated: return ExitCode::cache;
    case ErrorCode::timeout:
    case ErrorCode::would_block:
    case ErrorCode::lock_conflict: return ExitCode::lock;
    case ErrorCode::already_exists:
    case ErrorCode::mount_point_exists:
    case ErrorCode::not_a_directory:
    case ErrorCode::is_a_directory:
    case ErrorCode::directory_not_empty: return ExitCode::conflict;
    case ErrorCode::not_supported: return ExitCode::unsupported;
  }
  return ExitCode::io;
}

std::string_view hint_for(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found: return "list the parent directory with `ls`, or search with `glob`";
    case ErrorCode::mount_point_not_found: return "`config show` lists the mounts";
    case ErrorCode::is_a_directory: return "the path is a directory; use `ls`, `rm -r` or `cp -r`";
    case ErrorCode::not_a_directory: return "the path is a file; use `cat` or `stat`";
    case ErrorCode::directory_not_empty: return "use `rm -r` to remove the directory and its contents";
    case ErrorCode::already_exists: return "choose another name, or remove the existing path first";
    case ErrorCode::permission_denied: return "check the owner and mode of local files, or the backend's credentials";
    case ErrorCode::read_only: return "the disk, the database or the server is read-only";
    case ErrorCode::full: return "the disk or memory of this mount is full; free some space and try again";
    case ErrorCode::config: return "`config check` lists all problems; `config schema` lists the allowed values";
    case ErrorCode::network:
      return "check that the server is running and that its address is correct; `doctor` tests every mount";
    case ErrorCode::unavailable: return "check that the cache provider is running; `doctor` tests it";
    case ErrorCode::cache_not_updated:
      return "the change WAS applied, so do not repeat an append; `doctor` tests the cache";
    case ErrorCode::would_block: return "try again later";  // --timeout does not extend a database's busy_timeout_ms
    case ErrorCode::lock_conflict:
    case ErrorCode::timeout: return "try again later; --timeout sets how long to wait";
    default: return "";
  }
}

}  // namespace ragfs::cli
