#include "ragfs/server/redaction.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>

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
    case ErrorCode::cache_not_updated: return ": the change was made, but cache invalidation failed; do not repeat it";
    default: return ": see the server's log for details";
  }
}

// `labels` has the form {name="value",...}. Equal values get equal numbers, so series stay distinct.
std::string redact_labels(std::string_view labels, std::map<std::string, size_t, std::less<>>& numbers) {
  std::string out;
  for (size_t open = 0; (open = labels.find('"')) != labels.npos;) {
    size_t close = open + 1;
    while (close < labels.size() && labels[close] != '"') close += labels[close] == '\\' ? 2 : 1;
    const std::string_view name = labels.substr(1, open - 2);
    std::string value(labels.substr(open + 1, close - open - 1));
    if (name != "op" && name != "status" && name != "errno" && name != "reason") {
      value = std::to_string(numbers.try_emplace(value, numbers.size()).first->second);
    }
    out += fmt::format("{}\"{}\"", labels.substr(0, open), value);
    labels.remove_prefix(std::min(close + 1, labels.size()));
  }
  return out + std::string(labels);
}

}  // namespace

Error redact(const Caller& caller, Error error, std::string_view subject, Log* log) {
  if (caller.sees_host_details() || error.client_safe || describes_request(error.code)) return error;
  if (log != nullptr && error.code != ErrorCode::not_found && error.code != ErrorCode::already_exists) {
    log->write_some(LogLevel::warn,
                    fmt::format("action=request_failed token={} path={} error={}", caller.id, subject, error.text()));
  }
  return {error.code, fmt::format("{}{}", subject, advice_for(error.code))};
}

CacheReport redact(const Caller& caller, CacheReport report) {
  if (caller.sees_host_details()) return report;
  report.availability_reason.clear();
  std::map<std::string, size_t, std::less<>> numbers;
  for (ProviderMetric& metric : report.provider_metrics) metric.labels = redact_labels(metric.labels, numbers);
  return report;
}

}  // namespace ragfs::server
