#include "ragfs/server/routes/reply.h"

#include <nlohmann/json.hpp>

#include "ragfs/base/time_text.h"

namespace ragfs::server {
namespace {

HttpResponse failure_reply(const Json& body, unsigned status) {
  HttpResponse response = json_reply(body, status);
  if (status == 401) response.headers.emplace_back("WWW-Authenticate", "Bearer realm=\"ragfs\"");
  if (status == 503) response.headers.emplace_back("Retry-After", "1");
  return response;
}

}  // namespace

HttpResponse json_reply(const Json& json, unsigned status) {
  HttpResponse response;
  response.status = status;
  response.body = Bytes::from_string(dump(json) + "\n");
  return response;
}

HttpResponse bytes_reply() {
  HttpResponse response;
  response.content_type = "application/octet-stream";
  response.headers.emplace_back("X-Content-Type-Options", "nosniff");
  return response;
}

HttpResponse message_reply(std::string_view message, unsigned status) {
  return json_reply(Json{{"message", message}}, status);
}

HttpResponse error_reply(unsigned status, std::string_view kind, std::string_view text) {
  return failure_reply(Json{{"error", text}, {"kind", kind}}, status);
}

void add_error_members(Json& object, const Error& error, std::string_view operation) {
  object["error"] = error.text(operation);
  object["kind"] = kind_name(error.code);
  if (error.effect != Effect::none) object["effect"] = effect_name(error.effect);
}

HttpResponse error_reply(const Error& error, std::string_view operation) {
  Json body;
  add_error_members(body, error, operation);
  HttpResponse response = failure_reply(body, status_of(error.code));
  response.error = error;  // lets Dispatcher redact the body
  return response;
}

unsigned status_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found:
    case ErrorCode::mount_point_not_found: return 404;
    case ErrorCode::permission_denied:
    case ErrorCode::read_only: return 403;
    case ErrorCode::invalid_path:
    case ErrorCode::invalid_argument:
    case ErrorCode::invalid_operation:
    case ErrorCode::not_a_directory:
    case ErrorCode::is_a_directory:
    case ErrorCode::config: return 400;
    case ErrorCode::already_exists:
    case ErrorCode::mount_point_exists:
    case ErrorCode::directory_not_empty:
    case ErrorCode::lock_conflict: return 409;
    case ErrorCode::stale_handle: return 410;
    case ErrorCode::too_large: return 413;
    case ErrorCode::not_supported: return 501;
    case ErrorCode::would_block:
    case ErrorCode::unavailable:
    case ErrorCode::cancelled: return 503;
    case ErrorCode::timeout: return 504;
    case ErrorCode::full: return 507;
    default: return 500;
  }
}

Json file_json(const FileInfo& info) {
  Json json = json_with_name("name", info.name);  // adds "name_b64" if the name is not valid UTF-8
  json["size"] = info.size;
  json["mode"] = info.mode & 07777;
  json["modTime"] = format_rfc3339(info.mtime_ns, TimeFraction::unless_zero);
  json["isDir"] = info.is_dir();
  const char* type = "other";
  if (info.is_dir()) type = "directory";
  if (info.kind == FileKind::file) type = "file";
  json["meta"] = {{"Name", ""}, {"Type", type}, {"Content", Json::object()}};
  return json;
}

Json with_skipped(Json document, const SkippedPaths& skipped) {
  if (skipped.count == 0) return document;
  for (const std::string& path : skipped.paths) document["skipped"].push_back(json_with_name("path", path));
  document["skipped_count"] = skipped.count;
  return document;
}

}  // namespace ragfs::server
