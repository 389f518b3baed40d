#include "ragfs/server/dispatch/redaction.h"

#include <fmt/format.h>

#include <string>

#include "ragfs/base/log_value.h"
#include "ragfs/runtime/admin/admin_reports.h"

namespace ragfs::server {
namespace {

// Messages of these kinds describe only the request.
bool describes_request(ErrorCode code) {
  switch (code) {
    case ErrorCode::invalid_argument:
    case ErrorCode::invalid_operation:
    case ErrorCode::invalid_path:
    case ErrorCode::is_a_directory:
    case ErrorCode::not_a_directory:
    case ErrorCode::directory_not_empty:
    case ErrorCode::mount_point_exists:
    case ErrorCode::mount_point_not_found:
    case ErrorCode::not_supported:
    case ErrorCode::stale_handle:
    case ErrorCode::too_large: return true;
    default: return false;
  }
}

std::string_view advice_for(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found:
    case ErrorCode::already_exists: return "";
    case ErrorCode::would_block:
    case ErrorCode::lock_conflict: return ": busy; try again";
    case ErrorCode::cache_not_updated: return ": cache invalidation failed";
    default: return ": see the server's log for details";
  }
}

}  // namespace

Error redact(const Caller& caller, Error error, std::string_view subject, Log* log) {
  if (caller.sees_host_details() || error.client_safe || describes_request(error.code)) return error;
  if (log != nullptr && error.code != ErrorCode::not_found && error.code != ErrorCode::already_exists) {
    log->write_rate_limited(LogLevel::warn, fmt::format("action=request_failed token={} path={} error={}",
                                                        caller.number, log_value(subject), log_value(error.text())));
  }
  error.message = fmt::format("{}{}", subject, advice_for(error.code));
  return error;
}

CacheReport redact(const Caller& caller, CacheReport report) {
  return with_host_details(std::move(report), caller.sees_host_details() ? HostDetails::shown : HostDetails::hidden);
}

HealthReport redact(const Caller& caller, HealthReport report) {
  return with_host_details(std::move(report), caller.sees_host_details() ? HostDetails::shown : HostDetails::hidden);
}

}  // namespace ragfs::server
