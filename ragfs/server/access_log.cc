#include "ragfs/server/access_log.h"

#include <nlohmann/json.hpp>

#include "ragfs/clock.h"
#include "ragfs/server/reply.h"

namespace ragfs::server {

Result<std::unique_ptr<AccessLog>> AccessLog::open(const std::string& file) {
  constexpr size_t kBufferBytes = 4 << 20;
  if (file.empty()) return std::unique_ptr<AccessLog>(new AccessLog(nullptr));
  auto writer = LogWriter::open({.file = file == "-" ? "" : file, .mode = 0640, .buffer_bytes = kBufferBytes});
  if (!writer) return std::unexpected(error_from_errno(writer.error().sys_errno, "server.access_log: " + file));
  return std::unique_ptr<AccessLog>(new AccessLog(*std::move(writer)));
}

void AccessLog::add(const AccessEntry& entry) {
  if (!enabled()) return;
  Json json;
  json["time"] = rfc3339(Clock::system().wall_ns());
  json["remote"] = entry.remote;
  if (entry.caller != 0) json["token"] = entry.caller;  // the token's number, never the secret
  if (!entry.account.empty()) json["account"] = entry.account;
  json["method"] = entry.method;
  json["route"] = entry.route;
  if (!entry.path.empty()) json["path"] = entry.path;
  json["status"] = entry.status;
  json["bytes_in"] = entry.bytes_in;
  json["bytes_out"] = entry.bytes_out;
  json["ms"] = static_cast<double>(entry.duration_ns / 1000) / 1000.0;  // truncated to three decimals
  if (!entry.complete) json["complete"] = false;
  writer_->write(LogLevel::info, dump(json));
}

}  // namespace ragfs::server
